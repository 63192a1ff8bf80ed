"""The trackers as a peer sees them, in memory: a small real registry and swarm table."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

from tracker_raft.client.core_client import CoreClient
from tracker_raft.client.transport.call import Reply
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import Conflict, NotFound, NoTracker, UnknownOperation
from tracker_raft.identity.known_founding import KnownFounding
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.fields import ContentId, split_version
from tracker_raft.protocol.name_patterns import NamePattern
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.records import FileRecord, PeerRecord
from tracker_raft.protocol.swarm import Join, JoinMany, Leave, Renew

HERE = Address("127.0.0.1", 1)


@dataclass(frozen=True)
class Published:
    file: FileRecord
    created: bool


@dataclass(frozen=True)
class Swarm:
    peers: tuple[PeerRecord, ...]
    total: int
    only_peer: str = ""


class FakeClient(CoreClient):
    """Any thread. ``away`` makes every call fail as if no tracker answered."""

    identity = None
    configured = endpoints = (HERE,)

    def __init__(self) -> None:
        self.config, self._clock = ClientConfig(), time.monotonic
        self._requester = SimpleNamespace(rotation=SimpleNamespace(addresses=(), is_open=False))
        self._requester.founding = KnownFounding(None)
        self._requester.sibling = self._requester.ask = self.watch
        self._lock = threading.Lock()
        self.records: dict[str, list[FileRecord]] = {}
        self.swarms: dict[bytes, dict[str, PeerRecord]] = {}
        self.leases: set[str] = set()
        self.away = False
        self.renewals = 0
        self.levels: list[Level] = []
        """Of each read, in order."""
        self.grant_s = 60.0
        self.on_peers: Callable[[], object] = lambda: None

    def _here(self) -> None:
        if self.away:
            raise NoTracker("no tracker answered")

    def call(self, operation: Operation, *, deadline_s: Any = None, **_: Any) -> Reply:
        """Run the operations that a peer sends by itself. A test may replace their methods."""
        match op := operation:
            case Join():
                body = {"lease_ms": self._joined_ms(op, op.content)}
            case JoinMany():
                if op.continues and op.peer not in self.leases:
                    raise NotFound("no lease")
                granted = [self._joined_ms(op, content) for content in op.contents]
                body = {"lease_ms": granted[-1], "joined": len(granted)}
            case Leave():
                body = {"left": self.leave(op.peer, op.content, deadline_s=deadline_s)}
            case Renew():
                body = {"lease_ms": round(1000 * self.renew(op.peer))}
            case Operation(op="releases"):
                body = {"references": [], "more": False}
            case _:
                self._here()
                raise NotFound(f"nothing is known for {op.op}")
        return Reply(body, 1, 0, HERE, 1)

    def _joined_ms(self, op: Join | JoinMany, content: bytes) -> int:
        terms = {"complete": op.complete, "zone": op.zone, "lease_s": op.lease_ms / 1000}
        return round(1000 * self.join(op.peer, op.address, content, **terms))

    def watch(self, *_: Any, **__: Any) -> Any:
        raise UnknownOperation("only a real tracker holds a request open")

    def publish(
        self,
        name: str,
        *,
        content: bytes,
        size: int,
        manifest_bytes: int,
        piece_bytes: int,
        replace: bool = False,
        **_: Any,
    ) -> Published:
        self._here()
        with self._lock:
            versions = self.records.setdefault(name, [])
            if versions and versions[-1].content == content:
                return Published(versions[-1], False)
            if versions and not replace:
                raise Conflict(f"name {name!r} is bound to other content")
            record = FileRecord(
                name, len(versions) + 1, ContentId(content), size, manifest_bytes, piece_bytes
            )
            versions.append(record)
            return Published(record, True)

    def publish_many(self, files: Sequence[NewFile], **_: Any) -> tuple[Published, ...]:
        with self._lock:
            before = {name: list(versions) for name, versions in self.records.items()}
        try:
            return tuple(
                self.publish(
                    file.name,
                    content=file.content,
                    size=file.size,
                    manifest_bytes=file.manifest_bytes,
                    piece_bytes=file.piece_bytes,
                    replace=file.replace,
                )
                for file in files
            )
        except Conflict:
            self.records = before
            raise

    def lookup(
        self,
        name_or_content: str | bytes,
        *,
        level: Level = Level.LINEARIZABLE,
        deadline_s: float | None = None,
    ) -> FileRecord:
        self._here()
        self.levels.append(level)
        with self._lock:
            if isinstance(name_or_content, bytes):
                for versions in self.records.values():
                    for record in versions:
                        if record.content == name_or_content:
                            return record
            else:
                name, wanted = split_version(name_or_content)
                for record in reversed(self.records.get(name, [])):
                    if wanted in (None, record.version):
                        return record
        raise NotFound(f"no file {name_or_content!r}")

    def files(
        self, prefix: str = "", *, match: str | None = None, level: Level = Level.LINEARIZABLE
    ) -> Iterator[FileRecord]:
        self._here()
        self.levels.append(level)
        with self._lock:
            names = [name for name in sorted(self.records) if name.startswith(prefix)]
            found = filter(NamePattern(match or "").matches, names)
            return iter([self.records[name][-1] for name in found])

    def versions(
        self, name: str, *, level: Level = Level.LINEARIZABLE, deadline_s: float | None = None
    ) -> tuple[FileRecord, ...]:
        self._here()
        with self._lock:
            if name not in self.records:
                raise NotFound(f"no file {name!r}")
            return tuple(self.records[name])

    def remove(self, name: str, *, expected: None = None) -> tuple[FileRecord, ...]:
        self._here()
        with self._lock:
            if name not in self.records:
                raise NotFound(f"no file {name!r}")
            return tuple(self.records.pop(name))

    def origins(self, prefix: str = "", *, level: Level = Level.LINEARIZABLE) -> Iterator[Any]:
        """None: they need a state machine, as ``machine_client.MachineClient`` has one."""
        return iter(())

    def placements(self, prefix: str = "") -> Iterator[Any]:
        return iter(())

    def all_releases(self, prefix: str = "", **options: Any) -> dict[str, Any]:
        return {}  # nothing is placed

    def missing_copies(self, prefix: str = "") -> Iterator[Any]:
        return iter(())

    def unbind_origin(self, name: str) -> None:
        raise NotFound(f"{name!r} is not bound to an origin")

    def join(
        self,
        peer: str,
        address: str,
        content: bytes,
        *,
        complete: bool = False,
        zone: str = "",
        lease_s: float = 60.0,
    ) -> float:
        self._here()
        with self._lock:
            self.leases.add(peer)
            swarm = self.swarms.setdefault(content, {})
            swarm[peer] = PeerRecord(peer, address, complete, zone)
        return lease_s

    def leave(self, peer: str, content: bytes = b"", *, deadline_s: float | None = None) -> int:
        self._here()
        with self._lock:
            swarms = [self.swarms.get(content, {})] if content else list(self.swarms.values())
            return sum(swarm.pop(peer, None) is not None for swarm in swarms)

    def renew(self, peer: str, *, deadline_s: float | None = None) -> float:
        self._here()
        with self._lock:
            if peer not in self.leases:
                raise NotFound("no lease")
            self.renewals += 1
        return self.grant_s

    def forget_leases(self) -> None:
        """What a tracker does when leases expire."""
        with self._lock:
            self.leases.clear()
            self.swarms.clear()

    def peers(
        self,
        content: bytes,
        *,
        limit: int = 50,
        skip: int = 0,
        zone: str = "",
        level: Level = Level.LOCAL,
        deadline_s: float | None = None,
    ) -> Swarm:
        self._here()
        self.levels.append(level)
        self.on_peers()
        with self._lock:
            found = [record for _, record in sorted(self.swarms.get(content, {}).items())]
        first = skip % len(found) if found else 0
        return Swarm(tuple(found[first:] + found[:first])[:limit], len(found))

    def close(self) -> None:
        pass

    def __copy__(self) -> FakeClient:
        """A real client's copy connects anew."""
        twin = object.__new__(type(self))
        vars(twin).update(vars(self))
        return twin

    def __repr__(self) -> str:
        return "<FakeClient>"
