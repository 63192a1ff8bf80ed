"""Every way to read a published file, behind the same few calls. All run in this process.

A reference is ``NAME``, ``NAME@TAG`` or ``NAME@vN``. A new gateway needs one adapter here.
"""

import itertools
import json
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, IncompleteRead
from urllib.parse import quote, unquote_plus, urlencode
from xml.etree import ElementTree

import pytest
from fleet.agent_world import socket_directory
from machine_client import MachineClient
from peer_limits import be_patient
from peer_world import QUICK, small_pieces
from waiting import LIMIT_S

import peer
from bench.harness.hub import FakeHub
from peer.fleet.agent.ownership import listening, owned
from peer.fleet.store.store import ContentStore
from peer.gateways.host import HostAgent
from peer.gateways.hub.options import MirrorOptions
from peer.gateways.s3.options import S3Options
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, NotFound, P2PError

ANY_PORT = Address("127.0.0.1", 0)


class Missing(Exception):
    """The gateway says that there is no such file."""


class Failed(Exception):
    """The gateway says that it cannot deliver."""


class Site:
    """Trackers in memory, a publisher, and a host that may run an agent."""

    def __init__(self, directory, patch, ends):
        self.directory, self.patch, self.ends = directory, patch, ends
        self.trackers, self.socket = MachineClient(), False
        be_patient(patch.setattr)
        ends.enter_context(small_pieces())
        patch.setattr("peer.assembly.fetching_peer._client_for", lambda *_: self.trackers)
        patch.setattr("peer.assembly.parts.PeerLimits", lambda: QUICK)
        self.giver = ends.enter_context(peer.Peer(agent=False))
        self._published = 0

    def start_agent(self, **gateways):
        enter, self.store = self.ends.enter_context, ContentStore(self.directory / "store")
        self.socket = str(enter(socket_directory()) / "s")
        peer_id = enter(owned(self.store.directory))
        _, listener = enter(listening(self.socket))
        self.peer = enter(peer.Peer(peer_id=peer_id, agent=False, http=str(ANY_PORT)))
        return enter(HostAgent(self.store, self.peer, self.trackers, listener, **gateways))

    def publish(self, name, files, tag=None):
        """``files``: bytes by path, or the bytes of a single file."""
        self._published += 1
        top = self.directory / f"source{self._published}"
        for path, data in files.items() if isinstance(files, dict) else [("", files)]:
            (top / path).parent.mkdir(parents=True, exist_ok=True)
            (top / path).write_bytes(data)
        shared = self.giver.share(top, name, replace=True)
        if tag is not None:
            self.trackers.tag(name, tag, shared.record.version)
        return shared

    def keep(self, reference):
        """Have the agent store it. Returns its path in the store."""
        return peer.path(reference, agent=self.socket)


class Gateway:
    """``open`` yields an object with ``read``. ``files`` returns the sizes by path."""

    def read(self, reference, path="", start=0, end=None):
        with self.open(reference, path, start, end) as file:
            return file.read() if end is None else file.read(end - start)

    def expire(self):
        """Let the time pass for which a name keeps its version."""


@contextmanager
def _translated(missing, failed):
    try:
        yield
    except missing as error:
        raise Missing(error) from error
    except failed as error:
        raise Failed(error) from error


class Open(Gateway):
    def __init__(self, site):
        self._site = site

    @contextmanager
    def open(self, reference, path="", start=0, end=None):
        with (
            _translated((NotFound, BadRequest), P2PError),  # the second: no file has this path
            peer.open(reference, path, agent=self._site.socket) as file,
        ):
            file.seek(start)
            yield file

    def size(self, reference, path=""):
        with self.open(reference, path) as file:
            return file.seek(0, 2)

    def files(self, reference):
        with _translated(NotFound, P2PError):
            manifest = peer.list_files(reference, agent=self._site.socket)
        return {one.path: one.size for one in manifest.files}


class Fsspec(Gateway):
    def __init__(self, site):
        options = {"agent": site.socket, "skip_instance_cache": True}
        self._fs = pytest.importorskip("fsspec").filesystem("p2p", **options)
        site.ends.callback(self._fs.close)

    @contextmanager
    def open(self, reference, path="", start=0, end=None):
        with _translated(FileNotFoundError, OSError), self._fs.open(f"{reference}/{path}") as file:
            file.seek(start)
            yield file

    def size(self, reference, path=""):
        with _translated(FileNotFoundError, OSError):
            return self._fs.size(f"{reference}/{path}")

    def files(self, reference):
        with _translated(FileNotFoundError, OSError):
            found = self._fs.find(reference, detail=True)
        return {path.removeprefix(f"{reference}/"): one["size"] for path, one in found.items()}

    def expire(self):
        self._fs.invalidate_cache()


