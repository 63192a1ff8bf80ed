"""An agent keeps what it has read of a name when faster hosts publish it."""

from types import SimpleNamespace

import pytest

from peer.content.manifest import content_id
from peer.files.destination import part_path
from peer.files.source.scan import scan
from peer.fleet.agent import transfers
from peer.fleet.agent.drafts import UnfinishedReads, adopt_draft
from peer.fleet.agent.fetches import ContentFetch
from peer.fleet.store.store import ContentStore
from peer.tasks import Cancel

DRAFT, NAME = bytes(range(32)), "models/a"


@pytest.fixture
def host(tmp_path):
    """Its read of ``NAME`` has left a partial. ``fetch()`` returns what a download would resume."""
    store = ContentStore(tmp_path / "store")
    (source := tmp_path / "model").write_bytes(b"all of it")
    unfinished, manifest = UnfinishedReads(store), scan(source).manifest
    store.room_for(DRAFT, manifest)
    (partial := part_path(store.incoming(DRAFT), DRAFT)).write_bytes(b"all o\0\0\0\0")
    unfinished.began(NAME, DRAFT, manifest)
    store.give_up(DRAFT)

    def fetch():
        found = scan(source).manifest
        own = part_path(into := store.incoming(content := content_id(found.encode())), content)

        def download(request):
            request.options.needs_pieces(found)
            return own.read_bytes() if own.exists() else None

        peers = transfers.PeerTransfers(SimpleNamespace(fetch=download), store, unfinished)
        (job := ContentFetch(content, NAME, None)).cancel = Cancel()
        return peers.fetch(job, into, lambda _: True)

    return SimpleNamespace(**locals())


def test_the_fetch_of_the_version_resumes_the_partial_of_the_read(host):
    assert host.fetch() == b"all o\0\0\0\0" and not host.partial.exists()


def test_a_version_with_other_files_leaves_it_alone(host):
    host.source.write_bytes(b"something else")
    assert host.fetch() is None and host.partial.exists()


@pytest.mark.parametrize("reader", [NAME, "models/same-url"])
def test_a_read_that_goes_on_keeps_its_partial(host, monkeypatch, reader):
    monkeypatch.setattr(transfers, "READ_ENDS_S", 0.0)
    with host.unfinished.reading(reader):
        host.unfinished.began(reader, DRAFT, host.manifest)
        assert host.fetch() is None and host.partial.exists()


def test_nothing_is_fetched_if_the_read_stores_the_version_meanwhile(host, monkeypatch):
    def is_running(name):
        if not host.store.find(content_id(host.manifest.encode())):
            (arrived := host.store.incoming(DRAFT)).write_bytes(b"all of it")
            adopt_draft(host.store, DRAFT, arrived, host.manifest, name)
            return True
        return False

    monkeypatch.setattr(host.unfinished, "is_running", is_running)
    assert host.fetch().bytes == 0
