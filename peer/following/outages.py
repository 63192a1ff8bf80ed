"""Keeps a subscriber going through outages.

Rules
-----
* A subscriber *runs* once a tracker has answered it, or once it has a version. From then on, only
  its caller's deadline lets an outage end it. Before, silence may mean a wrong address.
* A subscriber that cannot get the present version at its start begins with the one that it kept.
* It forgets that version when the trackers refuse the name.
"""

from __future__ import annotations

from collections.abc import Generator
from contextlib import closing, suppress
from dataclasses import replace
from typing import Final, Protocol

from peer.files.destination import NewerCopy
from peer.following.last_version import KeptVersion, LastVersionFile
from peer.following.name_lookups import after_first
from peer.following.options import LOG, FollowingPeer, FollowOptions
from peer.following.versions import Failure, Versions
from peer.progress import Fetched
from peer.tasks import Cancel
from peer.trackers import Trackers
from peer.transfer.download.request import FetchRequest
from tracker_raft.client.transport.outages import (
    NO_ANSWER,
    RETRY_S,
    Outage,
    Trouble,
    reporting_outages,
)
from tracker_raft.errors import Forbidden, NoTracker, NotTrusted, P2PError, Refused
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.hints import complete
from tracker_raft.support.system.cancel import interrupted_by

START_S: Final = 3.0
"""How long a subscriber that has kept a version waits for the trackers before it begins with
that."""


class Destination(Protocol):
    """The place where a subscriber has its files."""

    kept: LastVersionFile

    def fetch(self, request: FetchRequest) -> Fetched: ...

    def reopen(self, kept: KeptVersion, stop: Cancel) -> Fetched:
        """Check the files of a kept version, and ask no tracker. Raises :class:`P2PError`."""


class OutageRetry:
    """Gives the versions that the trackers name, across their outages. One thread uses it."""

    def __init__(
        self, peer: FollowingPeer, client: Trackers, options: FollowOptions, to: Destination
    ) -> None:
        self.last: Fetched | None = None
        """The version that was given last, and is not given again."""
        self._peer, self._fetcher = peer, peer.fetcher
        self._client, self._options, self._to = client, options, to
        self.outage, self._fetches = Outage(LOG, options.name), Trouble(LOG, options.name)
        self._start = Trouble(LOG, options.name)
        self._has_answer = self._has_looked_back = self._is_absent = False

    def versions(self, stop: Cancel) -> Generator[Fetched]:
        """Yield each version until ``stop`` is set. Raises as
        :func:`peer.following.blocking.follow`."""
        with closing(self._versions(stop)) as versions:
            while True:
                try:
                    with interrupted_by(stop), reporting_outages():
                        fetched = next(versions, None)
                except P2PError as error:
                    if stop.is_set():
                        return
                    complete(error, self._client._selecting)
                    raise
                if fetched is None:
                    return
                self.last = fetched
                yield fetched

    def start_again(self, after: Fetched | None = None) -> None:
        """Give the same versions once more, except ``after``, which the program has."""
        self.last, self._has_answer, self._has_looked_back = after, True, False

    def _versions(self, stop: Cancel) -> Generator[Fetched]:
        options = self._options
        if self.last is None and self._starts_alone():
            yield from self._begin_with_kept(stop)
        while not stop.is_set():
            try:
                yield from self._while_answered(stop)
                return
            except Forbidden:
                self._to.kept.forget()
                raise
            except NO_ANSWER as error:
                yield from self._begin_with_kept(stop)
                if options.offline and self.last is not None:
                    return
                runs = self._has_answer or self.last or not isinstance(error, NoTracker)
                if options.offline or options.deadline_s is not None or not runs:
                    raise
                self.outage.failed(error)
                stop.wait(RETRY_S)

    def _starts_alone(self) -> bool:
        """Return whether only the subscriber has a version, and no tracker answers soon."""
        options, host = self._options, self._fetcher.sources.host
        if options.fresh or options.offline or self._to.kept.read() is None:
            return False
        if not options.seed and host.binding(options.name) is not None:
            return False
        with suppress(Refused):
            try:
                self._client.lookup(options.name, deadline_s=START_S)
            except NO_ANSWER as error:
                self.outage.failed(error)
                return True
        return False

    def _while_answered(self, stop: Cancel) -> Generator[Fetched]:
        options = replace(self._options, on_wait=self._waits)
        if self.last is not None and self.last.binding_age_s is None:
            options = replace(options, signed_by=after_first(options.signed_by))
        run = Versions(self._peer, self._client, options, self._to.fetch, stop, self._heard)
        with closing(run.after(self.last)) as outcomes:
            for outcome in outcomes:
                if isinstance(outcome, Failure):
                    self._failed(*outcome)
                    yield from self._begin_with_kept(stop)
                else:
                    self._is_absent = False
                    self._fetches.ended(f"v{outcome.version} has arrived")
                    yield outcome

    def _heard(self, has_answer: bool) -> None:
        if has_answer:
            self._has_answer = True
            self.outage.answered()
        elif not self._options.offline:
            self.outage.failed("the version on this machine is in use")

    def _failed(self, record: FileRecord, error: P2PError) -> None:
        complete(error, self._client._selecting)
        if isinstance(error, NewerCopy):
            self._fetches.began(str(error), (NewerCopy, record.content))
        if self._options.on_failed is not None:
            self._options.on_failed(record, error)
        elif not isinstance(error, NewerCopy):
            text = f"cannot fetch v{record.version}, and keeps trying: {error}"
            self._fetches.began(text, record.content)

    def _waits(self, present: FileRecord | None) -> None:
        self._fetches.ended("that version is no longer wanted")
        was_absent, self._is_absent = self._is_absent, present is None
        if present is None:
            self._to.kept.forget()
        if self._options.on_wait is not None:
            self._options.on_wait(present)
        elif self._is_absent and not was_absent:
            name = self._options.name
            LOG.warning("%s is not published; waiting for it. Check the name and tag", name)

    def _begin_with_kept(self, stop: Cancel) -> Generator[Fetched]:
        if self.last is None and not self._options.fresh and (kept := self.reopen(stop)):
            assert kept.record is not None
            self._options.on_version(kept.record)
            yield kept

    def reopen(self, stop: Cancel) -> Fetched | None:
        """Return the version of an earlier run, if it is intact. Only the first call does."""
        has_looked, self._has_looked_back = self._has_looked_back, True
        if has_looked or (kept := self._to.kept.read()) is None:
            return None
        version = kept.record.version
        try:
            self._fetcher.resolver.check_kept(kept.record, self._options.signed_by)
            fetched = self._to.reopen(kept, stop)
        except P2PError as error:
            complete(error, self._client._selecting)
            why = error if isinstance(error, NotTrusted) else f"{kept.path} has changed or is gone"
            self._start.began(f"cannot begin with v{version} of the last run: {why}", "fails")
            return None
        self._start.began(f"begins with v{version}, which the last run has kept")
        return replace(fetched, record=kept.record, binding_age_s=kept.age_s)
