"""Placements and agents: which hosts should have which names."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.arguments import OMITTED, milliseconds, narrowing
from tracker_raft.client.calls.conditions import target_of
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.calls.writing import WritingCalls
from tracker_raft.client.decoding import decode, decode_key, read_reply
from tracker_raft.client.references import Reference, current_reference
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import (
    BadRequest,
    Conflict,
    NotFound,
)
from tracker_raft.fleet.client.results import (
    AgentRecord,
    Placement,
    Rollout,
    RolloutHost,
)
from tracker_raft.fleet.protocol.agents import ReadAgents, join_labels
from tracker_raft.fleet.protocol.placements import (
    AddPlacement,
    EndPlacement,
    ReadPlacements,
    ReadRollout,
)
from tracker_raft.fleet.protocol.rollouts import Preheat
from tracker_raft.fleet.protocol.turns import (
    parse_at_once,
)
from tracker_raft.origins.protocol.operations import BindOrigin, UnbindOrigin
from tracker_raft.origins.protocol.placed_repos import (
    BOUND_TO,
    is_image,
    is_repo,
    placed_name,
    placed_prefix,
    repo_url,
    round_url,
)
from tracker_raft.support.arguments import (
    Duration,
    Selector,
    checked_methods,
)
from tracker_raft.support.awaiting import run_polls
from tracker_raft.support.system.late_imports import LATE_IMPORT
from tracker_raft.support.values import labels_of

PAGE = 500


@checked_methods
class PlacementCalls(WritingCalls):
    """The calls for placements and agents."""

    def place(
        self,
        name: Reference,
        on: Selector = OMITTED,
        copies: int | None = None,
        ttl_s: Duration | None = None,
        *,
        ahead: bool = False,
        at_once: int | str | None = None,
        soak_s: Duration | None = None,
        fetch_only: bool = False,
        deadline_s: Duration | None = None,
    ) -> Placement:
        """Tell agents to keep a reference, and to fetch each version that it points at later.

        The placement replaces an earlier one with the same reference and labels.

        Args:
            name: ``NAME``, ``NAME@TAG``, ``NAME@vN`` or a record. An ``hf://`` or ``oci://`` URL
                places a repository or an image in the agents' mirrors. Each call for an image makes
                the hosts ask for its tag again.
            on: Labels that the agents must have, as ``{"gpu": "h200"}`` or ``"gpu=h200,zone=a"``.
                Omit it for all agents.
            copies: How many of the matching agents keep it. None means all.
            ttl_s: End the placement after this time. None keeps it.
            ahead: Accept a reference that does not exist yet. Agents fetch it once it is pushed.
            at_once: How many hosts switch to a version at a time: a number, or a share such as
                ``"25%"``. The first failure halts the rollout. The strictest limit among the
                placements of a reference applies to all its hosts.
            soak_s: How long each host must run a new version before its turn ends. None means 5 s
                for Python workers under ``at_once``, 1 s without it, and 0 for switch commands.
                The longest soak among the placements of a reference applies to all its hosts.
            fetch_only: Preheat: the hosts fetch the files, and run no switch command.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The :class:`Placement`, with the number of its ``hosts`` and the limit in force.

        Raises:
            NotFound: The reference does not exist, and ``ahead`` is not set.
            Conflict: The call would give a permanent placement an end, or remove the ``at_once``
                limit of a halted rollout.
            Unsupported: ``ahead`` and ``at_once`` need cluster version 5, ``fetch_only`` 6, an
                image 7, and ``soak_s`` 10.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> placed = client.place("models/a@stable", on={"gpu": "h200"}, ttl_s="7d")
        """
        given, content, deadline_s = target_of(self, name, deadline_s)
        name = placed_name(given)
        if at_once is not None and is_image(name):
            raise BadRequest(f"hosts do not switch to an image; place {given} without at_once")
        if soak_s is not None and (name != given or is_image(name)):
            raise BadRequest(f"hosts do not switch to a repository; place {given} without soak_s")
        soak_ms = None if soak_s is None else milliseconds("soak_s", soak_s)
        ttl_ms = 0 if ttl_s is None else milliseconds("ttl_s", ttl_s)
        if copies == 0:
            raise BadRequest("copies is 0, expected 1 or more, or None for all agents")
        selector = ordered_selector(narrowing("on", on, "for all agents"))
        pace = (0, 0) if at_once is None else parse_at_once(at_once)
        make = Preheat if fetch_only else AddPlacement
        operation = make(name, selector, copies or 0, ttl_ms, ahead, *pace, soak_ms, content)
        if name != given or is_image(name):
            deadline = self._deadline(deadline_s)
            self._bind_to_mirrors(name, deadline)
            deadline_s = deadline.rest()
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(
            operation,
            reply,
            lambda body: _placement({**body["placement"], "hosts": body["hosts"]}),
        )

    def _bind_to_mirrors(self, name: str, deadline: Deadline) -> None:
        if not is_image(name):
            self.call(BindOrigin(name, BOUND_TO), deadline_s=deadline.rest())
            return
        with suppress(NotFound):
            self.call(UnbindOrigin(name), deadline_s=deadline.rest())
        with suppress(Conflict):  # another caller has just begun a round, which serves as well
            url = round_url(secrets.randbits(64))
            self.call(BindOrigin(name, url), deadline_s=deadline.rest())

    def unplace(
        self, name: Reference, on: Selector = OMITTED, *, deadline_s: Duration | None = None
    ) -> None:
        """End placements of a reference. Agents may then evict its version when they need room.

        If other placements of the reference remain, they keep its ``at_once`` limit.

        Args:
            name: The reference, exactly as it was placed.
            on: End only the placement with these labels. Omit it to end all. Empty text means the
                placement on all agents, and is refused if the reference also has placements with
                labels.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Raises:
            NotFound: No such placement exists, or the number of the record has other files.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> client.unplace("models/a@stable", on={"gpu": "h200"})
        """
        given, content, deadline_s = target_of(self, name, deadline_s, may_be_gone=True)
        name = placed_name(given)
        if on == "" and on is not OMITTED:
            placed = self.placements(name.partition("@")[0], deadline_s=deadline_s)
            if not any(one.name == name and one.on for one in placed):
                on = OMITTED
        selector = ordered_selector(narrowing("on", on, f"to end all placements of {name!r}"))
        try:
            self.call(EndPlacement(name, selector, content), deadline_s=deadline_s)
        except NotFound as error:
            raise _with_url(error, name) from None
        left = self.placements(name, deadline_s=deadline_s)
        if (name != given or is_image(name)) and all(one.name != name for one in left):
            with suppress(NotFound):
                self.call(UnbindOrigin(name), deadline_s=deadline_s)

    def placements(
        self, prefix: str = "", *, deadline_s: Duration | None = None
    ) -> Iterator[Placement]:
        """Iterate over the placements.

        Args:
            prefix: Take only references that start with this text.
            deadline_s: The time for each page of the answer. None uses the default of the client.

        Returns:
            An iterator over each :class:`Placement`.

        Raises:
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> placed = [one.name for one in client.placements("models/")]
        """
        call, prefix = partial(self.call, deadline_s=deadline_s), placed_prefix(prefix)
        make = partial(ReadPlacements, prefix.partition("@")[0], limit=PAGE)
        for _, page in pages(call, make, "placements", _placement, _key_of):
            yield from (one for one in page if one.name.startswith(prefix))

    def agents(self, *, deadline_s: Duration | None = None) -> Iterator[AgentRecord]:
        """Iterate over the agents, including those that left within the last hour.

        Args:
            deadline_s: The time for each page of the answer. None uses the default of the client.

        Returns:
            An iterator over each :class:`AgentRecord`.

        Raises:
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> labels = {agent.host: agent.labels for agent in client.agents()}
        """
        yield from read_agents(self, deadline_s)

    def rollout(self, name: Reference, *, deadline_s: Duration | None = None) -> Rollout:
        """Read how far the hosts of a placed reference are.

        Args:
            name: The reference, exactly as it was placed.
            deadline_s: The time for each page of the answer. None uses the default of the client.

        Returns:
            A :class:`Rollout`, with the state of each host.

        Raises:
            NotFound: The reference is not placed.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> print(client.rollout("models/a@stable").is_complete)
        """
        name = placed_name(current_reference(self, name, deadline_s)[0])
        return read_rollout(self, name, deadline_s)

    def wait_for_rollout(
        self,
        name: Reference,
        *,
        version: int | None = None,
        progress: Callable[[Rollout], object] | None = None,
        deadline_s: Duration | None = None,
    ) -> Rollout:
        """Wait until all live hosts of a placed reference run its version.

        A host runs the version once it has the files and its switch command has succeeded. Skipped
        hosts do not count, and a server whose agent restarts is awaited. The wait outlasts slow or
        absent trackers, and fails as soon as the rollout needs an operator, or the reference moves
        before the release is complete.

        Args:
            name: The reference, exactly as it was placed.
            version: The version to wait for. None means the one that the reference points at now.
            progress: Receives each :class:`Rollout` before the last.
            deadline_s: The time for the whole wait. None sets no limit.

        Returns:
            The complete :class:`Rollout`. If the reference has moved on since the release
            completed, it has ``is_past`` set, and no hosts.

        Raises:
            RolloutFailed: The rollout cannot succeed, or the deadline has passed. Its ``reason`` is
                a :class:`WaitFailure`.
            NotFound: The reference is not placed.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> rollout = client.wait_for_rollout("models/a@stable", deadline_s="30m")
        """
        with LATE_IMPORT:
            from tracker_raft.fleet.client.waiting import rollout_polls  # few programs wait
        polls = rollout_polls(self, name, version=version, progress=progress, deadline_s=deadline_s)
        return run_polls(polls, self._requester.pause)


def read_agents(client: BaseClient, deadline_s: Duration | None) -> Iterator[AgentRecord]:
    call = partial(client.call, deadline_s=deadline_s)
    make = partial(ReadAgents, limit=PAGE, with_keys=True)
    for _, page in pages(call, make, "agents", AgentRecord, _peer_of):
        yield from page


def read_rollout(client: BaseClient, name: str, deadline_s: Duration | None) -> Rollout:
    call = partial(client.call, deadline_s=deadline_s)
    make = partial(ReadRollout, name, limit=PAGE)
    hosts: list[RolloutHost] = []
    found = Rollout(name, None, ())
    try:
        for reply, page in pages(call, make, "hosts", RolloutHost, _peer_of):
            hosts += page
            found = read_reply(make(), reply, Rollout, name=name, hosts=tuple(hosts))
    except NotFound as error:
        raise _with_url(error, name) from None
    return found


def ordered_selector(on: str) -> str:
    """Return the label selector ``on`` with its labels sorted by key."""
    return join_labels(labels_of(on))


def _with_url(error: NotFound, name: str) -> NotFound:
    """Return ``error`` with the URL of a repository or image in place of its placed name, which is
    all that the trackers know."""
    return NotFound(error.message.replace(name, repo_url(name))) if is_repo(name) else error


def _key_of(placement: Placement) -> tuple[str, str]:
    return placement.name, placement.on


def _peer_of(row: AgentRecord | RolloutHost) -> tuple[str]:
    return (row.peer,)


def _placement(row: dict[str, Any]) -> Placement:
    hosts, percent = count_or_zero(row, "at_once"), count_or_zero(row, "at_once_percent")
    return decode(Placement, row, at_once=f"{percent}%" if percent else hosts or None)


def count_or_zero(row: dict[str, Any], key: str) -> int:
    return decode_key(row, key, int) if key in row else 0
