"""The reports that trackers send each other once a second, so that each can show the whole cluster.
Pure.

A report travels with the ping of a link. The ping
also measures the round trip: it has the sender's time, and the other side's next ping returns it
with the time for which it was held.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, fields
from operator import attrgetter
from typing import Final

from msgspec import Struct

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import brief, check_bool, check_int
from tracker_raft.protocol.wire import Message
from tracker_raft.support.checks import INTEGER_MAX, check_text

TEXT_BYTES_MAX: Final = 300
HTTP_ADDRESS: Final = re.compile(r"((\[[\w:.%-]+\]|[\w.-]+):\d{1,5})?", re.ASCII)
"""The pattern of the HTTP address that a tracker reports. It allows no characters that mean
something in a header, because the page's Content-Security-Policy names these addresses."""
MICROSECONDS: Final = 1_000_000


@dataclass(frozen=True, slots=True)
class MemberReport:
    """The state that one tracker reports of itself to the others. Raises :class:`BadRequest` for
    impossible values."""

    role: str = ""
    """The tracker's Raft role: ``leader``, ``follower`` or ``candidate``."""
    software: str = ""
    http: str = ""
    """The address of the tracker's HTTP port, or empty if it has none."""
    term: int = 0
    commit: int = 0
    applied: int = 0
    log_bytes: int = 0
    free_bytes: int = 0
    """The free space on the disk of the tracker's data directory."""
    late_ms: int = 0
    """The delay of the tracker's event loop, or of the messages that it expects."""
    sync_ms: int = 0
    """The time that a sync of the tracker's disk may take now."""
    uptime_ms: int = 0
    clients: int = 0
    disk_full: bool = False
    disk_hangs_ms: int = 0

    def __post_init__(self) -> None:
        for (name, kind), value in zip(_KINDS.items(), _values_of(self), strict=True):
            if kind == "str":
                check_text(name, value, TEXT_BYTES_MAX)
            elif kind == "bool":
                check_bool(name, value)
            else:
                check_int(name, value, 0, INTEGER_MAX)

    @classmethod
    def from_wire(cls, message: object) -> MemberReport:
        """Decode a tracker's report. Unknown fields are ignored, and missing ones get their
        defaults. Raises :class:`BadRequest`."""
        if not isinstance(message, Mapping):
            raise BadRequest(f"a report is {type(message).__name__}, expected a map")
        report = cls(**{name: message[name] for name in _KINDS if name in message})
        if not HTTP_ADDRESS.fullmatch(report.http):
            raise BadRequest(f"http is {brief(report.http)}, expected host:port")
        return report


_KINDS: Final = {field.name: field.type for field in fields(MemberReport)}
_values_of: Final = attrgetter(*_KINDS)


class _LastPing(Struct):
    """The last ping of one tracker."""

    report: MemberReport | None = None
    lag: int | None = None
    at_s: float = 0.0
    sent_us: int = 0
    """The time at which the ping was sent, by the sender's clock."""
    round_trip_s: float | None = None
    links: tuple[str, ...] | None = None


def _links_in(ping: Message) -> tuple[str, ...] | None:
    links = ping.get("links")
    if links is None:
        return None
    if not isinstance(links, tuple | list) or not all(isinstance(one, str) for one in links):
        raise BadRequest(f"links is {brief(links)}, expected a list of node ids")
    return tuple(links)


class MemberReports:
    """The newest report of each linked tracker. ``own`` makes that of this one."""

    def __init__(
        self,
        own: Callable[[], MemberReport],
        clock: Callable[[], float],
        commit: Callable[[], int] = int,
    ) -> None:
        """``commit`` returns this tracker's commit index."""
        self._commit = commit
        self._own = own
        self._clock = clock
        self._pings: dict[str, _LastPing] = {}
        self._packed: tuple[int, Message] = -1, {}

    def ping(self, node: str) -> Message:
        """Return the fields to add to a ping to ``node``: this tracker's report, and the times that
        measure the round trip."""
        now_us = round(self._clock() * MICROSECONDS)
        second, report = self._packed
        if second != now_us // MICROSECONDS:
            report = dict(zip(_KINDS, _values_of(self._own()), strict=True))
            self._packed = now_us // MICROSECONDS, report
        said: Message = {"report": report, "sent_us": now_us}
        if (last := self._pings.get(node)) is not None and last.sent_us:
            held_us = now_us - round(last.at_s * MICROSECONDS)
            said["echo"] = (last.sent_us, max(held_us, 0))
        return said

    def received(self, node: str, message: Message) -> None:
        """Record the report and the round trip in a ping from ``node``. Raises :class:`BadRequest`
        for a malformed one."""
        if "report" not in message:
            return
        now_s = self._clock()
        report = MemberReport.from_wire(message["report"])
        links = _links_in(message)
        last = self._pings.setdefault(node, _LastPing())
        last.links = links
        last.report, last.at_s = report, now_s
        last.lag = max(0, self._commit() - report.applied)
        last.sent_us = check_int("sent_us", message.get("sent_us", 0), 0, INTEGER_MAX)
        match message.get("echo"):
            case (int(sent_us), int(held_us)):
                took_s = now_s - (sent_us + held_us) / MICROSECONDS
                last.round_trip_s = took_s if took_s >= 0 else None

    def of(self, node: str) -> MemberReport | None:
        last = self._pings.get(node)
        return None if last is None else last.report

    def links(self, node: str) -> tuple[str, ...] | None:
        """The trackers that ``node`` is linked with; None before its first ping."""
        last = self._pings.get(node)
        return None if last is None else last.links

    def lag(self, node: str) -> int | None:
        """Entries that were committed and not applied by ``node`` when it reported; None: it never
        did. What was committed since then would make a healthy tracker look slow."""
        last = self._pings.get(node)
        return None if last is None else last.lag

    def silent_s(self, node: str) -> float | None:
        """Return the time since the last report of ``node``, or None if it never sent one."""
        last = self._pings.get(node)
        return None if last is None else self._clock() - last.at_s

    def round_trip_s(self, node: str) -> float | None:
        last = self._pings.get(node)
        return None if last is None else last.round_trip_s

    def keep(self, nodes: set[str]) -> None:
        """Forget the reports of all trackers but ``nodes``, because the others were removed."""
        for node in self._pings.keys() - nodes:
            del self._pings[node]
