"""Decides what an agent keeps, fetches next and reports. Pure.

Rules
-----
* What is placed here is never evicted. An old version of a name counts as placed until the new one
  is here, so there is always one that can be used.
* Nothing is removed because it is no longer placed: it goes when its room is needed. So a tag can
  be moved back without a fetch.
* A content that could not be fetched is tried again, after a growing pause, and at once when
  the cause may have gone.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Container, Iterable, Mapping, Set
from dataclasses import dataclass, field
from typing import Final, Protocol

from peer.progress import Progress
from tracker_raft.backoff import backoff_s
from tracker_raft.protocol.agents import (
    LABELS_MAX,
    MESSAGE_BYTES_MAX,
    REPORTS_MAX,
    ZONE_LABEL,
    AgentReport,
    FetchState,
)
from tracker_raft.protocol.copies import CONTENTS_MAX, ready_mark
from tracker_raft.protocol.records import FileRecord

RETRY_MIN_S: Final = 5.0
RETRY_MAX_S: Final = 60.0
AT_ONCE_MAX: Final = 4
"""Placed contents that are fetched at a time. What programs of this host ask for does not wait."""
SLOW_AFTER_S: Final = 30.0
SLOW_BYTES_S: Final = 1_000_000
"""A fetch that is slower after this time leaves the link to others."""
SLOW_MAX: Final = 28
"""Slow ones beside the others. Programs of this host need some places too."""


class StoredName(Protocol):
    """A content in the store. :class:`peer.store.StoredContent` implements it."""

    @property
    def content(self) -> bytes: ...
    @property
    def names(self) -> Collection[str]: ...
    @property
    def placed(self) -> bool: ...


def to_keep(assigned: Mapping[str, bytes], stored: Iterable[StoredName]) -> set[bytes]:
    """The contents that count as placed here. ``assigned``: by name, as they were placed."""
    stored = list(stored)
    here = {one.content for one in stored}
    missing = {name for name, content in assigned.items() if content not in here}
    old = {one.content for one in stored if one.placed and missing.intersection(one.names)}
    return old.union(assigned.values())


def to_report(
    counted: Set[bytes], held: Set[bytes], first: Container[bytes]
) -> tuple[list[bytes], list[bytes]]:
    """What the next report adds to the ``counted`` copies, and what it takes from them. ``first``:
    contents that somebody waits for."""
    added = sorted(held - counted, key=lambda one: (one not in first, one))
    return added[:CONTENTS_MAX], sorted(counted - held)[:CONTENTS_MAX]


def ready_marks(accepted: Mapping[str, FileRecord], held: Container[bytes]) -> set[bytes]:
    """Of the placed references that a job gets now. ``accepted``: those with a trusted signer."""
    return {ready_mark(name, one) for name, one in accepted.items() if one.content in held}


@dataclass(slots=True)
class _Failure:
    message: str
    retries: int
    retry_at_s: float

    @property
    def reason(self) -> str:
        """Another text after each attempt, so that those who wait see that one was made."""
        count = f" (attempt {self.retries + 1})" if self.retries else ""
        return cut_message(self.message, MESSAGE_BYTES_MAX - len(count)) + count


@dataclass(slots=True)
class Attempts:
    """What could not be fetched, and when to try it again. Times are monotonic."""

    _failed: dict[bytes, _Failure] = field(default_factory=dict)

    def failed(self, content: bytes, message: str, now_s: float) -> float:
        """Returns the pause until the next attempt."""
        before = self._failed.get(content)
        retries = 0 if before is None else before.retries + 1
        pause_s = backoff_s(retries, RETRY_MIN_S, RETRY_MAX_S)
        self._failed[content] = _Failure(message, retries, now_s + pause_s)
        return pause_s

    def retry_now(self) -> None:
        """Something has changed: there is more room, or there are other assignments."""
        for failure in self._failed.values():
            failure.retry_at_s = 0.0

    def __bool__(self) -> bool:
        return bool(self._failed)

    def forget(self, keep: Collection[bytes]) -> None:
        """Forget all contents except these."""
        self._failed = {one: failure for one, failure in self._failed.items() if one in keep}

    def next(
        self, wanted: Iterable[bytes], running: Collection[bytes], now_s: float, slow: int = 0
    ) -> list[bytes]:
        """What to begin now. New contents come before those that failed. ``slow``: how many of the
        ``running`` ones are."""
        due = [
            one
            for one in dict.fromkeys(wanted)
            if one not in running
            and (one not in self._failed or now_s >= self._failed[one].retry_at_s)
        ]
        due.sort(key=self._failed.__contains__)
        return due[: max(AT_ONCE_MAX + min(slow, SLOW_MAX) - len(running), 0)]

    def reports(
        self, running: Mapping[bytes, Progress], refused: Mapping[bytes, str]
    ) -> list[AgentReport]:
        """For the trackers: what is being fetched, and what failed or is ``refused``, with the
        reason."""
        fetching = [report_of(content, moment) for content, moment in running.items()]
        reasons = {one: failure.reason for one, failure in self._failed.items()}
        failed = [
            AgentReport(content, FetchState.FAILED, message=cut_message(reason))
            for content, reason in {**refused, **reasons}.items()
            if content not in running
        ]
        return [*fetching, *failed][:REPORTS_MAX]


def with_zone(labels: Mapping[str, str], zone: str) -> dict[str, str]:
    """The zone of the peer is also the label by which copies spread, unless that one is given."""
    value = re.sub(r"[^A-Za-z0-9._:/+-]", "-", zone).lstrip("._:/+-")
    is_possible = value and len(labels) < LABELS_MAX
    return {ZONE_LABEL: value, **labels} if is_possible else dict(labels)


def has_grown(before_bytes: int, room_bytes: int) -> bool:
    """Whether there is more room, beyond what other programs write and remove all the time."""
    return room_bytes > before_bytes + before_bytes // 16


def is_slow(moment: Progress, age_s: float) -> bool:
    """Whether a fetch that began ``age_s`` ago has a slow source, and keeps nobody busy."""
    return age_s > SLOW_AFTER_S and moment.rate_bytes_s < SLOW_BYTES_S


def report_of(content: bytes, moment: Progress) -> AgentReport:
    percent = 100 * moment.bytes_done // moment.bytes_total if moment.bytes_total else 0
    rate = round(moment.rate_bytes_s)
    return AgentReport(content, FetchState.FETCHING, min(percent, 100), rate)


def cut_message(message: str, bytes_max: int = MESSAGE_BYTES_MAX) -> str:
    """Its first sentences, as far as there is room; of a longer one the beginning."""
    if len(message.encode()) <= bytes_max:
        return message
    beginning = message.encode()[: bytes_max - 4].decode(errors="ignore")
    sentences, end, _ = beginning.rpartition(". ")
    return f"{sentences}." if end else f"{beginning} ..."
