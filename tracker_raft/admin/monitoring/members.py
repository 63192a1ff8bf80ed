"""What trackers report to each other once a second, so that each can show the whole cluster. Pure.

A report travels with the ping of a link. Releases before 0.2.0 neither send nor read one. The ping
also measures the round trip: it has the sender's time, and the other side's next ping returns it
with the time for which it was held.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import asdict, fields
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.commands import INTEGER_MAX, check_bool, check_int, check_text
from tracker_raft.protocol.fields import brief
from tracker_raft.protocol.wire import Message
from tracker_raft.support.structs import dataclass

TEXT_BYTES_MAX: Final = 300
HTTP_ADDRESS: Final = re.compile(r"((\[[\w:.%-]+\]|[\w.-]+):\d{1,5})?", re.ASCII)
"""Without characters that mean something in a header: the page of each tracker names those that it
may ask."""
MICROSECONDS: Final = 1_000_000


@dataclass(frozen=True, slots=True)
class MemberReport:
    """One tracker in its own words. Raises :class:`BadRequest` for values that none would have."""

    role: str = ""
    """``leader``, ``follower`` or ``candidate``."""
    software: str = ""
    http: str = ""
    """The address of its HTTP port; empty: it has none."""
    term: int = 0
    commit: int = 0
    applied: int = 0
    log_bytes: int = 0
    free_bytes: int = 0
    """On the disk of its data directory."""
    late_ms: int = 0
    """How late its event loop or expected messages are."""
    sync_ms: int = 0
    """How long a sync of its disk may take now."""
    uptime_ms: int = 0
    clients: int = 0
    disk_full: bool = False

    def __post_init__(self) -> None:
        for field in fields(self):
            value = getattr(self, field.name)
            if field.type == "str":
                check_text(field.name, value, TEXT_BYTES_MAX)
            elif field.type == "bool":
                check_bool(field.name, value)
            else:
                check_int(field.name, value, 0, INTEGER_MAX)

    @classmethod
    def from_wire(cls, message: object) -> MemberReport:
        """Unknown fields are ignored, missing ones have their defaults. Raises
        :class:`BadRequest`."""
        if not isinstance(message, Mapping):
            raise BadRequest(f"a report is {type(message).__name__}, expected a map")
        report = cls(**{one.name: message[one.name] for one in fields(cls) if one.name in message})
        if not HTTP_ADDRESS.fullmatch(report.http):
            raise BadRequest(f"http is {brief(report.http)}, expected host:port")
        return report


@dataclass(slots=True)
class _LastPing:
    """The last ping of one tracker."""

    report: MemberReport | None = None
    lag: int | None = None
    at_s: float = 0.0
    sent_us: int = 0
    """Its time when it sent it."""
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

    def __init__(self, own: Callable[[], MemberReport], clock: Callable[[], float]) -> None:
        self._own = own
        self._clock = clock
        self._pings: dict[str, _LastPing] = {}
        self._packed: tuple[int, Message] = -1, {}

    def ping(self, node: str) -> Message:
        """What the ping to ``node`` has beside its type."""
        now_us = round(self._clock() * MICROSECONDS)
        second, report = self._packed
        if second != now_us // MICROSECONDS:
            report = asdict(self._own())
            self._packed = now_us // MICROSECONDS, report
        said: Message = {"report": report, "sent_us": now_us}
        if (last := self._pings.get(node)) is not None and last.sent_us:
            held_us = now_us - round(last.at_s * MICROSECONDS)
            said["echo"] = (last.sent_us, max(held_us, 0))
        return said

    def received(self, node: str, message: Message) -> None:
        """A ping of ``node``. Raises :class:`BadRequest` for a malformed one."""
        if "report" not in message:
            return
        now_s = self._clock()
        report = MemberReport.from_wire(message["report"])
        links = _links_in(message)
        last = self._pings.setdefault(node, _LastPing())
        last.links = links
        last.report, last.at_s = report, now_s
        last.lag = max(0, self._own().commit - report.applied)
        last.sent_us = check_int("sent_us", message.get("sent_us", 0), 0, INTEGER_MAX)
        match message.get("echo"):
            case (int(sent_us), int(held_us)):
                took_s = now_s - (sent_us + held_us) / MICROSECONDS
                last.round_trip_s = took_s if took_s >= 0 else None

    def of(self, node: str) -> MemberReport | None:
        last = self._pings.get(node)
        return None if last is None else last.report

    def links(self, node: str) -> tuple[str, ...] | None:
        """The trackers that ``node`` is linked with; None: it does not say, as before 0.5.0."""
        last = self._pings.get(node)
        return None if last is None else last.links

    def lag(self, node: str) -> int | None:
        """Entries that were committed and not applied by ``node`` when it reported; None: it never
        did. What was committed since then would make a healthy tracker look slow."""
        last = self._pings.get(node)
        return None if last is None else last.lag

    def silent_s(self, node: str) -> float | None:
        """For how long ``node`` has sent no report; None: it never did."""
        last = self._pings.get(node)
        return None if last is None else self._clock() - last.at_s

    def round_trip_s(self, node: str) -> float | None:
        last = self._pings.get(node)
        return None if last is None else last.round_trip_s

    def keep(self, nodes: set[str]) -> None:
        """Forget all others: they were removed."""
        for node in self._pings.keys() - nodes:
            del self._pings[node]
