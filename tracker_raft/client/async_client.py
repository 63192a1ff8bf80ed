"""The calls of :class:`~tracker_raft.TrackerClient` that applications use, for asyncio."""

from __future__ import annotations

from typing import Any

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.fleet.client.waiting import rollout_polls
from tracker_raft.support.async_wrappers import (
    Wrapper,
    arguments_of,
    awaitable,
    listing,
    opening,
    polling,
)
from tracker_raft.support.member_groups import grouped


@grouped({"The client itself": "aclose around blocking"}, twin=TrackerClient)
class AsyncTrackerClient(Wrapper[TrackerClient]):
    """A :class:`TrackerClient` for asyncio, with the same arguments, results and errors.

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

    @arguments_of(TrackerClient)
    def __init__(self, *arguments: Any, **named: Any) -> None:
        self.blocking = TrackerClient(*arguments, **named)

    def _usual_deadline_s(self) -> float:
        return self.blocking.config.deadline_s

    lookup = awaitable(TrackerClient.lookup)
    versions = awaitable(TrackerClient.versions)
    list = awaitable(TrackerClient.list)
    files = listing(TrackerClient.files)
    watch = opening(TrackerClient.watch, lambda watch: watch)
    peers = awaitable(TrackerClient.peers)

    tag = awaitable(TrackerClient.tag)
    untag = awaitable(TrackerClient.untag)
    remove = awaitable(TrackerClient.remove)
    keep = awaitable(TrackerClient.keep)
    copies = awaitable(TrackerClient.copies)

    place = awaitable(TrackerClient.place)
    unplace = awaitable(TrackerClient.unplace)
    placements = listing(TrackerClient.placements)
    agents = listing(TrackerClient.agents)
    rollout = awaitable(TrackerClient.rollout)
    wait_for_rollout = polling(TrackerClient.wait_for_rollout, rollout_polls)
    retry_rollout = awaitable(TrackerClient.retry_rollout)
    skip_host = awaitable(TrackerClient.skip_host)
    undo_rollout = awaitable(TrackerClient.undo_rollout)
    releases = awaitable(TrackerClient.releases)

    status = awaitable(TrackerClient.status)
