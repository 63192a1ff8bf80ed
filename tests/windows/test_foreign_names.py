"""A version from another system writes nothing outside its destination."""

import socket
from contextlib import ExitStack

import pytest

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.content.manifest import FileEntry, Kind, Manifest
from peer.files.source.scan import scan
from peer.files.source.scanned import Scanned
from peer.transfer.download.request import DownloadOptions, FetchRequest
from tracker_raft import TrackerClient, TrackerNode
from tracker_raft.client.calls.publishing import publish_after
from tracker_raft.errors import LocalError
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.meta import LIVE_KEY
from tracker_raft.support.system.native import paths, shell

ODD = ["..\\up", "a.txt:stream", "aux.c", "dot./a", "new/..\\..\\up/a", "PROGRA~1", "twin", 'a "b"']
GOOD = ["TWIN", "a.txt", "new/b"]


class Lab:
    """An owner whose versions have any paths, each with the same bytes, and a colleague."""

    def __init__(self, top, ends):
        with (
            socket.create_server(("127.0.0.1", 0)) as a,
            socket.create_server(("127.0.0.1", 0)) as b,
        ):
            listen, raft = (f"127.0.0.1:{one.getsockname()[1]}" for one in (a, b))
        node = TrackerNode("n1", data_dir=top / "tracker", listen=listen, raft_listen=raft)
        ends.enter_context(node).wait_ready(60)
        self.client = ends.enter_context(TrackerClient(node))
        self.ann, self.bob = (ends.enter_context(Peer(client=self.client)) for _ in range(2))
        self.box, self.copy = top / "box", top / "box" / "copy"
        (source := top / "source").write_bytes(b"text")
        self._one = scan(source)

    def publish(self, listed, *, is_live=False):
        one, step = self._one.manifest.files[0], self._one.manifest.piece_bytes
        files = tuple(FileEntry(path, one.size, False, one.hashes) for path in sorted(listed))
        manifest = Manifest(Kind.TREE, step, files)
        service = parts_of(self.ann).fetcher.sources.service
        service.serve(Scanned(manifest, tuple(self._one.sources) * len(files)), holder=self)
        sizes = manifest.size, len(manifest.encode()), step
        mark = {"meta": f"{LIVE_KEY}=true"} if is_live else {}
        publish_after(self.client, Publish("lab", manifest.id, *sizes, replace=True, **mark), 0)

    def files(self):
        found = (one for one in self.box.rglob("*") if one.is_file())
        return sorted(one.relative_to(self.copy, walk_up=True).as_posix() for one in found)


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    with ExitStack() as ends:
        yield Lab(tmp_path, ends)


def test_a_version_is_refused_and_the_advice_gets_the_rest(lab):
    lab.publish([*GOOD, *ODD, str(lab.box / "absolute")])
    with pytest.raises(LocalError, match="has a backslash, which Windows forbids") as error:
        lab.bob.fetch("lab", lab.copy)
    assert [*lab.box.iterdir()] == []
    advised = shell.split(str(error.value).partition("'receive' with: ")[2])[1::2]
    lab.bob.fetch("lab", lab.copy, exclude=advised)
    assert lab.files() == GOOD
    with lab.bob.open("lab", "twin") as file:
        assert file.read() == b"text"


def test_a_live_copy_skips_such_files_and_removes_none_outside(lab):
    def follow(listed):
        lab.publish(listed, is_live=True)
        request = FetchRequest("lab", DownloadOptions(), lab.copy, follows=True)
        return parts_of(lab.bob).fetcher.fetch(request)

    follow(["a.txt"])
    (lab.box / "up").write_bytes(b"text")
    assert len(follow([*GOOD, *ODD]).refused) == len(ODD)
    assert lab.files() == ["../up", *GOOD]
    assert follow(GOOD).missing == ()
    assert lab.files() == ["../up", *GOOD]


def test_the_limit_for_paths_is_one_that_the_system_keeps(tmp_path):
    most = min(paths.limits_at(tmp_path).file, len(str(tmp_path)) + 256)
    (place := tmp_path / ("f" * (most - len(str(tmp_path)) - 1))).write_bytes(b"text")
    assert place.read_bytes() == b"text"
