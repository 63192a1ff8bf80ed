"""The calls that only agents make: heartbeats, assignments, turns and copies."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.arguments import milliseconds
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.decoding import decode, decode_key, read_key, read_reply
from tracker_raft.client.swarm_client import learn_tickets
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import (
    NotFound,
)
from tracker_raft.fleet.client.calls.placements import count_or_zero, ordered_selector
from tracker_raft.fleet.client.results import (
    AgentLease,
    Assignments,
    Turn,
    turn_of,
)
from tracker_raft.fleet.protocol.agents import (
    MESSAGE_BYTES_MAX,
    AgentReport,
    ReportAgent,
)
from tracker_raft.fleet.protocol.assignment_changes import KnownRows
from tracker_raft.fleet.protocol.copies import (
    CONTENTS_MAX,
    ReadHeldCopies,
    RegisterAgent,
    ReleaseCopies,
    ReportCopies,
    ReportFailures,
)
from tracker_raft.fleet.protocol.placements import (
    KNOWN_BYTES_MAX,
    AwaitAssignments,
)
from tracker_raft.fleet.protocol.presence import NO_WORKERS, ServerReport
from tracker_raft.fleet.protocol.rollouts import ReportRunning, ReportSwitch
from tracker_raft.fleet.protocol.turns import (
    TurnStep,
)
from tracker_raft.protocol.fields import check_content
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.arguments import (
    Duration,
    Labels,
    Size,
    as_text,
    in_bytes,
    in_seconds,
)
from tracker_raft.support.as_json import AsJson

SILENCE_S = 5.0
"""Silence after which a tracker is pinged while an agent waits. Long, because many agents wait all
the time."""


@dataclass(frozen=True, slots=True)
class HeldCopies(AsJson):
    """The copies of one agent, as the trackers count them."""

    revision: int
    run: int
    contents: frozenset[bytes]
    needed: frozenset[bytes]
    """The content ids that the agent may not evict now."""


class AgentClient:
    """The calls of an agent, through ``client``."""

    def __init__(self, client: BaseClient) -> None:
        self._client = client
        self._assigned = KnownRows()
        """The rows of the last reply to ``assignments``, which the trackers need not send again."""

    def report_agent(
        self,
        peer: str,
        *,
        host: str,
        labels: Labels | None = None,
        store_bytes: Size = 0,
        store_limit_bytes: Size | None = None,
        lease_s: Duration = 60.0,
        reports: Sequence[AgentReport] = (),
        codes: Mapping[bytes, str] | None = None,
        run: int = 0,
        store: str = "",
        deadline_s: Duration | None = None,
    ) -> float:
        """Renew the lease of agent ``peer`` and report its progress. Return the lease's duration in
        seconds.

        Repeat the call after each third of that time. A report with nothing new costs the trackers
        almost nothing. ``reports`` has one item for each content that the agent fetches or cannot
        get, and replaces the earlier ones. ``run`` is a random number that registers the agent as
        one that reports its copies. That needs cluster version 4. ``codes`` has the
        :class:`FailureCode` of each failed content, and is ignored before cluster version 10.
        ``store`` names the :class:`peer.Store` whose instance the agent is.
        """
        make = partial(RegisterAgent, run=run) if run else ReportAgent
        operation = make(
            peer,
            host,
            ordered_selector(as_text(labels or "")),
            in_bytes(store_bytes),
            in_bytes(store_limit_bytes) or 0,
            milliseconds("lease_s", lease_s),
            tuple(reports),
            codes=tuple((codes or {}).items()),
            store=store,
        )

        def read(body: dict[str, Any]) -> AgentLease:
            if self._client._tickets is not None:
                learn_tickets(self._client._tickets, body)
            return AgentLease.of(body)

        return read_reply(operation, self._client.call(operation, deadline_s=deadline_s), read)

    def assignments(
        self, peer: str, seen: str | None = None, wait_s: Duration = 30.0
    ) -> Assignments:
        """Return the references and versions that agent ``peer`` should have.

        ``seen`` is the revision that the agent knows. With it, the call waits up to ``wait_s`` for
        another one. Raises :class:`NotFound` if the agent has no lease: report it again, and keep
        what is there.
        """
        wait_s = in_seconds(wait_s)
        wait_ms = milliseconds("wait_s", wait_s)
        known = self._assigned
        operation = AwaitAssignments(
            peer, seen or "", wait_ms, known.hashes[:KNOWN_BYTES_MAX], known.is_of(seen)
        )
        reply = self._client._requester.wait(
            operation,
            Deadline(wait_s + self._client.config.deadline_s),
            attempt_s=wait_s + self._client.config.attempt_timeout_s,
            silence_s=max(SILENCE_S, self._client.config.silence_s),
        )

        def read(body: dict[str, Any]) -> Assignments:
            body = known.completed(body)
            self._assigned = KnownRows(body)
            self._client._requester.note_fleet(count_or_zero(body, "fleet"))
            for key in body.keys() & {"assignments", "kept"}:
                body[key] = [
                    row | {"file": self._described(row["file"])} if "short" in row else row
                    for row in body[key]
                ]
            return _assignments(body)

        return read_reply(operation, reply, read)

    def _described(self, file: dict[str, Any]) -> dict[str, Any]:
        """Complete a file record with its time, publisher and metadata, which the trackers left out
        so that the assignments fit a frame."""
        lookup = Lookup(FileRecord.from_wire(file).versioned)
        try:
            found = self._client.call(lookup).body["files"][0]
        except NotFound:  # the next assignments lack it
            return file
        about = "published_ms", "publisher", "meta"
        return file | {key: found[key] for key in about if key in found}

    def report_turn(
        self,
        peer: str,
        run: int,
        name: str,
        version: int,
        content: bytes,
        step: TurnStep,
        message: str = "",
        *,
        previous: int = 0,
        serial: int = 0,
        runs: int = 0,
        down: bool = False,
        interrupted: bool = False,
        no_command: bool = False,
        lagging: bool = False,
        server: ServerReport = NO_WORKERS,
        deadline_s: Duration | None = None,
    ) -> Turn:
        """Ask for the turn of agent ``peer`` to switch ``name``, or report how the switch ended.

        ``message`` says why it failed, and is cut to one short line. ``previous`` is the version
        that the host returns to. Count ``serial`` up with each call, so that a late report cannot
        undo a newer one. Raises :class:`NotFound` unless the agent is registered, and
        :class:`Conflict` if that is with another ``run``.

        ``runs`` is the version that the host runs, or 0. It needs cluster version 6, as do ``down``
        and ``interrupted`` (:class:`~tracker_raft.fleet.protocol.rollouts.ReportSwitch`).
        ``no_command`` and ``lagging`` go with ``runs``, and a cluster below version 7 ignores them.
        So does one below version 10 with ``server``.
        """
        operation = ReportSwitch(
            peer,
            run,
            name,
            version,
            content,
            step,
            _one_line(message),
            previous,
            serial,
            runs,
            down,
            interrupted,
            no_command,
            lagging,
            *server,
        )
        reply = self._client.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "turn", turn_of)

    def report_running(
        self,
        peer: str,
        run: int,
        name: str,
        runs: int,
        *,
        down: bool = False,
        no_command: bool = False,
        serial: int = 0,
        server: ServerReport = NO_WORKERS,
        deadline_s: Duration | None = None,
    ) -> Turn:
        """Say which version of ``name`` the host of agent ``peer`` runs, outside of a turn.

        It needs cluster version 6. The arguments and errors are those of :meth:`report_turn`.
        """
        operation = ReportRunning(peer, run, name, runs, down, serial, no_command, *server)
        reply = self._client.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "turn", turn_of)

    def held_copies(
        self,
        peer: str,
        *,
        room_for: bytes = b"",
        last_resort: bool = False,
        deadline_s: Duration | None = None,
    ) -> HeldCopies:
        """Return the copies that the trackers count for ``peer``, an agent of this user. Raises
        :class:`NotFound` unless it is registered."""

        def make(after: str = "") -> ReadHeldCopies:
            return ReadHeldCopies(peer, bytes.fromhex(after), room_for, last_resort)

        call = partial(self._client.call, deadline_s=deadline_s)
        found = [*pages(call, make, "copies", _held, lambda row: (row[0].hex(),))]
        rows = dict(row for _, page in found for row in page)
        contents, needed = frozenset(rows), frozenset(filter(rows.get, rows))
        # The revision is that of the first page: a report is refused if the list has changed since.
        return read_reply(make(), found[0][0], HeldCopies, contents=contents, needed=needed)

    def report_copies(
        self,
        peer: str,
        revision: int,
        held: Sequence[bytes],
        lost: Sequence[bytes],
        room_bytes: Size,
        ready: bytes,
        *,
        checked: Sequence[tuple[bytes, int]] | None = None,
        deadline_s: Duration | None = None,
    ) -> tuple[int, frozenset[bytes]]:
        """Report the contents that agent ``peer`` has gained (``held``) and ``lost`` since
        ``revision``. ``checked`` has the checks that it has passed, if it can check.

        Return the next revision, and the contents of ``held`` that were refused because of a limit.
        Raises :class:`Conflict` if the trackers have another revision, and :class:`NotFound`.
        """
        room_bytes = in_bytes(room_bytes)
        fields = tuple(held), tuple(lost), room_bytes, ready, checked is not None
        operation = ReportCopies(peer, revision, *fields, tuple(checked or ()))
        reply = self._client.call(operation, deadline_s=deadline_s)
        next_revision = read_key(operation, reply, "revision", int)
        return next_revision, read_key(operation, reply, "refused", _contents)

    def report_failures(
        self,
        peer: str,
        failures: Mapping[bytes, str],
        *,
        codes: Mapping[bytes, str] | None = None,
        deadline_s: Duration | None = None,
    ) -> None:
        """Replace the list of the contents that agent ``peer`` cannot get, each with the reason.
        ``codes`` is as in :meth:`report_agent`.

        Needs cluster version 5. Raises :class:`NotFound` unless the agent is registered.
        """
        operation = ReportFailures(
            peer, tuple(sorted(failures.items())), tuple((codes or {}).items())
        )
        self._client.call(operation, deadline_s=deadline_s)

    def release_copies(
        self,
        peer: str,
        contents: Collection[bytes],
        *,
        room_for: bytes = b"",
        last_resort: bool = False,
        only_duplicates: bool = False,
        deadline_s: Duration | None = None,
    ) -> frozenset[bytes]:
        """Ask whether an agent may evict these contents. Returns those that must stay."""
        asked, needed = sorted(contents), set[bytes]()
        for start in range(0, len(asked), CONTENTS_MAX):
            some = tuple(asked[start : start + CONTENTS_MAX])
            operation = ReleaseCopies(peer, some, room_for, last_resort, only_duplicates)
            reply = self._client.call(operation, deadline_s=deadline_s)
            needed |= read_key(operation, reply, "needed", _contents)
        return frozenset(needed)


def _assignments(body: dict[str, Any]) -> Assignments:
    """Only an agent that is registered with a ``run`` gets the revision of its copies."""
    revision = decode_key(body, "copies", int) if "run" in body else 0
    return decode(Assignments, body, copies_revision=revision)


def _one_line(message: str) -> str:
    beginning = message[: MESSAGE_BYTES_MAX + 1]
    data = "".join(one if one.isprintable() else " " for one in beginning).encode()
    if len(data) > MESSAGE_BYTES_MAX:
        data = data[: MESSAGE_BYTES_MAX - 3] + b"..."
    return data.decode(errors="ignore").strip()


def _contents(values: Sequence[object]) -> frozenset[bytes]:
    return frozenset(check_content("content", value) for value in values)


def _held(row: dict[str, Any]) -> tuple[bytes, bool]:
    return check_content("content", row["content"]), decode_key(row, "needed", bool)
