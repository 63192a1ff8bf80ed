"""Pushes a release: publishes it, waits until agents hold it, and only then moves its tag.

Each step is idempotent, so an interrupted push is repeated from its start.
"""

from __future__ import annotations

import logging
import math
import os
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Final, Unpack

from peer.agent.client.connection import AgentFailed, LocalAgent
from peer.agent.client.location import sockets_of
from peer.api import PeerSettings
from peer.files.scan import HashProgress, share_name
from peer.files.shared_files import SharedFiles
from peer.node import Peer
from peer.tasks import Cancel
from peer.transfer.delta import pushed_files
from peer.transfer.download.downloader import Cancelled
from peer.transfer.fetcher.cancelling import cancellable, reading_until
from tracker_raft.client import AgentRecord, RolloutHost, TrackerClient
from tracker_raft.client.calls.copies import VersionCopies
from tracker_raft.client.calls.omitted import OMITTED
from tracker_raft.client.old_failures import OldFailures
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import (
    BadRequest,
    Conflict,
    LocalError,
    P2PError,
    Unavailable,
    UnknownOperation,
    Unsupported,
)
from tracker_raft.protocol.agents import HOST_LABEL, AgentState
from tracker_raft.protocol.commands import (
    FileRecord,
    check_int,
    check_new_name,
    check_tag,
    split_reference,
)
from tracker_raft.protocol.placements import RolloutState
from tracker_raft.settings import NO_AGENT, Settings
from tracker_raft.values import labels_of

COPIES: Final = 2
"""Without a number: on other hosts, or on as many as there are."""
COPIES_MAX: Final = 100
POLL_S: Final = 0.2
ASK_S: Final = 5.0
STARTING_S: Final = 3.0
"""An agent that was started just before the push has reported by then."""
NAMED_MAX: Final = 10
CANCELLED: Final = "the push was cancelled; no tag was moved"

_log = logging.getLogger(__name__)


class NotPushed(P2PError):
    """Too few agents hold the content, and the tag has not moved. The push can be repeated."""

    code = "not_pushed"


@dataclass(frozen=True, slots=True)
class Pushed:
    """A version that agents hold verified and synced."""

    record: FileRecord
    holders: tuple[RolloutHost, ...]
    """The agents that keep a copy."""
    failed: tuple[RolloutHost, ...]
    """Those that could not, each with the reason. Others took their place."""
    is_local: bool
    """The agent of this machine has the only copy."""
    tag: str | None = None
    before: int = 0
    """The version that had the tag until now; 0: none."""
    warning: str = ""
    """Why hosts may refuse the tag; empty: they should accept it."""
    bytes_sent: int = 0
    """By this process. Less than the size where agents had an earlier version."""


def push(
    path: str | os.PathLike[str],
    name: str | None = None,
    *,
    tag: str | None = None,
    copies: int | None = None,
    on: str | None = None,
    follow_links: bool = False,
    rehash: bool = False,
    progress: Callable[[VersionCopies], object] | None = None,
    deadline_s: float | None = None,
    cancel: threading.Event | None = None,
    **own: Unpack[PeerSettings],
) -> Pushed:
    """Publish ``path`` as the newest version of ``name``, and return once agents hold it verified
    and synced. Only then ``tag`` moves to it. The trackers replace copies that are lost later.

    ``name`` defaults to the last segment of the path; ``name@vN`` restores the copies of that
    version. ``copies``: how many agents keep it; None: two on other hosts, or as many as there are,
    or else the agent of this machine. ``on``: labels that they must have, as in ``zone=a``.
    ``progress`` is called with the state of the copies. ``deadline_s``: fail after this time.
    ``cancel``: once it is set, raise :class:`Cancelled`. The other arguments are those of
    :meth:`Peer.share` and of :class:`Peer`.

    Raises :class:`NotPushed` if agents are missing, fail or take too long, :class:`Conflict` if the
    tag was moved to a newer version meanwhile, and what :meth:`Peer.share` raises.
    """
    request = PushRequest(
        path, share_name(path) if name is None else name, tag, copies, on, follow_links, rehash
    )
    agent = own.get("agent")
    if not isinstance(agent, str):
        agent = NO_AGENT if agent is False else (own.get("settings") or Settings.load()).agent
    with Peer(**own) as peer:
        return Push(peer, request, agent, deadline_s, cancel).run(on_copies=progress)


