"""Copies: which agents hold a version, and which must."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from tracker_raft.client.calls.arguments import OMITTED, narrowing
from tracker_raft.client.calls.conditions import target_of
from tracker_raft.client.calls.pages import check_advance, pages
from tracker_raft.client.decoding import decode_key, read_reply, sent_as
from tracker_raft.client.references import (
    Reference,
    check_prefix,
    check_same,
    reference_of,
)
from tracker_raft.errors import NotFound
from tracker_raft.fleet.client.calls.placements import PlacementCalls, ordered_selector
from tracker_raft.fleet.client.results import RolloutHost
from tracker_raft.fleet.protocol.agents import AgentState
from tracker_raft.fleet.protocol.copies import (
    Drain,
    KeepVersion,
    ReadCopies,
    ReadMissingCopies,
    ReadNeededCopies,
)
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.protocol.fields import check_content, check_peer
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.arguments import (
    Duration,
    Selector,
    checked_methods,
)
from tracker_raft.support.as_json import AsJson

PAGE = 500


def _peers(values: Sequence[object]) -> tuple[str, ...]:
    return tuple(map(check_peer, values))


@dataclass(frozen=True, slots=True)
class VersionCopies(AsJson):
    """The agents that should hold one version, and those that have it verified and synced to
    disk.

    Attributes:
        file: The record of the version.
        wanted: The number of copies that were asked for. 0 means that the version is not kept.
        held: How many of :attr:`hosts` hold the version.
        hosts: The agents that are chosen to keep the version. One that fails stays listed until
            others hold it.
        holders: The peer ids of the first 100 agents that hold the version, chosen or not.
        apart: The peer id of an agent that gets a copy only if no other agent can, or empty text.
        checked: The peer ids of those that are :attr:`held`, and that hash their copies again for a
            push.
        on: The labels that the chosen agents must have. Only :meth:`~CopyCalls.copies` reads them.
    """

    file: FileRecord
    wanted: int
    held: int
    hosts: tuple[RolloutHost, ...]
    holders: tuple[str, ...] = field(metadata=sent_as(read=_peers))
    apart: str = field(default="", metadata=sent_as(required=True))
    checked: tuple[str, ...] = field(default=(), metadata=sent_as(read=_peers))
    on: str = ""

    @property
    def is_complete(self) -> bool:
        """Whether the version is kept, and has all its wanted copies."""
        return 0 < self.wanted <= self.held

    @property
    def obstacle(self) -> str:
        """Why the version will not get its wanted copies unless something changes. It is empty if
        nothing is in the way."""
        failed = sum(host.state is RolloutState.FAILED for host in self.hosts)
        if not self.wanted:
            return "it is not kept"
        if not self.hosts:
            return "no agent matches"
        if len(self.hosts) < self.wanted:
            return f"{self.wanted} copies are wanted, but the agents can keep {len(self.hosts)}"
        if self.held < self.wanted and self.held + failed == len(self.hosts):
            return f"{failed} of {len(self.hosts)} hosts failed"
        return ""


@dataclass(frozen=True, slots=True)
class MissingCopies(AsJson):
    """A kept version with fewer copies than wanted.

    Attributes:
        name: The name that the version belongs to.
        version: The number of the version.
        wanted: The number of copies that were asked for.
        held: The number of copies that agents hold.
    """

    name: str
    version: int
    wanted: int
    held: int


@dataclass(frozen=True, slots=True)
class Draining(AsJson):
    """The progress of a drain, which moves the needed copies off a host.

    Attributes:
        host: The name of the host.
        agents: The peer ids of the host's live agents.
        needed: The versions that would have too few copies without this host, as ``NAME@vN``.
        unknown: Agents whose copies are not known: they have just started, or run release 0.2.0.
        backed_up: The number of versions that only this host has, and that the latest backup's
            names and tags point at. They do not hold up the drain, and may not move.
    """

    host: str
    agents: tuple[str, ...]
    needed: tuple[str, ...]
    unknown: tuple[str, ...]
    backed_up: int = 0

    @property
    def is_complete(self) -> bool:
        """Whether the host can be switched off. Nothing is known of one that is gone already."""
        return bool(self.agents) and not self.needed and not self.unknown


@checked_methods
class CopyCalls(PlacementCalls):
    """The calls for the copies that agents keep."""

    def keep(
        self,
        name: Reference,
        copies: int = 2,
        on: Selector = OMITTED,
        *,
        apart: str = "",
        or_fewer: bool = False,
        check: bool = False,
        inherited: str = "",
        deadline_s: Duration | None = None,
    ) -> VersionCopies:
        """Tell agents to keep copies of one version for as long as it exists.

        The call replaces earlier requests for that version.

        Args:
            name: ``NAME``, ``NAME@TAG`` or ``NAME@vN``. The request stays with the version that it
                points at now.
            copies: How many agents keep the version. 0 ends the request.
            on: Labels that the agents must have, as ``{"gpu": "h200"}`` or ``"gpu=h200,zone=a"``.
                Omit it for all agents.
            apart: The peer id of an agent that gets a copy only if no other agent can.
            or_fewer: Require only as many copies as there are agents now, and at least one. Agents
                that join later get the other copies.
            check: Have the agents hash the copies that they hold already, before those count
                again. Trackers before cluster version 9 ignore it.
            inherited: The numbers of the files that a check may skip, as runs such as ``0-3,5-9``.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The wanted and the present copies of the version.

        Raises:
            NotFound: The name or version does not exist.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> kept = client.keep("models/a@v3", 3, on={"zone": "a"})
        """
        name, content, deadline_s = target_of(self, name, deadline_s)
        selector = ordered_selector(narrowing("on", on, "for any agents"))
        terms = copies, selector, apart, or_fewer, check, inherited
        operation = KeepVersion(name, *terms, expected_content=content)
        return read_reply(operation, self.call(operation, deadline_s=deadline_s), VersionCopies)

    def copies(self, name: Reference, *, deadline_s: Duration | None = None) -> VersionCopies:
        """Read which agents keep a version.

        Args:
            name: ``NAME``, ``NAME@TAG``, ``NAME@vN`` or a record.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The wanted and the present copies of the version.

        Raises:
            NotFound: The name or version does not exist.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> print(client.copies("models/a@stable"))
        """
        operation = ReadCopies(reference_of(name))
        found = read_reply(operation, self.call(operation, deadline_s=deadline_s), VersionCopies)
        check_same(name, found.file)
        return found

    def missing_copies(
        self, prefix: str = "", *, deadline_s: Duration | None = None
    ) -> Iterator[MissingCopies]:
        """Iterate over the kept versions that have too few copies. ``deadline_s`` applies to each
        page."""
        check_prefix(prefix)
        call = partial(self.call, deadline_s=deadline_s)
        make = partial(ReadMissingCopies, prefix, limit=PAGE)
        for _, page in pages(call, make, "versions", MissingCopies, _key_of):
            yield from page

    def drain(
        self, host: str, *, undo: bool = False, deadline_s: Duration | None = None
    ) -> Draining:
        """Move the needed copies from a host to other agents, and give the host no new copies.

        The call does not wait for the move. :meth:`draining` shows the progress.

        Args:
            host: A host name or a peer id.
            undo: End the drain, so that the host gets copies again.
            deadline_s: The time for each request. None uses the default of the client.

        Returns:
            The state of the drain.

        Raises:
            NotFound: No agent has this host name or peer id.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> state = client.drain("gpu2")
        """
        self.call(Drain(host, undo), deadline_s=deadline_s)
        return self.draining(host, rescue=not undo, deadline_s=deadline_s)

    def draining(
        self, host: str, *, rescue: bool = False, deadline_s: Duration | None = None
    ) -> Draining:
        """Return which copies on ``host`` the cluster still needs. With ``rescue``, also
        :meth:`keep` one copy of each tagged or placed version that only this host has."""
        live = (one for one in self.agents(deadline_s=deadline_s) if one.state is AgentState.LIVE)
        peers = tuple(one.peer for one in live if host in (one.peer, one.host))
        needed, unknown = dict[str, bool](), list[str]()
        backed_up = 0
        for peer in peers:
            try:
                for rows, count in self._needed(peer, deadline_s):
                    needed.update(rows)
                    backed_up += count
            except NotFound:
                unknown.append(peer)
        for name, is_planned in needed.items():
            if rescue and not is_planned:
                with suppress(NotFound):  # removed a moment ago
                    self.keep(name, 1, deadline_s=deadline_s)
        return Draining(host, peers, tuple(sorted(needed)), tuple(unknown), backed_up)

    def _needed(
        self, peer: str, deadline_s: Duration | None
    ) -> Iterator[tuple[list[tuple[str, bool]], int]]:
        after = b""
        while True:
            operation = ReadNeededCopies(peer, after)
            reply = self.call(operation, deadline_s=deadline_s)
            rows, after, backed_up = read_reply(operation, reply, _needed_page)
            yield rows, backed_up
            if not after:
                return
            check_advance(operation, reply, (operation.after,), (after,))


def _key_of(one: MissingCopies) -> tuple[str]:
    return (f"{one.name}@v{one.version}",)


def _needed_page(body: dict[str, Any]) -> tuple[list[tuple[str, bool]], bytes, int]:
    rows = [(str(row["name"]), decode_key(row, "planned", bool)) for row in body["copies"]]
    after = check_content("after", body["after"]) if body["after"] else b""
    return rows, after, int(body.get("backed_up", 0))
