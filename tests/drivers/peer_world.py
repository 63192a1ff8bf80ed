"""A small world for tests of transfers: trackers in memory, real seeders, real sockets."""

from __future__ import annotations

import math
import random
import re
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from copy import replace
from pathlib import Path
from typing import Any

import pytest
from fake_client import FakeClient
from ports import free_port
from tuning import tune
from waiting import LIMIT_S, wait_until

from peer.content.pieces import Run
from peer.files.open_files import OpenFiles
from peer.files.source import scan as scan_module
from peer.files.source.scan import scan
from peer.files.source.shared_files import Content, SharedFiles
from peer.limits import PeerLimits
from peer.progress import Fetched
from peer.transfer.announce import invited
from peer.transfer.announce.trackers import PeerFinder
from peer.transfer.download.downloader import Download
from peer.transfer.download.errors import NoSource
from peer.transfer.download.interfaces import TrackerView
from peer.transfer.protocol import channel
from peer.transfer.protocol import connection as peer_connection
from peer.transfer.upload.announcements import Announcements
from peer.transfer.upload.connection import UploadConnection
from peer.transfer.upload.seeder import Seeder
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.config import Address
from tracker_raft.protocol.records import PeerRecord

PIECE = 16 * 1024
LOOPBACK = Address("127.0.0.1", 0)

QUICK = replace(
    PeerLimits(),
    ask_interval_s=0.05,
    connect_timeout_s=LIMIT_S,
    progress_timeout_s=LIMIT_S,
    stall_timeout_s=LIMIT_S,
    send_timeout_s=LIMIT_S,
)
"""Quick to ask for peers, slow to give up. A test shortens the one limit that it examines."""


class Gate:
    """Holds the pieces of seeders: ``runs`` requests for them pass, the others wait until
    :meth:`open`, or until their seeder closes. Hellos and manifests are answered as ever.
    With ``holds`` it stands only before a connection for which that is true, and only so long."""

    def __init__(
        self, runs: int = 0, holds: Callable[[UploadConnection], bool] = lambda upload: True
    ) -> None:
        self._holds = holds
        self.waiting = 0
        """Requests that are held now."""
        self._runs: float = runs
        self._lock = threading.Lock()

    def hold(self, seeder: Seeder) -> Gate:
        """Stand before this seeder."""
        slot = seeder.slot

        def held(upload: UploadConnection) -> None:
            self._pass(seeder, upload)
            slot(upload)

        seeder.slot = held  # type: ignore[method-assign]
        return self

    def hold_all(self, monkeypatch: pytest.MonkeyPatch, peer: str = "") -> Gate:
        """Stand before every seeder of this process, present or future, whose name begins with
        ``peer``."""
        slot = Seeder.slot

        def held(seeder: Seeder, upload: UploadConnection) -> None:
            if seeder.peer.startswith(peer):
                self._pass(seeder, upload)
            slot(seeder, upload)

        monkeypatch.setattr(Seeder, "slot", held)
        return self

    def wait_reached(self, requests: int = 1) -> None:
        """Return when so many requests are held; a connection has one at most."""
        wait_until(lambda: self.waiting >= requests, f"{requests} requests wait at the gate")

    def allow(self, runs: float) -> None:
        """Let so many more requests pass."""
        with self._lock:
            self._runs += runs

    def open(self) -> None:
        self.allow(math.inf)

    def _pass(self, seeder: Seeder, upload: UploadConnection) -> None:
        with self._lock:
            if self._take(upload):
                return
            self.waiting += 1
        try:
            while True:
                seeder.pause(0.005)  # raises when it closes
                with self._lock:
                    if self._take(upload):
                        return
        finally:
            with self._lock:
                self.waiting -= 1

    def _take(self, upload: UploadConnection) -> bool:
        if not self._holds(upload):
            return True
        if self._runs < 1:
            return False
        self._runs -= 1
        return True


def quota(bytes_max: int) -> Callable[[UploadConnection], bool]:
    """For a :class:`Gate`: whether a peer was sent so many bytes, over all its connections."""
    seen: set[UploadConnection] = set()

    def is_used_up(upload: UploadConnection) -> bool:
        seen.add(upload)
        return sum(one.bytes_sent for one in seen if one.peer == upload.peer) >= bytes_max

    return is_used_up


