"""Fetch a name, and each version that replaces it: :func:`follow`."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

from peer.fetching.cancelling import cancellable
from peer.fetching.catching_up import Pace
from peer.fetching.follower import Following
from peer.fetching.superseded import CancelWhenSuperseded, History
from peer.files.destination import partials_of_others
from peer.files.partial import remove_left
from peer.files.written import WrittenVersions
from peer.node import Peer, fetcher_of
from peer.progress import Fetched, Progress
from peer.tasks import Cancel
from peer.transfer.download.downloader import DownloadOptions
from peer.transfer.download.latest_version import RETRY_S, Follow, check_followed
from peer.transfer.download.request import FetchRequest
from tracker_raft.client import OriginState, TrackerClient
from tracker_raft.client.trust.decision import ANYBODY, signers_of
from tracker_raft.errors import BadRequest, LocalError, NotFound, NotTrusted, P2PError
from tracker_raft.protocol.commands import PIECE_BYTES_MIN, ContentId, FileRecord
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.system import real_time as time

LINK_S: Final = 0.1
"""The interval at which a follower checks this host's link, for a name whose hosts take turns to
switch."""
ORIGIN_RETRY_MAX_S: Final = 300.0
"""The longest pause before a failed read of an origin is repeated. It is long because the origin
may be large, and its hash wrong."""
_NO_CONTENT: Final = ContentId(bytes(32))

_log = logging.getLogger(__name__)


class _Link(Cancel):
    """Follows this host's link for a name whose hosts take turns to switch.

    It also serves as the cancellation token of a :class:`Follow`. It counts as set when ``cancel``
    is, and while the link decides the version.
    """

    def __init__(self, peer: Peer, name: str, cancel: Cancel, *, fresh: bool) -> None:
        super().__init__()
        self._peer, self._name, self._cancel, self._fresh = peer, name, cancel, fresh

    def version(self) -> FileRecord | None:
        """Return the version that this host's link gives, or None if the trackers decide the
        version."""
        return None if self._fresh else self._peer.host.linked(self._name)

    def is_set(self) -> bool:
        return self._cancel.is_set() or self.version() is not None

    @contextmanager
    def waking(self, wake: Callable[[], object]) -> Iterator[None]:
        with self._cancel.waking(wake):
            yield

    def follow(
        self,
        follower: Follow,
        signed_by: str | Sequence[str],
        deadline_s: float | None,
        on_wait: Callable[[FileRecord | None], object] | None,
    ) -> Iterator[FileRecord]:
        """Yield each verified version that ``follower`` has not fetched, for as long as this host's
        link decides the version."""
        notified: tuple[bytes | None] | None = None
        while not self._cancel.is_set() and (linked := self.version()) is not None:
            record = None
            with suppress(NotFound):
                record = self._peer.resolve(
                    self._name, signed_by=signed_by, offline=False, deadline_s=deadline_s
                ).record
                signed_by = _after_first(signed_by)
            if record is not None and not follower.is_fetched(record):
                yield record
            content = None if record is None else record.content
            is_idle = record is None or follower.is_fetched(record)
            if on_wait is not None and is_idle and notified != (content,):
                notified = (content,)
                on_wait(record)
            retry_at_s = time.monotonic() + RETRY_S
            while self.version() == linked and time.monotonic() < retry_at_s:
                if self._cancel.wait(LINK_S):
                    return


def iterator(
    name: str,
    dest: str | os.PathLike[str] | None,
    owner: Callable[[], AbstractContextManager[Peer]],
    cancel: threading.Event | None,
    *,
    signed_by: str | Sequence[str],
    progress: Callable[[Progress], object] | None,
    **options: Any,
) -> Following:
    """Return :func:`follow` as the iterator that programs get. ``owner`` gives it its peer."""

    def versions(peer: Peer, stop: Cancel, last: Fetched | None) -> Generator[Fetched, None, None]:
        def report(moment: Progress) -> None:
            if progress is not None:
                progress(moment)
            if cancel is not None and cancel.is_set():  # the callback may have set it
                stop.set()

        def note_absence(present: FileRecord | None) -> None:
            if present is None:
                _log.warning("%s is not published; waiting for it. Check the name and tag", name)

        return follow(
            name,
            dest,
            peer=peer,
            client=peer.client,
            signed_by=signed_by if last is None else _after_first(signed_by),
            progress=report,
            on_wait=note_absence,
            cancel=stop,
            after=last,
            **options,
        )

    return Following(name, owner, versions, cancel)


def follow(
    name: str,
    dest: str | os.PathLike[str] | None = None,
    *,
    peer: Peer,
    client: TrackerClient,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    link: bool = False,
    seed: bool = False,
    progress: Callable[[Progress], object] | None = None,
    on_failed: Callable[[FileRecord, P2PError], object] | None = None,
    on_wait: Callable[[FileRecord | None], object] | None = None,
    on_version: Callable[[FileRecord], object] = lambda record: None,
    on_withdrawn: Callable[[str], object] | None = None,
    stall_timeout_s: float | None = None,
    deadline_s: float | None = None,
    cancel: threading.Event | None = None,
    after: Fetched | None = None,
) -> Generator[Fetched, None, None]:
    """Fetch ``name`` or ``name@tag`` to ``dest``, then each version that replaces it. Each version
    is yielded once it is complete. Ends when ``cancel`` is set. A name that is bound to an origin
    is read there, as by :meth:`Peer.fetch`.

    ``fresh`` and ``offline`` are for the first version; offline, it is the only one. Without
    ``fresh``, a name that is placed on this host with a limit follows its link.
    ``signed_by``, ``link``: see :meth:`Peer.fetch`.
    ``on_failed`` gets the error of a failed fetch, which is then retried.
    :mod:`peer.fetching.catching_up` says when a fetch is given up for another version.
    ``on_wait``: see :class:`Follow`.
    ``on_version`` gets each record before its version is yielded.
    ``on_withdrawn`` is called when a version served by ``seed`` is withdrawn, but not replaced.
    ``stall_timeout_s`` is for each fetch, ``deadline_s`` for silence of all trackers.
    ``after`` is the last version of an earlier run, which this run does not repeat.

    Raises :class:`BadRequest`, :class:`LocalError`, :class:`NotTrusted`, and
    :class:`~tracker_raft.errors.Unavailable` when no tracker answered for that long.
    """
    with cancellable(cancel, progress) as (token, report), ExitStack() as held:
        claim = cache(partial(_claim, held))
        served: list[bytes] = []
        stop = token or Cancel()
        placed = _Link(peer, check_followed(name), stop, fresh=fresh)
        follower = Follow(client, name, deadline_s=deadline_s, on_wait=on_wait, cancel=placed)
        pace, history = Pace(), History(client, follower.name)
        offline = peer.is_offline(fresh, offline)
        if after is not None:
            if offline:
                return
            pace.delivered.append(after.content)
            follower.fetched(
                after.record or FileRecord(follower.name, 1, after.content, 0, 1, PIECE_BYTES_MIN)
            )
        elif offline or (not fresh and not seed and peer.has(follower.name)):
            first = None
            with suppress(NotFound):
                first = peer.resolve(
                    follower.name,
                    signed_by=signed_by,
                    fresh=fresh,
                    offline=offline,
                    deadline_s=deadline_s,
                )
            if first is not None and first.record is not None and first.is_local:
                here = first.record
                fetched = _fetch(
                    peer, here.versioned, dest, offline=True, link=link, seed=seed, cancel=token
                )
                follower.fetched(here)
                pace.delivered.append(here.content)
                claim(fetched.path)
                on_version(here)
                yield replace(fetched, tag_version=first.tag_version)
            if offline:
                return
        binding = _Binding(client, follower.name)

        def versions() -> Iterator[FileRecord | None]:
            signers = signed_by
            while not stop.is_set():
                for linked in placed.follow(follower, signers, deadline_s, on_wait):
                    signers = _after_first(signers)
                    yield linked
                for verified in _verified(follower, peer, signers):
                    signers = signers if verified is None else _after_first(signers)
                    if placed.version() is None:
                        yield verified

        for published in versions():
            if (record := published or binding.due()) is None:
                continue
            if cancel is not None and cancel.is_set():
                return
            served.clear()
            history.skip_to(follower.place)
            superseded = CancelWhenSuperseded(
                client,
                follower.name,
                published,
                token,
                report,
                pace=pace,
                history=history,
                linked=placed.version,
            )
            # The trackers may have removed the version that a link still gives.
            by_version = published is not None and placed.version() is None
            signers = signed_by if published is None else _after_first(signed_by)
            try:
                fetched = _fetch(
                    peer,
                    record.versioned if by_version else follower.name,
                    dest,
                    superseded.confirm,
                    known=record if by_version else None,
                    signed_by=() if by_version else signers,
                    link=link,
                    seed=seed,
                    progress=superseded,
                    stall_timeout_s=stall_timeout_s,
                    cancel=superseded,
                    on_withdrawn=partial(_withdrawn, served, record.content, on_withdrawn),
                )
            except P2PError as error:
                is_final = isinstance(error, BadRequest | LocalError | NotTrusted)
                is_final = is_final and not superseded.is_set()  # else it was interrupted
                if is_final and (published or not _is_of_origin(error)):
                    raise
                if cancel is not None and cancel.is_set():
                    return
                if superseded.is_set():
                    follower.look_again()
                else:
                    binding.failed()
                    if on_failed is not None:
                        on_failed(record, error)
                continue
            pace.finished(fetched.content, superseded.present)
            _remove_given_up(fetched)
            served.append(record.content)
            if not published:
                record = binding.read(record, fetched)
                if follower.is_fetched(record):
                    continue
            elif fetched.content != record.content:  # the link has just moved
                follower.fetched(replace(record, content=_NO_CONTENT))
                continue
            follower.fetched(record)
            claim(fetched.path)
            on_version(record)
            yield fetched


def _claim(held: ExitStack, place: Path) -> None:
    if not held.enter_context(WrittenVersions(place).claimed()):
        _log.warning(
            "another follower writes to %s, so its files may change while you read them. Give "
            "each follower its own destination",
            place,
        )


def _fetch(
    peer: Peer,
    name: str,
    dest: str | os.PathLike[str] | None,
    confirm: Callable[[], object] = lambda: None,
    **options: Any,
) -> Fetched:
    """Replace what earlier versions wrote at ``dest``, and keep every other file."""
    request = FetchRequest(name, DownloadOptions(confirm=confirm), dest, follows=True, **options)
    return fetcher_of(peer).fetch(request)


class _Binding:
    """Tracks a follower's reads of a name that is still at its origin. Only a peer that seeds
    publishes what it has read, so other followers must remember it."""

    def __init__(self, client: TrackerClient, name: str) -> None:
        self._client, self._name = client, name
        self._read: tuple[str, bytes] | None = None
        self._tried: tuple[str, bytes] | None = None
        self._failures, self._retry_at_s = 0, 0.0

    def due(self) -> FileRecord | None:
        """Return a placeholder record if the name's origin should be read now, and otherwise
        None."""
        if (state := self._state()) is None or (state.url, state.draft) == self._read:
            return None
        if (tried := (state.url, state.sha256)) != self._tried:
            self._tried, self._failures = tried, 0
        elif self._failures and time.monotonic() < self._retry_at_s:
            return None
        return FileRecord(self._name, 1, _NO_CONTENT, 0, 1, PIECE_BYTES_MIN)

    def failed(self) -> None:
        self._retry_at_s = time.monotonic() + backoff_s(self._failures, RETRY_S, ORIGIN_RETRY_MAX_S)
        self._failures += 1

    def read(self, stand_in: FileRecord, fetched: Fetched) -> FileRecord:
        """Record a successful read of the origin. Return the published version, or else
        ``stand_in`` with the content that was read."""
        state, self._failures = self._state(), 0
        self._read = None if state is None else (state.url, state.draft)
        with suppress(P2PError):
            if (record := self._client.lookup(self._name)).content == fetched.content:
                return record
        return replace(stand_in, content=fetched.content, size=fetched.bytes)

    def _state(self) -> OriginState | None:
        with suppress(P2PError):  # the watch reports trackers that do not answer
            return None if "@" in self._name else self._client.origin(self._name).origin
        return None


def _is_of_origin(error: P2PError) -> bool:
    """Whether the origin has failed, and not this machine."""
    from peer.transfer.origin.files import OriginError  # only followers of an origin load it

    return isinstance(error, OriginError)


def _verified(
    follower: Follow, peer: Peer, signed_by: str | Sequence[str]
) -> Iterator[FileRecord | None]:
    """Yield each version that ``follower`` reports after checking its signature, and None while the
    name is not published. The signer ``any`` applies only to the first version."""
    signers = signers_of(signed_by)
    for record in follower.with_absences():
        if record is None:
            if peer.has(follower.name):
                with suppress(P2PError):  # the refusal ends what this host remembers of it
                    peer.resolve(follower.name, fresh=True)
            yield None
            continue
        try:
            newest = peer.verified(record, follower.name, signers)
        except NotFound:
            continue  # it was removed meanwhile
        signers = _after_first(signers)
        yield newest


def _after_first(signed_by: str | Sequence[str]) -> tuple[str, ...]:
    signers = signers_of(signed_by)
    return () if ANYBODY in signers else signers


def _remove_given_up(fetched: Fetched) -> None:
    """Remove the partials of abandoned versions; no fetch will resume them."""
    for left in partials_of_others(fetched.path, fetched.content):
        remove_left(left)


def _withdrawn(
    served: list[bytes],
    content: bytes,
    on_withdrawn: Callable[[str], object] | None,
    reason: str,
) -> None:
    """Forward the reason, unless a newer version has replaced ``content``."""
    if on_withdrawn is not None and content in served:
        on_withdrawn(reason)