@dataclass(frozen=True, slots=True)
class PushRequest:
    """The arguments of :func:`push`. Raises :class:`BadRequest` for invalid ones."""

    path: str | os.PathLike[str]
    name: str
    tag: str | None = None
    copies: int | None = None
    on: str | None = None
    follow_links: bool = False
    rehash: bool = False

    def __post_init__(self) -> None:
        if "@" not in self.name:
            check_new_name(self.name)
        elif not isinstance((parts := split_reference(self.name))[1], int):
            raise BadRequest(
                f"{self.name!r} has a tag; push the name {parts[0]!r} with the tag {parts[1]!r} "
                f"(--tag)"
            )
        if self.tag is not None:
            check_tag(self.tag)
        if self.copies is not None:
            check_int("copies", self.copies, 1, COPIES_MAX)
        if self.on is not None and not labels_of(self.on):
            raise BadRequest("on is empty, expected labels such as zone=a, or None for all hosts")


class Push:
    """One push by ``peer``. ``agent``: the setting that says where this machine's agent is."""

    def __init__(
        self,
        peer: Peer,
        request: PushRequest,
        agent: str | None,
        deadline_s: float | None = None,
        cancel: threading.Event | None = None,
    ) -> None:
        self._peer = peer
        self._client = peer.client
        self._request = request
        self._agent = agent
        self._limit_s = math.inf if deadline_s is None else Deadline(deadline_s).seconds
        self._began_s = time.monotonic()
        self._event = cancel
        self._cancel = cancel or Cancel()
        self._withdrawn: list[str] = []

    def run(
        self,
        on_hashed: HashProgress | None = None,
        on_copies: Callable[[VersionCopies], object] | None = None,
    ) -> Pushed:
        """Raises as :func:`push`."""
        request = self._request
        if not os.path.lexists(request.path):
            raise LocalError(f"{os.fspath(request.path)} does not exist; nothing was published")
        with self._interruptible():
            local, apart = self._find_agents()

        def hashed(done: int, total: int) -> None:
            if self._is_late():
                raise NotPushed(f"not hashed after {self._limit_s:g} s; nothing was published")
            if on_hashed is not None:
                on_hashed(done, total)

        served = self._peer.bytes_served
        record = self._peer.share(
            request.path,
            request.name,
            replace=True,
            follow_links=request.follow_links,
            rehash=request.rehash,
            progress=hashed,
            on_withdrawn=self._withdrawn.append,
        ).record
        files = self._peer.sources.service.contents.get(record.content)
        if isinstance(files, SharedFiles):
            pushed_files.remember(record.content, files.scanned)
        tagged = _tagged(self._client, record.name, request.tag)
        found = self._client.keep(
            record.versioned,
            request.copies or COPIES,
            OMITTED if request.on is None else request.on,
            apart=apart,
            or_fewer=request.copies is None,
        )
        with self._interruptible():
            found = self._wait(found, on_copies or (lambda _: None))
        holders = tuple(one for one in found.hosts if one.state is RolloutState.HAS)
        failed = tuple(one for one in found.hosts if one.state is RolloutState.FAILED)
        before, warning = 0, ""
        if request.tag is not None:
            warning = self._client.tag_warning(record.name, request.tag, record.version)
            before = _move(self._client, record, request.tag, tagged)
        is_local = [one.peer for one in holders] == [local]
        sent = self._peer.bytes_served - served
        return Pushed(record, holders, failed, is_local, request.tag, before, warning, sent)

    @contextmanager
    def _interruptible(self) -> Iterator[None]:
        """For reads. A write is awaited, so that a cancelled push knows what it has done."""
        with cancellable(self._event) as (cancel, _), reading_until(cancel, CANCELLED):
            yield

    def _find_agents(self) -> tuple[str, str]:
        """The peer id of this machine's agent, and the same if it is to be avoided. Raises
        :class:`NotPushed` if there are too few agents."""
        request = self._request
        try:
            next(self._client.missing_copies(request.name.partition("@")[0]), None)
        except (UnknownOperation, Unsupported):
            raise Unsupported(
                "push needs release 0.3.0 on all trackers; nothing was published. Until then use "
                "'share' and 'place'"
            ) from None
        while True:
            live = [one for one in self._client.agents() if one.state is AgentState.LIVE]
            matching = [one.peer for one in live if _matches(one, request.on)]
            if len(matching) >= (request.copies or 1):
                break
            if time.monotonic() >= self._began_s + STARTING_S or self._is_late():
                raise NotPushed(too_few(request, len(matching), len(live)))
            self._cancel.wait(POLL_S)
        local = _local_agent(self._agent)
        is_needed = request.copies is not None and len({*matching} - {local}) < request.copies
        return local, "" if is_needed else local

    def _wait(self, found: VersionCopies, show: Callable[[VersionCopies], object]) -> VersionCopies:
        old = OldFailures(found.hosts, time.monotonic())
        while True:
            show(found)
            if is_held(found):
                return found
            why = replace(found, hosts=old.as_waiting(found.hosts, time.monotonic())).obstacle
            if self._withdrawn:
                why = f"it is no longer served: {self._withdrawn[0]}"
            elif not found.wanted:
                why = "its copies are no longer kept"
            elif self._is_late():
                why = why or f"{self._limit_s:g} s have passed"
            if why:
                raise NotPushed(not_held(found, why, self._request.tag))
            self._cancel.wait(POLL_S)
            try:
                found = self._client.copies(found.file.versioned, deadline_s=ASK_S)
            except Unavailable as error:
                _log.info("cannot ask the trackers for copies: %s", error)

    def _is_late(self) -> bool:
        """Raises :class:`Cancelled`."""
        if self._cancel.is_set():
            raise Cancelled(CANCELLED)
        return time.monotonic() >= self._began_s + self._limit_s


