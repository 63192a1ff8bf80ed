"""Records which agents may be restarting, and which contents they fail to fetch. Pure.

These tables are empty before cluster version 5.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import takewhile
from typing import Final

from sortedcontainers import SortedList

from tracker_raft.errors import LimitReached
from tracker_raft.fleet.machine.agents.table import ENDED_MAX, AgentRow, AgentTable
from tracker_raft.fleet.protocol.agents import AgentReport, FetchState
from tracker_raft.fleet.protocol.copies import ReportFailures
from tracker_raft.fleet.protocol.failure_codes import Codes
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.fields import check_peer

AWAY_MS: Final = 60_000
"""The grace period within which an agent can restart and keep the copies that it was chosen for."""
FAILURES_TOTAL_MAX: Final = 200_000
"""The most failed fetches that all agents together may list."""


class Deadlines:
    """A replicated table with one time for each of some agents."""

    def __init__(self, kind: str, digest: Digest) -> None:
        self._rows = KeyedRows[int](kind, digest)
        self._ends: SortedList[tuple[int, str]] = SortedList()

    def __len__(self) -> int:
        return len(self._ends)

    def __contains__(self, peer: str) -> bool:
        return self._rows.get(peer) is not None

    def get(self, peer: str) -> int:
        return self._rows.get(peer) or 0

    def put(self, peer: str, until_ms: int | None) -> None:
        self._ends.discard((self.get(peer), peer))
        self._rows.put((peer,), until_ms)
        if until_ms is not None:
            self._ends.add((until_ms, peer))

    @property
    def due_ms(self) -> int | None:
        return self._ends[0][0] if self._ends else None

    def expire(self, now_ms: int) -> list[str]:
        """Remove the agents whose time has come, and return them."""
        ended = list[str]()
        while self._ends and self._ends[0][0] <= now_ms and len(ended) < ENDED_MAX:
            ended.append(self._ends[0][1])
            self.put(ended[-1], None)
        return ended

    def table(self) -> Table:
        """Describe the snapshot table, whose rows are (peer, until_ms)."""
        return self._rows.table(check_peer_and_number, self.put)


class Absences(Deadlines):
    """The agents that may be restarting, each with the end of its grace period."""

    def __init__(self, digest: Digest) -> None:
        super().__init__("away", digest)

    def begin(self, peer: str, since_ms: int) -> None:
        self.put(peer, since_ms + AWAY_MS)


class Failures:
    """The contents that each agent fails to fetch, from its progress reports and its list of
    failures."""

    def __init__(self, digest: Digest) -> None:
        self._rows = KeyedRows[str]("failures", digest)
        self._codes = KeyedRows[str]("failure_codes", digest)
        self._listing: dict[bytes, set[str]] = {}
        """The agents that list each content."""

    def report_of(self, agent: AgentRow, content: bytes) -> AgentReport | None:
        """Return an agent's status for one content. Its progress report overrides its list of
        failures."""
        if (said := agent.reports.get(content)) is not None:
            return said
        message = self._rows.get(agent.peer, content)
        return None if message is None else AgentReport(content, FetchState.FAILED, 0, 0, message)

    def has(self, agent: AgentRow, content: bytes) -> bool:
        said = self.report_of(agent, content)
        return said is not None and said.state == FetchState.FAILED

    def code_of(self, agent: AgentRow, content: bytes) -> str:
        """Return the code of an agent's failure on one content, or an empty string."""
        if content in agent.reports:
            return agent.code_of(content)
        return self._codes.get(agent.peer, content) or ""

    def of(self, agent: AgentRow) -> list[bytes]:
        """Return the contents that ``agent`` fails to fetch, sorted."""
        named = {*agent.reports, *self._listed(agent.peer)}
        return sorted(content for content in named if self.has(agent, content))

    def of_content(self, agents: AgentTable, content: bytes) -> set[str]:
        """Return the live agents that fail to fetch a content."""
        peers = {*agents.reporting.get((content, FetchState.FAILED), ())}
        found = filter(None, map(agents.live, peers.union(self._listing.get(content, ()))))
        return {one.peer for one in found if self.has(one, content)}

    def _put(self, peer: str, content: bytes, message: str | None) -> None:
        self._rows.put((peer, content), message)
        peers = self._listing.setdefault(content, set())
        (peers.discard if message is None else peers.add)(peer)
        if not peers:
            del self._listing[content]

    def _listed(self, peer: str) -> list[bytes]:
        keys = (key for key, _ in self._rows.after((peer,))) if self._rows else ()
        return [content for _, content in takewhile(lambda key: key[0] == peer, keys)]

    def replace(self, peer: str, failures: Iterable[tuple[bytes, str]], codes: Codes = ()) -> None:
        """Replace an agent's list of failed fetches. Raises :class:`LimitReached`."""
        before, after, coded = self._listed(peer), dict(failures), dict(codes)
        total = len(self._rows) - len(before) + len(after)
        if len(after) > len(before) and total > FAILURES_TOTAL_MAX:
            raise LimitReached(
                f"agents would list {total} failures, limit {FAILURES_TOTAL_MAX}; the list of "
                f"{peer!r} was not changed"
            )
        for content in {**dict.fromkeys(before), **after}:
            self._put(peer, content, after.get(content))
            self._codes.put((peer, content), coded.get(content) if content in after else None)

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``failures`` (peer, content, message) and ``failure_codes``
        (peer, content, code)."""
        return self._rows.table(_check_failure, self._put), self._codes.table(_check_code)


def check_peer_and_number(peer: str, number: int) -> None:
    check_peer(peer)
    row_checks.numbers(number)


def _check_failure(peer: str, content: bytes, message: str) -> None:
    ReportFailures(peer, ((content, message),))


def _check_code(peer: str, content: bytes, code: str) -> None:
    ReportFailures(peer, codes=((content, code),))
