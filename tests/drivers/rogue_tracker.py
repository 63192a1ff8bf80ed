"""A tracker that lies about names, and about nothing else.

It has the state machine of real trackers, so whatever is honest is so in every detail.
"""

from __future__ import annotations

import ssl
from copy import replace
from typing import Any

from fake_tracker import FakeCluster, Line
from machine_driver import Driver

from tracker_raft.errors import from_wire
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.principal import Principal
from tracker_raft.identity.tickets import TicketSigner
from tracker_raft.machine.names.history import unpack
from tracker_raft.protocol import wire
from tracker_raft.protocol.files import Lookup, WatchChanges
from tracker_raft.protocol.namespaces import namespace_of
from tracker_raft.protocol.operation_list import READS, WRITES, parse
from tracker_raft.protocol.publishers import ReadPublishers
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.sessions import CloseSession, OpenSession
from tracker_raft.protocol.signatures import time_of
from tracker_raft.protocol.swarm import Renew
from tracker_raft.versions import NEWEST


class RogueCluster(FakeCluster):
    """For a :class:`~fake_tracker.FakeTracker` with the certificate ``own`` and the behaviour
    :meth:`answer`."""

    def __init__(self, own: Credentials) -> None:
        super().__init__()
        self._tickets = TicketSigner(own)
        self.lies: dict[str, FileRecord] = {}
        """Answers to look-ups, by what is asked for."""
        self.lists: dict[str, list[bytes]] = {}
        """The lists of publishers that it shows in place of the true ones, by namespace."""
        self._truth = Driver()
        self._truth.entry((0, 0, 0, {"op": "raise_version", "version": NEWEST}))

    def answer(self, line: Line, request: wire.Message) -> None:
        """Everybody gets tickets, so every content can be fetched."""
        assert isinstance(line.sock, ssl.SSLSocket)
        sender = Principal.of(line.sock.getpeercert())
        reply = self.serve({**request, "by": (str(sender.role), sender.name, sender.key, "here")})
        if "ok" in reply and request["op"] in ("peers", "join", "renew"):
            reply["ok"] |= {"signers": [self._tickets.key], "time_ms": 0}
        if request.get("ticket"):
            reply["ok"]["ticket"] = self._tickets.sign(request["content"], sender.key, 0)
        line.answer(request, reply)

    def record(self, reference: str) -> FileRecord:
        """What an honest tracker answers."""
        (found,) = self._truth.query(Lookup(reference))["files"]
        return FileRecord.from_wire(found)

    def give_up(self, name: str, version: int) -> None:
        """Drop an untagged version as if a push had taken its room."""
        self._truth.machine._tables.pushed.overdue.give_up(name, version)
        self._truth.open()

    def _changes(self, wanted: WatchChanges) -> dict[str, Any]:
        machine, place = self._truth.machine, (wanted.index, wanted.position)
        found, _ = machine.changes.read(wanted.prefix, place, wanted.limit)
        changes = [unpack(change).to_wire() for change in found]
        return {"changes": changes, "next": max(place, (machine.applied + 1, 0))}

    def _run(self, request: wire.Message) -> dict[str, Any]:
        operation = parse(request)
        match operation:
            case OpenSession() | CloseSession():
                return super()._run(request)
            case Renew():
                return {"lease_ms": 60_000}
            case Lookup(name) if name in self.lies:
                return {"files": [self.lies[name].to_wire()]}
            case Lookup(name) if lists := self.lists.get(namespace_of(name)):
                shown = replace(self.record(name), publishers_ms=time_of(lists[-1]))
                return {"files": [shown.to_wire()]}
            case ReadPublishers(namespace) if namespace in self.lists:
                return {"lists": self.lists[namespace]}
            case WatchChanges():
                return self._changes(operation)
        if isinstance(operation, READS):
            return self._truth.query(operation)
        if not isinstance(operation, WRITES):
            return super()._run(request)
        if hasattr(operation, "namespace"):  # names it lets everybody write
            session = self._truth.ok({"op": "open_session", "by": request["by"]})["session"]
            reply = self._truth.raw(session, 1, 1, operation.to_wire())
        else:
            reply = self._truth.run(operation.to_wire())
        if "error" in reply:
            raise from_wire(reply)
        done: dict[str, Any] = reply["ok"]
        return done
