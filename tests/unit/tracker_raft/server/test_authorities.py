"""A tracker that is asked to replace the authorities."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.issuer import found_identity
from tracker_raft.identity.rollover import load_next
from tracker_raft.machine.access.rollover import Rollover
from tracker_raft.protocol.entries import as_map, unpack_operation
from tracker_raft.protocol.rollover import BeginRollover, RotateMode
from tracker_raft.server.authorities import Authorities

WAIT_S = 60.0


class Trackers:
    """Stands for the replica and the links of a tracker that is late: it learns with the next
    linearizable read that n3 was removed."""

    def __init__(self) -> None:
        self.machine = SimpleNamespace(rollover=SimpleNamespace(last=None))
        self.begun: list[BeginRollover] = []
        self._are("n1", "n2", "n3")

    def _are(self, *nodes: str) -> None:
        members = [SimpleNamespace(node=node) for node in nodes]
        configuration = SimpleNamespace(members=members)
        self.allowed = SimpleNamespace(in_force=SimpleNamespace(configuration=configuration))

    def read(self, level: object, seen: int, deadline_s: float, done: Any) -> None:
        self._are("n1", "n2")
        done(None)

    def submit(self, packed: bytes, deadline_s: float, done: Any, **options: object) -> None:
        *_, body = unpack_operation(packed)
        wanted = BeginRollover.from_wire(as_map(body))
        self.begun.append(wanted)
        self.machine.rollover.last = Rollover(
            wanted.trackers, wanted.clients, wanted.urgent, "", ""
        )
        done({"ok": {}}, (0, 0))


async def rotated(directory: Path, *modes: RotateMode) -> tuple[Authorities, Trackers]:
    """After these requests at the same time."""
    found_identity(directory, "n1")
    trackers: Any = Trackers()
    authorities = Authorities(Credentials(directory), trackers, trackers)
    replies: asyncio.Queue[Any] = asyncio.Queue()
    for mode in modes:
        authorities.rotate(mode, 1.0, lambda reply, at: replies.put_nowait(reply))
    async with asyncio.timeout(WAIT_S):
        assert [await replies.get() for _ in modes] == [{"ok": {}}] * len(modes)
    return authorities, trackers


def test_a_removed_tracker_gets_no_new_keys(tmp_path: Path) -> None:
    """Broken: 'remove-node' and 'rotate-ca --now' leave the power of the removed tracker as it was,
    if the second one asks a tracker that has not learned of the first."""
    _, trackers = asyncio.run(rotated(tmp_path / "identity", RotateMode.NOW))
    assert [one.nodes for one in trackers.begun] == [("n1", "n2")]


def test_a_repeated_request_does_not_lose_the_keys(tmp_path: Path) -> None:
    """Broken: the log names new authorities whose private keys another request has overwritten."""
    directory = tmp_path / "identity"
    modes = RotateMode.BEGIN, RotateMode.BEGIN, RotateMode.NOW, RotateMode.NOW, RotateMode.BEGIN
    authorities, trackers = asyncio.run(rotated(directory, *modes))
    assert [one.urgent for one in trackers.begun] == [False, True, True]
    stored = Authorities(authorities._credentials, trackers, trackers)._next  # type: ignore[arg-type]
    assert stored is not None and stored.ids == trackers.machine.rollover.last.authorities


def test_keys_that_arrive_late_do_not_replace_those_in_the_log(tmp_path: Path) -> None:
    """Broken: a request that is repeated at another tracker leaves no tracker with the new keys."""
    directory = tmp_path / "identity"
    found_identity(directory, "n1")
    trackers: Any = Trackers()

    async def run() -> None:
        authorities = Authorities(Credentials(directory), trackers, trackers)
        first = authorities.issuer.successor()
        trackers.machine.rollover.last = Rollover(*first.ids, False, "", "")
        trackers.on_authorities({"files": first.files()})
        reply = asyncio.get_running_loop().create_future()
        authorities.rotate(RotateMode.BEGIN, 1.0, lambda said, at: reply.set_result(said))
        await asyncio.wait_for(asyncio.gather(reply, authorities._keep_arrived()), WAIT_S)
        assert trackers.machine.rollover.last.authorities != first.ids

    asyncio.run(run())
    stored = load_next(directory)
    assert stored is not None and stored.ids == trackers.machine.rollover.last.authorities
