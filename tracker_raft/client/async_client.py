"""The calls of :class:`~tracker_raft.TrackerClient` that applications use, for asyncio."""

from __future__ import annotations

import os
import random as random_module
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial

from tracker_raft.client.base import AddressesOrCluster
from tracker_raft.client.calls.arguments import OMITTED, LevelOrWord
from tracker_raft.client.calls.watch import Watch
from tracker_raft.client.page_results import Page, PeerPage
from tracker_raft.client.references import Reference
from tracker_raft.client.results import Tagged
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.tracker_status import TrackerStatus
from tracker_raft.client.transport.deadline import Clock
from tracker_raft.config import ClientConfig
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.fleet.client.release import Release
from tracker_raft.fleet.client.results import AgentRecord, Placement, Rollout, Undone
from tracker_raft.fleet.client.waiting import rollout_polls
from tracker_raft.identity.credentials import Credentials
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.records import FileRecord
from tracker_raft.settings import Settings
from tracker_raft.support.address import Address
from tracker_raft.support.arguments import Duration, Selector
from tracker_raft.support.async_wrappers import Opening, Wrapper
from tracker_raft.support.awaiting import polled
from tracker_raft.support.system import real_time as time


class AsyncTrackerClient(Wrapper[TrackerClient]):
    """A :class:`TrackerClient` for asyncio, with the same arguments, results and errors.

    Applications use these calls::

        lookup(reference)            find NAME, NAME@TAG, NAME@vN or a content id
        versions(name)               list the versions of a name
        files(prefix)                iterate over all names, or search them
        tag(reference, tag)          point a tag at a version
        untag(reference)             remove a tag
        remove(name)                 remove a name or one version
        watch(prefix)                iterate over changes as they happen
        peers(reference)             list the peers that serve a version
        status()                     read the state of a tracker

    The other members, by task::

        Names and versions: list
        The client itself: aclose, around, blocking
        Placements and rollouts: place, unplace, placements, agents, rollout, wait_for_rollout,
            retry_rollout, skip_host, undo_rollout, releases
        Copies: keep, copies

    Await its calls. ``files``, ``placements``, ``agents`` and ``watch`` work with ``async for``.
    Cancelling a task ends its call, but a cancelled write may still have happened. The calls for
    operators are on :attr:`blocking`. ``docs/library.md`` is the guide.

    Attributes:
        blocking: The blocking object. Use it in threads, and for the calls that this class lacks.

    Example:
        >>> async with AsyncTrackerClient(["127.0.0.1:7000"]) as client:
        ...     print((await client.lookup("models/a")).version)
        ...     async with client.watch("models/") as changes:
        ...         async for change in changes:
        ...             print(change)
    """

    def __init__(
        self,
        trackers: AddressesOrCluster | None = None,
        *,
        identity: str | os.PathLike[str] | Credentials | None = None,
        settings: Settings | None = None,
        deadline_s: Duration | None = None,
        config: ClientConfig | None = None,
        random: random_module.Random | None = None,
        clock: Clock = time.monotonic,
    ) -> None:
        self.blocking = TrackerClient(
            trackers,
            identity=identity,
            settings=settings,
            deadline_s=deadline_s,
            config=config,
            random=random,
            clock=clock,
        )

    async def lookup(
        self,
        name_or_content: Reference | bytes,
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> FileRecord:
        """Find one version by its reference or content id.

        Await it. :meth:`TrackerClient.lookup` describes the arguments and errors.
        """
        call = partial(self.blocking.lookup, name_or_content, level=level, deadline_s=deadline_s)
        return await self._awaited(call)

    async def versions(
        self,
        name: Reference,
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> tuple[FileRecord, ...]:
        """List the versions that the trackers keep of a name.

        Await it. :meth:`TrackerClient.versions` describes the arguments and errors.
        """
        call = partial(self.blocking.versions, name, level=level, deadline_s=deadline_s)
        return await self._awaited(call)

    async def list(
        self,
        prefix: str = "",
        *,
        after: str = "",
        limit: int = 100,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> Page:
        """List one page of names in byte order.

        Await it. :meth:`TrackerClient.list` describes the arguments and errors.
        """
        call = partial(
            self.blocking.list, prefix, after=after, limit=limit, level=level, deadline_s=deadline_s
        )
        return await self._awaited(call)

    def files(
        self,
        prefix: str = "",
        *,
        match: str | None = None,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> AsyncIterator[FileRecord]:
        """Iterate over all names that start with a prefix, or search among them.

        Use it in ``async for``. :meth:`TrackerClient.files` describes the arguments and errors.
        """
        return self._listed(
            partial(self.blocking.files, prefix, match=match, level=level, deadline_s=deadline_s)
        )

    def watch(
        self,
        prefix: Reference = "",
        *,
        place: Sequence[int] | None = None,
        from_index: int | None = None,
        from_position: int = 0,
        idle_s: Duration | None = None,
        deadline_s: Duration | None = None,
    ) -> Opening[Watch]:
        """Iterate over the changes of names as they happen, in log order.

        Use it in ``async with``, or await it and later call ``aclose()``.
        :meth:`TrackerClient.watch` describes the arguments and errors.
        """
        call = partial(
            self.blocking.watch,
            prefix,
            place=place,
            from_index=from_index,
            from_position=from_position,
            idle_s=idle_s,
            deadline_s=deadline_s,
        )
        return Opening(self._awaited(call, keeps_deadline=True))

    async def peers(
        self,
        content: Reference | bytes,
        *,
        limit: int = 50,
        skip: int = 0,
        zone: str = "",
        level: LevelOrWord | None = None,
        deadline_s: Duration | None = None,
    ) -> PeerPage:
        """List the peers that serve a version, complete ones first.

        Await it. :meth:`TrackerClient.peers` describes the arguments and errors.
        """
        call = partial(
            self.blocking.peers,
            content,
            limit=limit,
            skip=skip,
            zone=zone,
            level=level,
            deadline_s=deadline_s,
        )
        return await self._awaited(call)

    async def tag(
        self,
        name: Reference,
        tag: str,
        version: int | None = None,
        *,
        expected: int | None = None,
        deadline_s: Duration | None = None,
    ) -> Tagged:
        """Point a tag at a version.

        Await it. :meth:`TrackerClient.tag` describes the arguments and errors.
        """
        call = partial(
            self.blocking.tag, name, tag, version, expected=expected, deadline_s=deadline_s
        )
        return await self._awaited(call)

    async def untag(
        self,
        name: Reference,
        tag: str | None = None,
        *,
        expected: int | None = None,
        deadline_s: Duration | None = None,
    ) -> FileRecord:
        """Remove a tag.

        Await it. :meth:`TrackerClient.untag` describes the arguments and errors.
        """
        call = partial(self.blocking.untag, name, tag, expected=expected, deadline_s=deadline_s)
        return await self._awaited(call)

    async def remove(
        self, name: Reference, *, expected: int | None = None, deadline_s: Duration | None = None
    ) -> tuple[FileRecord, ...]:
        """Remove a name with all its versions, or remove one version.

        Await it. :meth:`TrackerClient.remove` describes the arguments and errors.
        """
        call = partial(self.blocking.remove, name, expected=expected, deadline_s=deadline_s)
        return await self._awaited(call)

    async def keep(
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

        Await it. :meth:`TrackerClient.keep` describes the arguments and errors.
        """
        call = partial(
            self.blocking.keep,
            name,
            copies,
            on,
            apart=apart,
            or_fewer=or_fewer,
            check=check,
            inherited=inherited,
            deadline_s=deadline_s,
        )
        return await self._awaited(call)

    async def copies(self, name: Reference, *, deadline_s: Duration | None = None) -> VersionCopies:
        """Read which agents keep a version.

        Await it. :meth:`TrackerClient.copies` describes the arguments and errors.
        """
        call = partial(self.blocking.copies, name, deadline_s=deadline_s)
        return await self._awaited(call)

    async def place(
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

        Await it. :meth:`TrackerClient.place` describes the arguments and errors.
        """
        call = partial(
            self.blocking.place,
            name,
            on,
            copies,
            ttl_s,
            ahead=ahead,
            at_once=at_once,
            soak_s=soak_s,
            fetch_only=fetch_only,
            deadline_s=deadline_s,
        )
        return await self._awaited(call)

    async def unplace(
        self, name: Reference, on: Selector = OMITTED, *, deadline_s: Duration | None = None
    ) -> None:
        """End placements of a reference.

        Await it. :meth:`TrackerClient.unplace` describes the arguments and errors.
        """
        call = partial(self.blocking.unplace, name, on, deadline_s=deadline_s)
        return await self._awaited(call)

    def placements(
        self, prefix: str = "", *, deadline_s: Duration | None = None
    ) -> AsyncIterator[Placement]:
        """Iterate over the placements.

        Use it in ``async for``. :meth:`TrackerClient.placements` describes the arguments and
        errors.
        """
        return self._listed(partial(self.blocking.placements, prefix, deadline_s=deadline_s))

    def agents(self, *, deadline_s: Duration | None = None) -> AsyncIterator[AgentRecord]:
        """Iterate over the agents, including those that left within the last hour.

        Use it in ``async for``. :meth:`TrackerClient.agents` describes the arguments and errors.
        """
        return self._listed(partial(self.blocking.agents, deadline_s=deadline_s))

    async def rollout(self, name: Reference, *, deadline_s: Duration | None = None) -> Rollout:
        """Read how far the hosts of a placed reference are.

        Await it. :meth:`TrackerClient.rollout` describes the arguments and errors.
        """
        call = partial(self.blocking.rollout, name, deadline_s=deadline_s)
        return await self._awaited(call)

    async def wait_for_rollout(
        self,
        name: Reference,
        *,
        version: int | None = None,
        progress: Callable[[Rollout], object] | None = None,
        deadline_s: Duration | None = None,
    ) -> Rollout:
        """Wait until all live hosts of a placed reference run its version.

        Await it. :meth:`TrackerClient.wait_for_rollout` describes the arguments and errors.
        """
        polls = rollout_polls(
            self.blocking, name, version=version, progress=progress, deadline_s=deadline_s
        )
        return await polled(polls, lambda: self.blocking.wait_for_rollout)

    async def retry_rollout(self, name: Reference, *, deadline_s: Duration | None = None) -> int:
        """Let the hosts whose switch failed try again.

        Await it. :meth:`TrackerClient.retry_rollout` describes the arguments and errors.
        """
        call = partial(self.blocking.retry_rollout, name, deadline_s=deadline_s)
        return await self._awaited(call)

    async def skip_host(
        self, name: Reference, host: str, *, deadline_s: Duration | None = None
    ) -> int:
        """Let the rollouts of a reference go past a host, until that host works again.

        Await it. :meth:`TrackerClient.skip_host` describes the arguments and errors.
        """
        call = partial(self.blocking.skip_host, name, host, deadline_s=deadline_s)
        return await self._awaited(call)

    async def undo_rollout(
        self,
        name: Reference,
        *,
        version: int | None = None,
        unless_complete: bool = False,
        to: int | None = None,
        deadline_s: Duration | None = None,
    ) -> Undone:
        """Point a placed reference at its last good version again.

        Await it. :meth:`TrackerClient.undo_rollout` describes the arguments and errors.
        """
        call = partial(
            self.blocking.undo_rollout,
            name,
            version=version,
            unless_complete=unless_complete,
            to=to,
            deadline_s=deadline_s,
        )
        return await self._awaited(call)

    async def releases(
        self,
        name: Reference,
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> dict[str, tuple[Release, ...]]:
        """List the latest releases of a placed reference, or of all placed references of a name.

        Await it. :meth:`TrackerClient.releases` describes the arguments and errors.
        """
        call = partial(self.blocking.releases, name, level=level, deadline_s=deadline_s)
        return await self._awaited(call)

    async def status(
        self, tracker: str | Address | None = None, *, deadline_s: Duration | None = None
    ) -> TrackerStatus:
        """Read the status of one tracker.

        Await it. :meth:`TrackerClient.status` describes the arguments and errors.
        """
        call = partial(self.blocking.status, tracker, deadline_s=deadline_s)
        return await self._awaited(call)

    def _usual_deadline_s(self) -> float:
        return self.blocking.config.deadline_s
