"""Reads names, their versions and changes, their publishers and their peers."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.arguments import LevelOrWord, lookup_of
from tracker_raft.client.calls.pages import name_cursor, pages
from tracker_raft.client.calls.watch import Watch
from tracker_raft.client.decoding import Files, read_key, read_reply
from tracker_raft.client.page_results import Page, PeerPage
from tracker_raft.client.references import (
    Reference,
    check_prefix,
    check_same,
    colon_hint,
    name_of,
    reference_of,
)
from tracker_raft.client.swarm_client import learn_tickets
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.config import Address
from tracker_raft.errors import BadArgument, BadRequest, NotFound
from tracker_raft.protocol.changes import place_of
from tracker_raft.protocol.fields import content_bytes, parse_content_hex
from tracker_raft.protocol.files import List, Lookup, Versions
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.publishers import PublisherList, ReadPublishers
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.swarm import Peers
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
    in_seconds,
)

FILES_PAGE = 500
"""Names per page of :meth:`TrackerClient.files`. They have up to 1 KiB each, so together half the
limit of a frame."""
FileList = list[FileRecord]  # inside the class, ``list`` is a method


@checked_methods
class NameCalls(BaseClient):
    """The calls that read names."""

    def lookup(
        self,
        name_or_content: Reference | bytes,
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> FileRecord:
        """Find one version by its reference or content id.

        If several names have the content id, the call returns the first name, in its newest version
        with that id.

        Args:
            name_or_content: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id.
            level: How fresh the answer must be. ``"linearizable"`` includes every acknowledged
                write, ``"session"`` all that this client has seen, and ``"local"`` whatever one
                tracker has.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The :class:`FileRecord` of the version. Its ``tags`` has all tags of the name, and is
            empty in a look-up by content id.

        Raises:
            NotFound: The name or version does not exist.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> record = client.lookup("models/a@stable")
        """
        given = name_or_content
        if not isinstance(name_or_content, bytes | bytearray | memoryview):
            name_or_content = reference_of(name_or_content)
        operation = lookup_of(name_or_content)
        try:
            reply = self.call(operation, level=level, deadline_s=deadline_s)
        except NotFound as error:
            error.message += colon_hint(name_or_content)
            error.args = (error.message,)
            raise
        files = read_key(operation, reply, "files", Files)
        if not files:
            raise NotFound(f"no file {name_or_content!r}")
        found = _newest_first(files)[0]
        check_same(given, found)
        return found

    def lookup_all(
        self,
        content: bytes | str,
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> FileList:
        """Return every name and version that has ``content``, sorted by name, newest version first.

        Raises :class:`NotFound` if there is none.
        """
        operation = Lookup(content=content_bytes(content))
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return _newest_first(read_key(operation, reply, "files", Files))

    def list(
        self,
        prefix: str = "",
        *,
        after: str = "",
        limit: int = 100,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> Page:
        """List one page of names in byte order. :meth:`files` reads all pages.

        Args:
            prefix: Take only names that start with this text.
            after: Start after this name, which is the last name of the previous page.
            limit: The size of the page, from 1 to 1000.
            level: How fresh the answer must be. ``"linearizable"`` includes every acknowledged
                write, ``"session"`` all that this client has seen, and ``"local"`` whatever one
                tracker has.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            A :class:`Page` with the newest version of each name. Iterating gives this page only.

        Raises:
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> page = client.list("models/", limit=10)
        """
        check_prefix(prefix)
        operation = List(prefix, after, limit)
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return read_reply(operation, reply, Page, index=reply.index)

    def files(
        self,
        prefix: str = "",
        *,
        match: str | None = None,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> Iterator[FileRecord]:
        """Iterate over all names that start with a prefix, or search among them.

        A name that exists during the whole iteration appears exactly once. A name that is published
        meanwhile may be missing.

        Args:
            prefix: Take only names that start with this text.
            match: Take only names that contain this text, ignoring case. With the wildcards ``*``,
                ``?`` or ``[...]`` it must match the whole name, and ``*`` also matches ``/``. None
                and ``""`` take all names.
            level: How fresh the answer must be. ``"linearizable"`` includes every acknowledged
                write, ``"session"`` all that this client has seen, and ``"local"`` whatever one
                tracker has.
            deadline_s: The time for each page of the answer. None uses the default of the client.

        Returns:
            An iterator over the newest :class:`FileRecord` of each name.

        Raises:
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> names = [file.name for file in client.files("models/")]
            >>> reports = [file.name for file in client.files(match="*report*.pdf")]
        """
        check_prefix(prefix)
        call = partial(self.call, level=level, deadline_s=deadline_s)
        make = partial(List, prefix, limit=FILES_PAGE, match=match or "")
        for _, page in pages(call, make, "files", FileRecord, lambda one: (one.name,), name_cursor):
            yield from page

    def versions(
        self,
        name: Reference,
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> tuple[FileRecord, ...]:
        """List the versions that the trackers keep of a name.

        Args:
            name: The name, or any reference or record of it.
            level: How fresh the answer must be. ``"linearizable"`` includes every acknowledged
                write, ``"session"`` all that this client has seen, and ``"local"`` whatever one
                tracker has.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The :class:`FileRecord` of each version, oldest first.

        Raises:
            NotFound: The name or version does not exist.
            UnknownOperation: The tracker runs a release before 0.2.0.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> numbers = [one.version for one in client.versions("models/a")]
        """
        found: tuple[FileRecord, ...] = ()
        deadline = Deadline(
            self.config.deadline_s if deadline_s is None else in_seconds(deadline_s)
        )
        while True:
            operation = Versions(name_of(name), found[0].version if found else 0)
            left_s = deadline.rest() if found else deadline_s
            reply = self.call(operation, level=level, deadline_s=left_s)
            found = (page := read_key(operation, reply, "files", Files)) + found
            if not page or not reply.body.get("more"):
                for one in found:
                    check_same(name, one)
                return tuple(replace(one, tags=found[-1].tags) for one in found)

    def watch(
        self,
        prefix: Reference = "",
        *,
        place: Sequence[int] | None = None,
        from_index: int | None = None,
        from_position: int = 0,
        idle_s: Duration | None = None,
        deadline_s: Duration | None = None,
    ) -> Watch:
        """Iterate over the changes of names as they happen, in log order.

        Args:
            prefix: Take only names that start with this text. ``NAME@TAG``, ``NAME@vN`` and a
                record take only the changes of that tag or version.
            place: Continue from the ``place`` of an earlier watch, or the ``next`` of a change.
            from_index: The log index to start from. None starts now. To get all changes after a
                listing, pass the ``index`` of its :class:`Page` plus 1.
            from_position: The position within that index.
            idle_s: End after this time without a change. None never ends.
            deadline_s: Fail when no tracker has answered for this time. With None, the watch
                outlasts every outage once a tracker has answered this client.

        Returns:
            A :class:`Watch` that gives each :class:`Change` once. Close it, or use it in a ``with``
            statement. Closing the client closes it too.

        Raises:
            Compacted: The trackers no longer keep the changes from that position.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> with client.watch("models/", idle_s="1m") as changes:
            ...     for change in changes:
            ...         print(change)
        """
        prefix = reference_of(prefix)
        if place is not None:
            if from_index is not None or from_position:
                raise BadArgument("place and from_index or from_position are given; omit one")
            from_index, from_position = place_of(place)
        if from_index is None:
            if from_position:
                raise BadRequest(f"from_position is {from_position} without a from_index")
            from_index = (
                self.list(prefix.partition("@")[0], limit=1, deadline_s=deadline_s).index + 1
            )
        return Watch(
            self._requester.sibling(),
            prefix,
            (from_index, from_position),
            config=self.config,
            idle_s=in_seconds(idle_s),
            deadline_s=self.config.deadline_s if deadline_s is None else in_seconds(deadline_s),
            clock=self._clock,
            among=self._watches,
            lasts=deadline_s is None,
        )

    def peers(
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

        In a cluster with an identity, the call also gets or renews this client's ticket, which
        peers ask for before they send the content.

        Args:
            content: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. An unknown id
                has no peers.
            limit: The size of the page, from 1 to 200.
            skip: Rotate the list, so that callers with different values get different peers.
            zone: List the peers of this zone before all others. Trackers before 0.9.0 ignore it.
            level: How fresh the answer must be: ``"linearizable"``, ``"session"`` or ``"local"``.
                None means linearizable for a name, and local for a content id.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            A :class:`PeerPage`. Iterating gives up to ``limit`` of its ``total`` peers.

        Raises:
            NotFound: The name or version does not exist.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> addresses = [one.address for one in client.peers("models/a@stable")]
        """
        call: Callable[..., Reply] = partial(self.call, deadline_s=deadline_s)
        given = content
        if not isinstance(content, bytes | bytearray | memoryview):
            content = reference_of(content)
        if isinstance(content, str) and parse_content_hex(content) is None:
            # The look-up and the listing share one deadline.
            call = partial(self._call, deadline=self._deadline(deadline_s))
            level = level or Level.LINEARIZABLE
            record = self.lookup(content, level=level, deadline_s=deadline_s)
            check_same(given, record)
            content = record.content
        level = level or Level.LOCAL
        found, tickets = content_bytes(content), self._tickets
        due = tickets is not None and tickets.is_due(found)
        operation = Peers(found, limit, skip, due, zone)
        if due and tickets is not None and not tickets.of(found) and level is Level.LOCAL:
            level = Level.SESSION  # the tracker has to know the name that was looked up
        reply = call(operation, level=level)
        if tickets is not None:
            read_reply(operation, reply, partial(learn_tickets, tickets, content=found))
        return read_reply(operation, reply, PeerPage)

    def publisher_lists(
        self, namespace: str, *, deadline_s: Duration | None = None
    ) -> tuple[PublisherList, ...]:
        """Return a namespace's signed lists of publishers as the trackers have them, the newest
        last. They are not verified."""
        operation = ReadPublishers(namespace)

        def read(body: dict[str, Any]) -> tuple[PublisherList, ...]:
            return tuple(PublisherList.parse(namespace, data) for data in body["lists"])

        return read_reply(operation, self.call(operation, deadline_s=deadline_s), read)


def lookup_at(client: BaseClient, tracker: Address, name: str, deadline_s: float) -> FileRecord:
    """Look ``name`` up as a linearizable ``lookup`` does, but ask only ``tracker``, and once."""
    operation = lookup_of(name)
    reply = client._requester.ask(tracker, operation, client._deadline(deadline_s))
    if not (files := read_key(operation, reply, "files", Files)):
        raise NotFound(f"no file {name!r}")
    return _newest_first(files)[0]


def _newest_first(files: Sequence[FileRecord]) -> list[FileRecord]:
    return sorted(files, key=lambda record: (record.name, -record.version))
