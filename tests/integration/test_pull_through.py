"""The core of the mirrors keeps one caller's failure from the others, and ends loops."""

import hashlib
import threading
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from mirror_world import mirror_world

from peer.gateways.pull_through import core
from peer.gateways.pull_through.blob import Blob, WrongBytes
from peer.transfer.origin.address import KeptAddress
from peer.transfer.origin.files import OriginRefused

pytestmark = pytest.mark.full
DATA = b"layer" * 1000


class Server:
    """An upstream that sends ``data`` once ``go`` is set, or refuses if there is none."""

    name = "the registry"

    def __init__(self, data):
        self.data, self.reads, self.go = data, 0, threading.Event()
        self.go.set()

    def origin(self, blob):
        return SimpleNamespace(read=self._read)

    def address(self, blob):
        return KeptAddress()

    def _read(self, file, start, end):
        assert self.go.wait(60)
        self.reads += 1
        if self.data is None:
            raise OriginRefused("the token has expired", 401)
        yield self.data[start:end]


@pytest.fixture
def files(tmp_path, monkeypatch):
    made, make = [], core.BlobFiles

    def keep(*arguments, **options):
        made.append(make(*arguments, **options))
        return made[0]

    monkeypatch.setattr(core, "BlobFiles", keep)
    with mirror_world(tmp_path, monkeypatch) as world:
        world.read_lost_parts_soon()
        world.host()
        yield made[0]


def blob_of(repository, server, hashed=DATA):
    return Blob(f"oci://host/{repository}", hashlib.sha256(hashed).digest(), len(DATA), server)


@pytest.mark.parametrize("hashed", [b"other", b"blob %d\0" % len(DATA) + DATA], ids=["bad", "git"])
def test_wrong_bytes_are_not_read_again_at_once(files, hashed):
    blob = blob_of("a", server := Server(DATA), hashed)
    with ExitStack() as ends:
        assert isinstance(files.obtain(blob, ends).stored.exception(60), WrongBytes)
        reads = server.reads
        with pytest.raises(WrongBytes):
            files.obtain(blob, ends)
    assert server.reads == reads <= 2


@pytest.mark.parametrize(
    ("repository", "data"), [("good", None), ("bad", DATA.upper())], ids=["token", "bytes"]
)
def test_a_caller_that_joins_outlives_the_failure_of_the_first(files, repository, data):
    first = Server(data)
    first.go.clear()
    with ExitStack() as ends:
        fetch = files.obtain(blob_of(repository, first), ends)
        assert files.obtain(good := blob_of("good", Server(DATA)), ends) is fetch
        first.go.set()
        assert [fetch.stored.result(60)] == files.contents_of(good)
