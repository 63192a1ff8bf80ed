"""Decides what an agent keeps, fetches next and reports. Pure.

Rules
-----
* What is placed here is never evicted. An old version of a name counts as placed until the new one
  is here, so there is always one that can be used.
* Nothing is removed because it is no longer placed: it goes when its room is needed. So a tag can
  be moved back without a fetch.
* A content that could not be fetched is tried again, after a growing pause.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol

from peer.progress import Progress
from tracker_raft.backoff import backoff_s
from tracker_raft.protocol.agents import MESSAGE_BYTES_MAX, REPORTS_MAX, AgentReport, FetchState

RETRY_MIN_S: Final = 5.0
RETRY_MAX_S: Final = 300.0
AT_ONCE_MAX: Final = 4
"""Placed contents that are fetched at a time. What programs of this host ask for does not wait."""
SLOW_AFTER_S: Final = 30.0
SLOW_BYTES_S: Final = 1_000_000
"""A fetch that is slower after this time leaves the link to others."""
SLOW_MAX: Final = 28
"""Slow ones beside the others. Programs of this host need some places too."""


class StoredName(Protocol):
    """A content in the store. :class:`peer.content_store.StoredContent` implements it."""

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


@dataclass(slots=True)
class _Failure:
    message: str
    retries: int
    retry_at_s: float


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
        reasons = {one: failure.message for one, failure in self._failed.items()}
        failed = [
            AgentReport(content, FetchState.FAILED, message=_cut(reason))
            for content, reason in {**refused, **reasons}.items()
            if content not in running
        ]
        return [*fetching, *failed][:REPORTS_MAX]


def is_slow(moment: Progress, age_s: float) -> bool:
    """Whether a fetch that began ``age_s`` ago has a slow source, and keeps nobody busy."""
    return age_s > SLOW_AFTER_S and moment.rate_bytes_s < SLOW_BYTES_S


def report_of(content: bytes, moment: Progress) -> AgentReport:
    percent = 100 * moment.bytes_done // moment.bytes_total if moment.bytes_total else 0
    rate = round(moment.rate_bytes_s)
    return AgentReport(content, FetchState.FETCHING, min(percent, 100), rate)


def _cut(message: str) -> str:
    """Its first sentences, as far as there is room; of a longer one the beginning."""
    if len(message.encode()) <= MESSAGE_BYTES_MAX:
        return message
    beginning = message.encode()[: MESSAGE_BYTES_MAX - 4].decode(errors="ignore")
    sentences, end, _ = beginning.rpartition(". ")
    return f"{sentences}." if end else f"{beginning} ..."
