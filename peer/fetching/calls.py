"""Has what the methods of :class:`~peer.node.Peer` share, wherever they are defined.

The core's methods are in :mod:`peer.node`. The fleet and the origins each add theirs by a subclass
of :class:`PeerCalls`.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, TypeVar, cast

from peer.fetching.fetcher import Fetcher
from peer.files.missing import NoSuchVersion
from peer.tasks import Cancel
from peer.transfer.download.downloader import DownloadOptions
from peer.transfer.download.request import FetchRequest, until
from peer.transfer.protocol.replies import asked_text
from tracker_raft.client.references import (
    Reference,
    is_record,
    record_of,
    reference_of,
)
from tracker_raft.support.arguments import Duration
from tracker_raft.support.system.late_imports import LATE_IMPORT

_Method = TypeVar("_Method", bound=Callable[..., Any])

_CALLBACKS: Final = frozenset({"progress", "on_start", "on_manifest"})
"""The arguments that name a function for which the call waits."""


def ends_at_close(*, has_token: bool = False) -> Callable[[_Method], _Method]:
    """Make a method of a peer one of the calls that its close ends. The close interrupts it,
    unless it ``has_token`` of its own, and so decides what is interrupted."""

    def decorate(method: _Method) -> _Method:
        @functools.wraps(method)
        def call(self: PeerCalls, /, *arguments: Any, **named: Any) -> Any:
            work = self._fetcher.work
            for name in _CALLBACKS.intersection(named):
                named[name] = None if named[name] is None else work.callback(named[name])
            with work.call() if has_token else work.interruptible_call():
                return method(self, *arguments, **named)

        return cast(_Method, call)

    return decorate


class PeerCalls:
    """The base of the classes that give a peer its methods."""

    _fetcher: Fetcher

    def is_offline(self, fresh: bool, offline: bool | None) -> bool:
        """Whether a call with these arguments asks no tracker."""
        return self._fetcher.sources.is_offline and not fresh if offline is None else offline

    def _request(
        self,
        name_or_id: Reference | bytes,
        signed_by: str | Sequence[str],
        fresh: bool,
        offline: bool | None,
        deadline_s: Duration | None,
    ) -> FetchRequest:
        return FetchRequest(
            text_of(name_or_id),
            DownloadOptions(until_s=until(deadline_s)),
            signed_by=signed_by,
            fresh=fresh,
            offline=self.is_offline(fresh, offline),
            moves_on=True,
            expected=content_of(name_or_id),
        )

    @contextmanager
    def _naming_folder(self, request: FetchRequest, method: str) -> Iterator[None]:
        """Let the error for a missing name say if that is a folder with a path behind it."""
        try:
            yield
        except NoSuchVersion as error:
            if "/" in request.name and not (request.offline or request.stopped()):
                with LATE_IMPORT:
                    from peer.fetching.inner_paths import add_advice
                add_advice(error, self._fetcher.sources.trackers, request, method)
            raise

    @property
    def _closing(self) -> Cancel:
        return self._fetcher.work.closing


def content_of(wanted: Reference | bytes) -> bytes | None:
    """Return the content id of a record or result, or None for any other reference."""
    return record_of(wanted).content if is_record(wanted) else None


def text_of(wanted: Reference | bytes) -> str:
    """Return the name or content id that a caller asks for, as text."""
    return asked_text(wanted) if isinstance(wanted, bytes) else reference_of(wanted)