def is_held(found: VersionCopies) -> bool:
    """The copy on this machine does not stand in for one that another host is still fetching."""
    others = [one.state for one in found.hosts if one.peer != found.apart]
    possible = len(others) - others.count(RolloutState.FAILED)
    return found.is_complete and others.count(RolloutState.HAS) >= min(found.wanted, possible)


def _matches(agent: AgentRecord, on: str | None) -> bool:
    return labels_of(on or "").items() <= {**agent.labels, HOST_LABEL: agent.host}.items()


def _local_agent(named: str | None) -> str:
    """The peer id of this machine's agent; empty: none answers."""
    for place in sockets_of(named):
        try:
            return str(LocalAgent(place).about().get("peer", ""))
        except AgentFailed:
            continue
    return ""


def _tagged(client: TrackerClient, name: str, tag: str | None) -> int:
    """The version that has this tag; 0: none."""
    return 0 if tag is None else dict(client.lookup(name).tags).get(tag, 0)


def _move(client: TrackerClient, record: FileRecord, tag: str, at_start: int) -> int:
    """Move the tag, unless a newer release has overtaken this one. Returns where it was."""
    now = _tagged(client, record.name, tag)
    if now != at_start and now > record.version:
        raise Conflict(
            f"{record.versioned} is held, but {record.name}@{tag} was moved to the newer v{now} "
            f"meanwhile and stays there"
        )
    return client.tag(record.name, tag, record.version, expected=now).before


def too_few(request: PushRequest, matching: int, live: int) -> str:
    """Why a push does not begin, and what to do."""
    start = "Start 'p2p-cluster agent' on the hosts that should keep it, or on this one"
    if not live:
        return f"no agent runs that could keep it; nothing was published. {start}"
    if not matching:
        return (
            f"no agent has the labels {request.on}; nothing was published. 'p2p-cluster agents' "
            f"shows their labels"
        )
    there = "1 agent runs" if matching == 1 else f"{matching} agents run"
    return (
        f"{request.copies} copies are wanted, and {there}{f' with {request.on}' * bool(request.on)}"
        f"; nothing was published. Start 'p2p-cluster agent' on more hosts, or ask for fewer copies"
    )


def not_held(found: VersionCopies, why: str, tag: str | None) -> str:
    """Why a push has failed, with the hosts that lack their copy."""
    lacking = [one for one in found.hosts if one.state is not RolloutState.HAS]
    hosts = f" ({described(lacking)})" if lacking else ""
    stays = "" if tag is None else f"; the tag {tag} was not moved"
    return (
        f"{found.file.versioned} has {found.held} of {found.wanted} copies: {why}{hosts}{stays}. "
        f"Repeat the push to continue"
    )


def described(hosts: Sequence[RolloutHost]) -> str:
    """``gpu1: no room for 4 GB; gpu2: fetching, 45 %``."""
    texts = [
        f"{one.host}: {one.message or one.state}"
        + f", {one.percent} %" * (one.state is RolloutState.FETCHING)
        for one in hosts[:NAMED_MAX]
    ]
    return "; ".join([*texts, *[f"{len(hosts) - NAMED_MAX} more"] * (len(hosts) > NAMED_MAX)])