class _Body:
    """A response that breaks off is a failure, also for reads of a given size."""

    def __init__(self, reply):
        self._reply = reply

    def read(self, count=None):
        data = self._reply.read(count)
        if count is not None and len(data) < count and self._reply.length:
            raise IncompleteRead(data)
        return data


class _OverHttp(Gateway):
    """Subclasses have an ``address``, and a ``target`` for each file."""

    def __init__(self, address):
        self.address, self.headers = str(address).removeprefix("http://"), {}

    @contextmanager
    def ask(self, target, method="GET", **headers):
        with (
            _translated((), (IncompleteRead, ConnectionResetError)),
            closing(HTTPConnection(self.address, timeout=LIMIT_S)) as connection,
        ):
            connection.request(method, target, headers=self.headers | headers)
            with connection.getresponse() as reply:
                if reply.status == 404:
                    raise Missing(reply.read())
                if reply.status >= 500:
                    raise Failed(reply.read())
                yield reply

    def document(self, target):
        with self.ask(target) as reply:
            assert reply.status == 200
            return reply.read()

    @contextmanager
    def open(self, reference, path="", start=0, end=None):
        last = "" if end is None else end - 1
        headers = {"Range": f"bytes={start}-{last}"} if start or end else {}
        with self.ask(self.target(reference, path), **headers) as reply:
            assert reply.status in ((206, 416) if headers else (200,))
            if reply.status == 416:
                reply.read()
            yield _Body(reply)

    def size(self, reference, path=""):
        with self.ask(self.target(reference, path), "HEAD") as reply:
            assert reply.status == 200
            return int(reply.headers["Content-Length"])


class Http(_OverHttp):
    def __init__(self, site):
        site.start_agent()
        super().__init__(site.peer.http)

    def target(self, reference, path):
        return quote(f"/content/{reference}/{path}".removesuffix("/"))

    def files(self, reference):
        listed = json.loads(self.document(self.target(reference, "")))
        return {one["path"]: one["size"] for one in listed}


class Mirror(_OverHttp):
    def __init__(self, site):
        site.patch.setenv("HF_ENDPOINT", site.ends.enter_context(FakeHub()).url)
        agent = site.start_agent(mirror=MirrorOptions(ANY_PORT))
        super().__init__(agent.mirror.endpoint)

    @contextmanager
    def ask(self, target, method="GET", **headers):
        """A branch may lead to its commit."""
        with super().ask(target, method, **headers) as reply:
            if reply.status != 307:
                yield reply
                return
        with super().ask(reply.headers["Location"], method, **headers) as reply:
            yield reply

    def target(self, reference, path):
        name, _, revision = reference.partition("@")
        return quote(f"/{name}/resolve/{revision or 'main'}/{path or name.rpartition('/')[2]}")

    def files(self, reference):
        name, _, revision = reference.partition("@")
        target = f"/api/models/{name}/tree/{revision or 'main'}?recursive=true"
        listed = json.loads(self.document(target))
        return {one["path"]: one["size"] for one in listed if one["type"] == "file"}


class S3(_OverHttp):
    def __init__(self, site):
        super().__init__(site.start_agent(s3=S3Options(ANY_PORT)).s3.endpoint)
        self._keys = itertools.count()

    def expire(self):
        """Another access key begins another load."""
        self.headers = {"Authorization": f"AWS key{next(self._keys)}:unchecked"}

    def target(self, reference, path):
        return quote(f"/p2p/{reference}/{path}".removesuffix("/"))

    def files(self, reference):
        query = urlencode({"list-type": 2, "prefix": f"{reference}/", "encoding-type": "url"})
        listed = ElementTree.fromstring(self.document(f"/p2p?{query}"))
        sizes = {
            unquote_plus(one.findtext("{*}Key")): int(one.findtext("{*}Size"))
            for one in listed.iterfind("{*}Contents")
        }
        return {key.removeprefix(f"{reference}/"): size for key, size in sizes.items()}


def _with_agent(adapter):
    def start(site):
        site.start_agent()
        return adapter(site)

    return start


OVER_HTTP = {"http": Http, "mirror": Mirror, "s3": S3}
WITH_AGENT = {"open+agent": _with_agent(Open), "fsspec+agent": _with_agent(Fsspec), **OVER_HTTP}
GATEWAYS = {"open": Open, "fsspec": Fsspec, **WITH_AGENT}


@contextmanager
def site_in(directory, patch):
    with ExitStack() as ends:
        yield Site(directory, patch, ends)
