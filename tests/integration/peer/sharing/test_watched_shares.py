"""A share that watches its path, with a real tracker."""

import asyncio
import os
import shutil
from queue import SimpleQueue

import psutil
import pytest
from waiting import LIMIT_S, wait_until

import peer
from peer.assembly.fetching_peer import parts_of
from peer.sharing import change_finder, settling, version_publisher, watched_share, watcher
from tracker_raft import BadRequest, Conflict, OutcomeUnknown, TrackerClient
from tracker_raft.fleet.client.staging_client import StagingClient
from tracker_raft.support.system.inotify import Inotify
from tracker_raft.testing import kill, placeholder

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]
NEVER = 10**6


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch):
    """Only a notification makes the share look, unless a test says otherwise."""
    for name in ("QUIET_S", "AFTER_DELETION_S"):
        monkeypatch.setattr(settling, name, 0.05)
    for name, value in {"AFTER_EVENT": (0.01, 0), "UNNOTIFIED": (0.05, 0)}.items():
        monkeypatch.setattr(change_finder, name, value)
    monkeypatch.setattr(change_finder, "NOTIFIED", (NEVER, 0))
    monkeypatch.setattr(watcher, "NAME_S", NEVER)
    monkeypatch.setattr(watched_share, "RETRY_S", (0.05, 0.05))


@pytest.fixture
def docs(tmp_path):
    (tmp_path / "docs/sub").mkdir(parents=True)
    (tmp_path / "docs/sub/report").write_text("one")
    return tmp_path / "docs"


@pytest.fixture
def ann(tracker_cluster):
    with peer.Peer(watch_s=0.05) as one:
        yield one


def save(path, text):
    """Save as an editor does. The new file is made outside, so that no test publishes it."""
    new = next(one for one in path.parents if one.name == "docs").with_name("saved")
    new.write_text(text)
    new.replace(path)


def files(ann, reference="docs"):
    return {one.path for one in ann.list_files(reference).files}


def test_each_save_makes_a_version_that_others_fetch(ann, docs, tmp_path):
    published = SimpleQueue()
    options = {"exclude": "*.log", "tag": "live", "meta": {"by": "ann"}}
    shared = ann.share(docs, watch=True, on_published=published.put, **options)
    shares = {shared}
    for name in ("build.log", "sub/.report.swp"):
        (docs / name).write_text("no part of a version")
    save(docs / "sub/report", "two")
    assert published.get(timeout=LIMIT_S).version == shared.version == 2
    copy = peer.fetch("docs@live", tmp_path / "copy")
    assert (copy.version, copy.meta, files(ann)) == (2, {"by": "ann"}, {"sub/report"})
    assert (copy.path / "sub/report").read_text() == "two"

    (docs / "new/deep").mkdir(parents=True)
    save(docs / "new/deep/a", "a")
    wait_until(lambda: files(ann) == {"sub/report", "new/deep/a"}, "the new directory")
    save(docs / ".p2pignore", "new\n")
    wait_until(lambda: files(ann) == {"sub/report", ".p2pignore"}, "the new exclusion")
    assert shared in shares and shared.is_serving
    shared.close()
    assert not shared.is_serving and not parts_of(ann).service.contents


def test_a_single_file_is_watched_without_notifications_too(ann, docs, monkeypatch):
    monkeypatch.setattr(Inotify, "add", lambda *_: -1)
    shared = ann.share(docs / "sub/report", watch=True)
    save(docs / "sub/report", "longer")
    wait_until(lambda: shared.record.size == 6, "the new version")


@pytest.mark.parametrize("how", ["moved", "emptied"])
def test_a_vanished_folder_is_not_published_and_is_served_again(ann, docs, caplog, how):
    shared = ann.share(docs, watch=True)
    docs.rename(away := docs.with_name("away"))
    if how == "emptied":
        docs.mkdir()
    wait_until(lambda: "waits until" in caplog.text, "the warning")
    wait_until(lambda: not ann.client.peers("docs").total, "the withdrawal")
    assert shared.is_serving
    away.rename(docs)
    wait_until(lambda: ann.client.peers("docs").total, "the folder is served again")
    assert ann.client.lookup("docs").version == 1

    shared.close()
    shutil.rmtree(docs / "sub")
    with pytest.raises(Conflict, match="Is its disk mounted"):
        ann.share(docs, watch=True, replace=True)


