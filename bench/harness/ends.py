"""The child processes of ``download``: ``python -m bench.harness.ends ROLE ...``; one JSON line
each.

* ``serve PATH``: what ``sendfile`` can do. Says ``{"port": n}``, then sends ranges: a connection
  asks for each with two u64, offset and length.
* ``copy PORT SIZE OUT``: one connection, received and written. The limit of a plain copy.
* ``verified PORT SIZE OUT``: two connections, a thread each, every piece hashed and written in
  place: the shape of a verified download with nothing else around it.
* ``share PATH NAME TRACKERS [IDENTITY PIECES]``: our seeder. Says ``{"peer": id}``.
* ``fetch NAME OUT TRACKERS [IDENTITY PIECES]``: our downloader. Says ``{"port": 0}`` when it is
  ready, and begins at the next line it is sent; says ``{"begun", "ended", "taken"}``, the times on
  the monotonic clock, and serves what it has on and on.
* ``agent STORE TRACKERS``: our agent of a host. Says ``{"peer": id}``, and at each line it is sent
  ``{"sent": bytes}``: all that it has sent to other peers.

A sending end, and ours that fetches, serve until their standard input ends.

``copy`` and ``verified`` say ``{"seconds", "cpu_s"}``: from before the first connection until the
file stands under its final name. Starting Python is not counted, for anyone.
"""

from __future__ import annotations

import hashlib
import os
import resource
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from bench.harness.lines import HOST, PIECE_BYTES, say
from bench.harness.measure import set_congestion

if TYPE_CHECKING:
    from peer import Peer

RANGE = struct.Struct(">QQ")


def cpu_s() -> float:
    used = resource.getrusage(resource.RUSAGE_SELF)
    return used.ru_utime + used.ru_stime


def timed(work: Callable[[], object]) -> None:
    """Run ``work`` and say how long it took and what it cost this process."""
    cpu, begun = cpu_s(), time.monotonic()
    work()
    say(seconds=time.monotonic() - begun, cpu_s=cpu_s() - cpu)


@contextmanager
def reserved_port() -> Iterator[int]:
    """A port for a server that sets ``SO_REUSEADDR``. The kernel gives it to nobody else."""
    with socket.socket() as held:
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind((HOST, 0))
        yield held.getsockname()[1]


# -- the limits -----------------------------------------------------------------------------------


def serve(path: str) -> None:
    with socket.create_server((HOST, 0)) as listener:
        say(port=listener.getsockname()[1])
        threading.Thread(target=_accept, args=(listener, path), daemon=True).start()
        sys.stdin.read()


def _accept(listener: socket.socket, path: str) -> None:
    while True:
        connection, _ = listener.accept()
        threading.Thread(target=_send_ranges, args=(connection, path), daemon=True).start()


def _send_ranges(connection: socket.socket, path: str) -> None:
    with connection, Path(path).open("rb") as file:
        set_congestion(connection)
        while len(asked := connection.recv(RANGE.size, socket.MSG_WAITALL)) == RANGE.size:
            offset, length = RANGE.unpack(asked)
            while length:
                sent = os.sendfile(connection.fileno(), file.fileno(), offset, length)
                offset, length = offset + sent, length - sent


def _receive(
    port: int, offset: int, length: int, chunk_bytes: int, use: Callable[[memoryview, int], object]
) -> None:
    """Ask for one range and hand it to ``use(chunk, offset)`` in whole chunks, the last shorter."""
    buffer = memoryview(bytearray(chunk_bytes))
    with socket.create_connection((HOST, port)) as connection:
        set_congestion(connection)
        connection.sendall(RANGE.pack(offset, length))
        end = offset + length
        while offset < end:
            size = min(chunk_bytes, end - offset)
            if connection.recv_into(buffer[:size], size, socket.MSG_WAITALL) != size:
                raise ConnectionError("the sender broke off")
            use(buffer[:size], offset)
            offset += size