def send_only_for_readers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Seeders send only until the pieces that readers wait for have left. There is one connection,
    so the order of its requests alone decides what else is sent."""
    wanted, sent = set[int](), set[int]()
    prefer, note = Download.prefer, Announcements.sent

    def preferred(download: Download, first: int, count: int) -> None:
        prefer(download, first, count)
        wanted.add(first)

    def noted(announcements: Announcements, content: bytes, run: Run, **side) -> None:
        sent.update(range(run.first, run.end))
        note(announcements, content, run, **side)

    tune(monkeypatch, connections_per_peer=1)
    monkeypatch.setattr(Download, "prefer", preferred)
    monkeypatch.setattr(Announcements, "sent", noted)
    Gate(holds=lambda upload: wanted <= sent).hold_all(monkeypatch)


@contextmanager
def no_stall_before(condition: Callable[[Download], object]) -> Iterator[None]:
    """The stall time-out of a download runs only while ``condition`` holds, so a short one does not
    race with what has to happen first."""
    works, until_s = Download._works, time.monotonic() + LIMIT_S

    def held(download: Download) -> bool:
        return works(download) or (time.monotonic() < until_s and not condition(download))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Download, "_works", held)
        yield


@contextmanager
def no_source(match: str) -> Iterator[pytest.ExceptionInfo[NoSource]]:
    """Expects :class:`NoSource` with this text, from a download that has time to find the cause."""
    with (
        no_stall_before(lambda download: re.search(match, download._shortage().explained(0.0))),
        pytest.raises(NoSource, match=match) as caught,
    ):
        yield caught


def hurry_only(monkeypatch: pytest.MonkeyPatch, is_hurried: Callable[[Address], bool]) -> None:
    """A short progress time-out is for connections to these addresses; others get a long one."""
    connect = peer_connection.PeerConnection.connect

    def connected(address: Address, **options: Any) -> peer_connection.PeerConnection:
        if not is_hurried(address):
            options["progress_timeout_s"] = LIMIT_S
        return connect(address, **options)

    monkeypatch.setattr(peer_connection.PeerConnection, "connect", connected)


@contextmanager
def small_pieces() -> Iterator[None]:
    """A run is a few pieces of :data:`PIECE` bytes, lost peers are dialled again at once, and
    a hello may take long."""
    with pytest.MonkeyPatch.context() as patch:
        for module in (invited, peer_connection):
            patch.setattr(module, "HELLO_TIMEOUT_S", LIMIT_S)
        tune(
            patch,
            hello_timeout_s=LIMIT_S,
            run_bytes_target=4 * PIECE,
            lengthens_runs=False,
            retry_min_s=0.01,
            retry_max_s=0.05,
        )
        yield


def count_reads(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The names of the files that will be read, a name for each piece; small contents count too."""
    seen: list[str] = []
    real = scan_module.read_exactly

    def counted(fd: int, view: memoryview, offset: int, source: scan_module.SourceFile) -> None:
        seen.append(Path(source.path).name)
        real(fd, view, offset, source)

    monkeypatch.setattr(scan_module, "read_exactly", counted)
    monkeypatch.setattr(scan_module, "CONTENT_BYTES_MIN", 1)
    return seen


class World:
    """Trackers and everything that was started; :meth:`close` ends it all."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.trackers = FakeClient()
        self.seeders: dict[str, Seeder] = {}
        self.partials_left = 0
        """How many a test means to leave for a later fetch."""
        self._ends = ExitStack()
        self._random = random.Random("world")

    def random_file(self, pieces: float, name: str = "source") -> Path:
        path = self.directory / name
        path.write_bytes(self._random.randbytes(int(pieces * PIECE)))
        return path

    def seed(
        self,
        path: Path,
        peer: str = "seeder",
        *,
        limits: PeerLimits = QUICK,
        wrap: Callable[[SharedFiles], Content] = lambda content: content,
        complete: bool = True,
        piece_bytes: int | None = PIECE,
    ) -> bytes:
        """Serve ``path`` as ``peer``; the content id."""
        files = OpenFiles(8)
        self._ends.callback(files.close)
        content = wrap(SharedFiles(scan(path, piece_bytes=piece_bytes), files))
        address = Address("127.0.0.1", free_port())  # stays dead once the seeder has closed
        seeder = Seeder(peer, {content.id: content}, address, limits=limits)
        self._ends.callback(seeder.close)
        self.seeders[peer] = seeder
        self.announce(peer, seeder.address, content.id, complete=complete)
        return content.id

    def announce(
        self, peer: str, address: Address, content: bytes, *, complete: bool = True
    ) -> None:
        SwarmClient(self.trackers).join(peer, str(address), content, complete=complete)

    def listen(self, peer: str, content: bytes, serve: Callable[[socket.socket], None]) -> None:
        """A peer made by the test: ``serve`` runs in a thread for each connection."""
        listener = socket.create_server(("127.0.0.1", 0))
        threads: list[threading.Thread] = []
        accepted: list[socket.socket] = []

        def accept() -> None:
            while True:
                try:
                    connection, _ = listener.accept()
                except OSError:
                    return
                accepted.append(connection)
                thread = threading.Thread(target=guarded, args=(connection,))
                threads.append(thread)
                thread.start()

        def guarded(connection: socket.socket) -> None:
            with connection:
                try:
                    serve(connection)
                except OSError:
                    return  # the other side has gone, or the test is over

        acceptor = threading.Thread(target=accept)
        acceptor.start()

        def end() -> None:
            channel.close(listener)
            acceptor.join()
            for connection in accepted:
                try:
                    connection.shutdown(socket.SHUT_RDWR)
                except OSError:
                    continue  # closed already
            for thread in threads:
                thread.join()

        self._ends.callback(end)
        self.announce(peer, Address("127.0.0.1", listener.getsockname()[1]), content)

    def download(
        self,
        content: bytes,
        name: str = "copy",
        *,
        own_peer: str = "fetcher",
        address: str = "",
        manifest_bytes: int | None = None,
        limits: PeerLimits = QUICK,
        **options: Any,
    ) -> Download:
        """``address``: where ``service`` serves, if other peers are to learn it."""
        return Download(
            content,
            self.directory / name,
            TrackerView(PeerFinder(self.trackers, content), manifest_bytes),
            PeerRecord(own_peer, address, False),
            limits=limits,
            random_source=random.Random(1),
            **options,
        )

    def fetch(self, content: bytes, name: str = "copy", **options: Any) -> Fetched:
        return self.download(content, name, **options).run()

    def close(self) -> None:
        self._ends.close()


@contextmanager
def world_in(directory: Path) -> Iterator[World]:
    """A world whose end is checked: no thread is left, and no partial that was not meant to be."""
    world = World(directory)
    before = set(threading.enumerate())
    with small_pieces():
        try:
            yield world
        finally:
            world.close()
    wait_until(lambda: set(threading.enumerate()) <= before, "all threads have ended")
    assert len(list(directory.rglob(".*.part"))) == world.partials_left