@pytest.mark.parametrize("gone", ["docs", "target"])
def test_an_error_is_tried_again_soon_however_long_a_listing_takes(
    ann, docs, tmp_path, monkeypatch, caplog, gone
):
    slow = property(lambda _: NEVER, lambda *_: None)
    monkeypatch.setattr(change_finder.ChangeFinder, "listing_s", slow, raising=False)
    monkeypatch.setattr(change_finder, "UNNOTIFIED", (0.05, 1))
    (tmp_path / "target").mkdir()
    (docs / "link").symlink_to(tmp_path / "target")
    shared = ann.share(docs, watch=True, follow_links=True)
    away = (tmp_path / gone).rename(tmp_path / "away")
    wait_until(lambda: "waits until" in caplog.text, "the warning")
    (away / "new").touch()
    away.rename(tmp_path / gone)
    wait_until(lambda: shared.version == 2, "the new version")


def test_an_edit_during_an_outage_is_published_afterwards(tracker_cluster, docs, caplog):
    with TrackerClient(deadline_s=LIMIT_S) as client, peer.Peer(client=client) as ann:
        shared = ann.share(docs, watch=True)
        client.config = type(client.config)(deadline_s=0.2)
        with kill(tracker_cluster, "all"):
            save(docs / "sub/report", "two")
            wait_until(lambda: "not published yet" in caplog.text, "the warning")
            client.config = type(client.config)(deadline_s=LIMIT_S)
        wait_until(lambda: shared.version == 2, "the new version")


def test_a_write_whose_reply_was_lost_is_not_taken_for_anothers(ann, docs, monkeypatch):
    def without_reply(*arguments):
        publish_after(*arguments)
        raise OutcomeUnknown("lost")

    publish_after = version_publisher.publish_after
    shared = ann.share(docs, watch=True, tag="live")
    monkeypatch.setattr(version_publisher, "publish_after", without_reply)
    save(docs / "sub/report", "two")
    wait_until(lambda: ann.client.lookup("docs@live").version == 2, "the tag")
    assert shared.is_serving and len(ann.client.versions("docs")) == 2


def publishes(client):
    client.publish("docs", replace=True, **placeholder("theirs"))


@pytest.mark.parametrize(
    ("other", "reason"),
    [
        (publishes, "has published docs@v2"),
        (lambda client: client.remove("docs"), "has removed docs"),
        (lambda client: client.place("docs"), "is placed"),
        (lambda client: client.keep("docs"), "was pushed"),
    ],
)
def test_it_ends_when_another_takes_the_name_just_before_its_write(
    ann, docs, monkeypatch, other, reason
):
    def late(name, *arguments):
        check(name, *arguments)
        monkeypatch.setattr(version_publisher.VersionPublisher, "check", check)
        other(ann.client)

    check, ended = version_publisher.VersionPublisher.check, SimpleQueue()
    monkeypatch.setattr(version_publisher.VersionPublisher, "check", late)
    shared = ann.share(docs, watch=True, on_withdrawn=ended.put)
    save(docs / "sub/report", "a text of 18 bytes")
    assert reason in ended.get(timeout=LIMIT_S)
    assert not shared.is_serving and not parts_of(ann).service.contents
    assert 18 not in [one.size for one in ann.client.files()]


@pytest.mark.tracker_cluster(nodes=1, agents=1)
def test_it_lets_a_running_push_go_first(tracker_cluster, ann, docs, caplog):
    shared, bob = ann.share(docs, watch=True), tracker_cluster.client("bob", deadline_s=LIMIT_S)
    staged = StagingClient(bob).stage("docs", copies=1, **placeholder("pushed"))
    save(docs / "sub/report", "two")
    wait_until(lambda: "somebody is pushing docs@v2" in caplog.text, "the warning")
    with pytest.raises(Conflict, match="is pushing"):
        ann.share(docs, watch=True, replace=True)
    StagingClient(bob).abort_stage(staged)
    wait_until(lambda: shared.version == 3, "the version after the failed push")


def test_it_leaves_out_its_own_output_and_warns_of_later_mistakes(ann, docs, caplog):
    kept = os.dup(2)
    try:
        with (docs / "nohup.out").open("w") as output:
            os.dup2(output.fileno(), 2)
        ann.share(docs, watch=True)
    finally:
        os.dup2(kept, 2)
        os.close(kept)
    (docs / "env").mkdir()
    save(docs / "env/pyvenv.cfg", "home")
    wait_until(lambda: files(ann) == {"sub/report", "env/pyvenv.cfg"}, "the new version")
    assert "docs/env is" in caplog.text and "other options needs --replace" in caplog.text


