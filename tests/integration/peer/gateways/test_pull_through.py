"""The core of the mirrors keeps one caller's failure from the others, and ends loops."""

import hashlib
import io
import math
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from copy import replace
from types import SimpleNamespace

import pytest
from gateways.mirror_world import mirror_world

from peer.gateways.pull_through import bodies, core
from peer.gateways.pull_through.blob import Blob, WrongBytes
from peer.gateways.pull_through.bodies import ArrivingBody
from peer.origins import session
from peer.origins.address import KeptAddress
from peer.origins.files import OriginRefused
from tracker_raft.errors import Unavailable

pytestmark = pytest.mark.full
DATA = b"layer" * 1000
AS_GIT = b"blob %d\0" % len(DATA) + DATA


class Server:
    """An upstream that sends ``data`` once ``go`` is set, or refuses if there is none."""

    name = "the registry"

    def __init__(self, data):
        self.data, self.reads, self.go = data, 0, threading.Event()
        self.go.set()

    def origin(self, blob):
        return SimpleNamespace(read=self._read)

    def is_silent(self):
        return False

    def address(self, blob):
        return KeptAddress()

    def _read(self, file, start, end):
        assert self.go.wait(60)
        self.reads += 1
        if self.data is None:
            raise OriginRefused("the token has expired", 401)
        yield self.data[start:end]


@pytest.fixture
def new_files(tmp_path, monkeypatch):
    """Start the agent with this name anew, and return its blobs."""
    hosts = {}
    made, make = [], core.BlobFiles

    def keep(*arguments, **options):
        made.append(make(*arguments, **options))
        return made[-1]

    monkeypatch.setattr(core, "BlobFiles", keep)
    with mirror_world(tmp_path, monkeypatch) as world:
        world.read_lost_parts_soon()

        def start(name):
            if name in hosts:
                hosts[name].close()
            hosts[name] = world.host(name)
            return made[-1]

        yield start


@pytest.fixture
def files(new_files):
    return new_files("a")


def blob_of(repository, server, hashed=DATA):
    return Blob(f"oci://host/{repository}", hashlib.sha256(hashed).digest(), len(DATA), server)


@pytest.mark.parametrize("hashed", [b"other", AS_GIT], ids=["bad", "git"])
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


def of_hub(blob):
    return replace(blob, repository="hf://org/model", path="file", may_be_git_id=True)


def test_a_git_id_is_no_digest_of_a_layer(files, new_files):
    layer = blob_of("a", server := Server(DATA), AS_GIT)
    server.go.clear()
    with ExitStack() as ends:
        fetch = files.obtain(of_hub(layer), ends)
        assert files.obtain(layer, ends) is fetch
        server.go.set()
        fetch.stored.result(60)
        body = ArrivingBody(fetch, layer, 0, len(DATA), ends, resumes=False, hold=files.hold)
        with pytest.raises(WrongBytes):
            body.read(0, len(DATA))
        fetch.done.result(60)  # peers can have it now
        assert isinstance(new_files("b").obtain(layer, ends).stored.exception(60), WrongBytes)
    restarted = new_files("a")
    with ExitStack() as ends:
        with pytest.raises(WrongBytes):
            restarted.obtain(layer, ends)
        assert restarted.hold(of_hub(layer), ends)


def test_a_file_of_the_hub_serves_as_a_layer(files):
    layer = blob_of("a", Server(DATA))
    with ExitStack() as ends:
        files.obtain(of_hub(layer), ends).stored.result(60)
        assert files.hold(layer, ends)


def test_a_piece_wakes_the_caller_that_waits_for_it(files, monkeypatch):
    for name in ("LOOK_S", "FIRST_S"):
        monkeypatch.setattr(bodies, name, 600)
    data, rest = bytes(range(256)) * 4096, threading.Event()

    class Halting(Server):
        def _read(self, file, start, end):
            yield from super()._read(file, start, end // 2)
            assert rest.wait(60)
            yield data[end // 2 : end]

    server = Halting(data)
    server.go.clear()
    blob = Blob("oci://host/a", hashlib.sha256(data).digest(), len(data), server)
    with ThreadPoolExecutor(1) as pool, ExitStack() as ends:
        ends.callback(rest.set)
        fetch = files.obtain(blob, ends)
        parts = fetch, blob, 0, len(data), ExitStack()
        opening = pool.submit(ArrivingBody, *parts, resumes=False, hold=files.hold)
        server.go.set()
        assert opening.result(30).read(0, 1000) == data[:1000]


@pytest.mark.parametrize(("quick_s", "count"), [(math.inf, 16 + 2), (0, 33)])
def test_a_quick_body_comes_in_whole_chunks(monkeypatch, quick_s, count):
    class Records(io.BytesIO):
        connection = None

        def read1(self, count):
            return self.read(min(count, session.CHUNK_BYTES // 16))

    monkeypatch.setattr(session, "QUICK_S", quick_s)
    data = bytes(2 * session.CHUNK_BYTES + 1)
    chunks = [*session.chunks_of("https://host/a", Records(data))]
    assert (len(chunks), b"".join(chunks)) == (count, data)


def test_an_upstream_that_is_busy_with_other_layers_does_not_count_as_silent(files, monkeypatch):
    for name in ("FIRST_S", "LEAD_S", "ANSWER_S"):
        monkeypatch.setattr(bodies, name, 0.01)
    late, other = (
        Blob("oci://host/a", hashlib.sha256(data).digest(), len(data), Server(data))
        for data in (b"late", b"other")
    )
    late.upstream.go.clear()
    with ExitStack() as ends:
        ends.callback(late.upstream.go.set)
        parts = files.obtain(late, ends), late, 0, late.size, ends.enter_context(ExitStack())
        with pytest.raises(Unavailable, match="does not answer"):
            ArrivingBody(*parts, resumes=False, hold=files.hold)
        # The response asks this while it waits for its first bytes.
        late.upstream.is_silent = lambda: not files.obtain(other, ends).stored.result(60)
        body = ArrivingBody(*parts, resumes=False, hold=files.hold)
        late.upstream.go.set()
        parts[0].stored.result(60)
        assert body.read(0, 4) == b"late"


def test_a_layer_waits_longer_while_other_layers_are_wanted_too(files, monkeypatch):
    for name in ("FIRST_S", "LEAD_S", "ANSWER_S", "LOOK_S"):
        monkeypatch.setattr(bodies, name, 0.01)
    monkeypatch.setattr(bodies, "CROWDED_S", 600)
    late, other = (
        Blob("oci://host/a", hashlib.sha256(data).digest(), len(data), Server(data))
        for data in (b"late", b"other")
    )
    with ExitStack() as ends:
        for blob in (late, other):
            blob.upstream.go.clear()
            ends.callback(blob.upstream.go.set)
        fetch = files.obtain(late, ends)
        assert not files.wants_other_layers(late)
        files.obtain(other, ends)

        def is_crowded():
            late.upstream.go.set()  # the usual time is over by now
            return files.wants_other_layers(late)

        parts = fetch, late, 0, late.size, ends.enter_context(ExitStack())
        body = ArrivingBody(*parts, resumes=False, hold=files.hold, is_crowded=is_crowded)
        assert body.read(0, 4) == b"late"
