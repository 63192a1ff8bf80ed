"""Only the versions of a live share have its mark."""

import asyncio

import pytest

import peer
from peer.sharing.live import beginning
from tracker_raft import BadRequest, Conflict
from tracker_raft.protocol.meta import LIVE_KEY, META_KEYS_MAX

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]


@pytest.fixture
def ann(tracker_cluster, monkeypatch):
    monkeypatch.setattr(beginning, "WAIT_MAX_S", 0.0)
    with peer.Peer() as one:
        yield one


def test_a_live_share_marks_its_versions(ann, docs):
    with peer.share(docs, live=True, meta={"by": "ann"}):
        record = ann.client.lookup("docs")
    assert record.is_live and record.meta == {"by": "ann", LIVE_KEY: "true"}


def test_the_asynchronous_peer_shares_live(ann, docs):
    async def main():
        async with peer.AsyncPeer() as one, one.share(docs, live=True) as shared:
            return shared.record

    assert asyncio.run(main()).is_live


@pytest.mark.parametrize("meta", [None, {"by": "ann"}])
@pytest.mark.parametrize("other", [{}, {"watch": True}])
def test_the_same_files_get_and_lose_the_mark_without_replace(ann, docs, other, meta):
    found = []
    for options in (other, {"live": True}, {"live": True}, other, other):
        with ann.share(docs, meta=meta, **options) as shared:
            found.append((shared.version, shared.record.is_live))
    assert found == [(1, False), (2, True), (2, True), (3, False), (3, False)]


def test_a_change_of_the_mark_keeps_the_other_metadata(ann, docs):
    ann.share(docs, meta={"by": "ann"}).close()
    with ann.share(docs, live=True) as shared:
        assert shared.meta == {"by": "ann", LIVE_KEY: "true"}
    assert ann.share(docs).meta == {"by": "ann"}


def test_other_metadata_still_needs_replace_and_none_matches_any(ann, docs):
    ann.share(docs, live=True, meta={"by": "ann"}).close()
    with pytest.raises(Conflict, match="other metadata"):
        ann.share(docs, meta={"by": "bob"})
    assert ann.share(docs, live=True).version == 1


def test_a_colleague_who_shares_the_same_files_only_serves_them(tracker_cluster, ann, docs):
    shared = ann.share(docs, live=True)
    with peer.Peer(client=tracker_cluster.client("bob")) as bob:
        assert bob.share(docs).record.versioned == shared.record.versioned
        assert not bob.share(docs, replace=True).record.is_live


def test_copied_metadata_does_not_bring_the_mark(ann, docs):
    meta = ann.share(docs, live=True, meta={"by": "ann"}).meta
    ann.share(docs, "plain", meta=meta)
    ann.share(docs, "watched", watch=True, meta=meta)
    ann.share_each(docs, "each/", meta=meta)
    for name in ("plain", "watched", "each/note"):
        assert ann.client.lookup(name).meta == {"by": "ann"}
    ann.client.bind_origin("bound", "s3://bucket/a", meta=meta)
    assert next(iter(ann.client.origins())).meta == {"by": "ann"}


@pytest.mark.tracker_cluster(nodes=1, agents=1)
def test_a_push_never_takes_a_live_version_for_its_own(ann, docs):
    with ann.share(docs, live=True, meta={"by": "ann"}) as shared:
        assert ann.push(docs, "copy", meta=shared.meta).meta == {"by": "ann"}
    with pytest.raises(Conflict, match=r"live share.*nothing was published"):
        ann.push(docs, "docs", tag="stable")
    assert [one.version for one in ann.client.versions("docs")] == [1]
    assert not ann.client.copies("docs@v1").wanted
    pushed = ann.push(docs, "docs", tag="stable", meta={"step": 1})
    assert (pushed.record.version, pushed.record.is_live) == (2, False)


def test_the_error_about_too_much_metadata_names_the_mark(ann, docs):
    meta = {f"key{number}": 1 for number in range(META_KEYS_MAX)}
    with pytest.raises(BadRequest, match=f"adds {LIVE_KEY}=true, and then .* 33 keys, limit 32"):
        ann.share(docs, live=True, meta=meta)