@pytest.mark.parametrize("mode", ["watch", "live"])
def test_the_warning_about_a_symlink_names_cures_that_work(ann, docs, caplog, mode):
    shared = ann.share(docs, **{mode: True})
    (outside := docs.with_name("outside")).write_text("outside")
    (docs / "link").symlink_to(outside)
    cures = ".p2pignore needs no restart; a restart with other options needs --replace"
    wait_until(lambda: cures in caplog.text, "the warning")
    save(docs / ".p2pignore", "link\n")
    wait_until(lambda: files(ann) == {"sub/report", ".p2pignore"}, "the exclusion")
    shared.close()
    (docs / ".p2pignore").unlink()
    ann.share(docs, follow_links=True, replace=True, **{mode: True})
    wait_until(lambda: "link" in files(ann), "the target of the symlink")


def test_an_idle_share_notices_anothers_version(ann, docs, monkeypatch, caplog):
    monkeypatch.setattr(watcher, "NAME_S", 0.05)
    shared = ann.share(docs, watch=True)
    publishes(ann.client)
    wait_until(lambda: "is no longer shared" in caplog.text, "the end")
    assert not shared.is_serving


def test_it_refuses_the_names_of_others_and_accepts_their_neighbours(ann, docs):
    for name in ("taken", "pushed", "placed", "docs-2"):
        ann.client.publish(name, **placeholder(name))
    ann.client.keep("pushed")
    ann.client.publish("pushed", replace=True, **placeholder("shared since"))
    ann.client.place("placed@v1")
    ann.client.place("docs-2")
    for name, replace in (("taken", False), ("pushed", True), ("placed", True)):
        with pytest.raises(Conflict):
            ann.share(docs, name, watch=True, replace=replace)
    with pytest.raises(BadRequest, match="'@'"):
        ann.share(docs, "taken@v1", watch=True)
    assert not parts_of(ann).service.contents
    assert ann.share(docs, "taken", watch=True, replace=True).version == 2
    assert ann.share(docs, watch=True).version == 1


def test_it_outlives_a_failing_callback_under_asyncio_and_ends_with_its_peer(tracker_cluster, docs):
    async def main():
        async with peer.AsyncPeer() as one:
            async with one.share(docs, watch=True, on_published=lambda _: 1 / 0) as shared:
                for version in (2, 3):
                    save(docs / "sub/report", f"version {version}")
                    wait_until(lambda v=version: shared.version == v, "the new version")
            assert not shared.is_serving
            return await one.share(docs, watch=True)

    assert not asyncio.run(main()).is_serving


def test_a_peer_that_outlives_a_reset_serves_the_same_bytes_again(tracker_cluster, docs):
    with peer.Peer(lease_s="1h") as ann:
        ann.share(docs)
        assert tracker_cluster.reset()
        ann.share(docs)
        wait_until(lambda: ann.client.peers("docs").total, "the announcement")


def test_an_idle_share_lets_go_of_its_disk(ann, docs, tmp_path):
    (docs / "large").write_bytes(os.urandom(3_000_000))
    ann.share(docs)
    peer.fetch("docs", tmp_path / "copy")
    wait_until(
        lambda: not any(one.path.startswith(str(docs)) for one in psutil.Process().open_files()),
        "the shared files are closed",
    )


def test_a_plain_share_says_whether_it_serves(ann, docs):
    first, second = ann.share(docs), ann.share(docs, "same")
    first.close()
    assert not first.is_serving and second.is_serving
    save(docs / "sub/report", "two")
    wait_until(lambda: not second.is_serving, "the withdrawal")


def test_a_file_that_is_still_open_is_published_only_after_it_was_closed(ann, docs, monkeypatch):
    monkeypatch.setattr(settling, "WHILE_OPEN_S", NEVER)
    waits, seen = [], settling.Settling.seen

    def noted(*arguments, **named):
        waits.append((step := seen(*arguments, **named)).wait_s)
        return step

    monkeypatch.setattr(settling.Settling, "seen", noted)
    with open(docs / "sub/report", "ab", buffering=0) as file:
        shared = ann.share(docs, watch=True)
        monkeypatch.setattr(settling, "QUIET_S", NEVER / 10)
        file.write(b" and a half")
        wait_until(lambda: any(NEVER / 2 < one <= NEVER for one in waits), "the longest wait")
        monkeypatch.setattr(settling, "QUIET_S", 0.05)
        assert shared.version == 1
    wait_until(lambda: shared.version == 2, "the new version")