def copy(port: int, size: int, out: Path) -> None:
    part = out.with_suffix(".part")
    with part.open("wb", buffering=0) as file:
        _receive(port, 0, size, PIECE_BYTES, lambda chunk, offset: file.write(chunk))
    part.replace(out)


def at_once(work: Callable[[int, int], object], ranges: Iterable[tuple[int, int]]) -> None:
    """Each range in a thread of its own; returns when all have ended."""
    threads = [threading.Thread(target=work, args=one) for one in ranges]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def verified(port: int, size: int, out: Path) -> None:
    part = out.with_suffix(".part")
    digests: dict[int, bytes] = {}
    failures: list[BaseException] = []
    half = size // PIECE_BYTES // 2 * PIECE_BYTES
    with part.open("wb", buffering=0) as file:
        os.posix_fallocate(file.fileno(), 0, max(size, 1))

        def use(chunk: memoryview, offset: int) -> None:
            digests[offset] = hashlib.sha256(chunk).digest()
            os.pwrite(file.fileno(), chunk, offset)

        def fetch_range(offset: int, length: int) -> None:
            try:
                _receive(port, offset, length, PIECE_BYTES, use)
            except OSError as error:
                failures.append(error)

        ranges = [(0, half), (half, size - half)]
        at_once(fetch_range, (one for one in ranges if one[1]))
    if failures:
        raise failures[0]
    part.replace(out)


# -- ours -----------------------------------------------------------------------------------------


def _peer(trackers: str, identity: str = "", pieces: str | None = None) -> Peer:
    """``identity``: a directory; the trackers of a benchmark have none, so peers alone use it.
    ``pieces``: ``tls`` or ``clear``."""
    from peer import Peer
    from tracker_raft.client.tracker_client import TrackerClient
    from tracker_raft.identity.credentials import Credentials

    client = TrackerClient(trackers.split(","), identity="none")
    if identity:
        client.identity = Credentials(Path(identity))
    return Peer(client=client, pieces=pieces)


def share(path: str, name: str, trackers: str, *identity: str) -> None:
    with _peer(trackers, *identity) as sharing:
        sharing.share(path, name)
        say(peer=sharing.id)
        sys.stdin.read()


def fetch(name: str, out: Path, trackers: str, *identity: str) -> None:
    with _peer(trackers, *identity) as fetching:
        say(port=0)
        sys.stdin.readline()
        begun = time.monotonic()
        fetched = fetching.fetch(name, out, seed=True)
        say(begun=begun, ended=time.monotonic(), taken=dict(fetched.bytes_by_peer))
        sys.stdin.read()


def agent(store: str, trackers: str) -> None:
    from peer import Peer
    from peer.fleet.agent.ownership import listening, owned
    from peer.fleet.cli.agent import WATCH_S
    from peer.fleet.store.store import ContentStore
    from peer.gateways.host import HostAgent

    contents = ContentStore(Path(store))
    with (
        owned(contents.directory) as peer_id,
        listening(f"{store}.socket") as (_, listener),
        Peer(
            trackers.split(","), identity="none", peer_id=peer_id, agent=False, watch_s=WATCH_S
        ) as peer,
        HostAgent(contents, peer, peer.client, listener),
    ):
        say(peer=peer.id)
        for _ in sys.stdin:
            say(sent=peer.bytes_served)


def main(role: str, *rest: str) -> None:
    match role, *rest:
        case "serve", path:
            serve(path)
        case ("copy" | "verified") as limit, port, size, out:
            receive = {"copy": copy, "verified": verified}[limit]
            timed(lambda: receive(int(port), int(size), Path(out)))
        case "share", path, name, trackers, *identity:
            share(path, name, trackers, *identity)
        case "fetch", name, out, trackers, *identity:
            fetch(name, Path(out), trackers, *identity)
        case "agent", store, trackers:
            agent(store, trackers)
        case _:
            raise SystemExit(__doc__)


if __name__ == "__main__":
    main(*sys.argv[1:])
