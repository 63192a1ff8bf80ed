"""What the methods of :class:`~peer.Peer` share: their requests, and their end at a close."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol, TypeVar, cast

from peer.fetching.fetcher import Fetcher
from peer.fetching.sources import Sources
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, until
from peer.transfer.protocol.replies import asked_text
from tracker_raft.client.references import (
    Reference,
    is_record,
    record_of,
    reference_of,
)
from tracker_raft.support.arguments import Duration

_Method = TypeVar("_Method", bound=Callable[..., Any])

_CALLBACKS: Final = frozenset({"progress", "on_start", "on_manifest"})
"""The arguments that name a function for which the call waits."""


class _HasFetcher(Protocol):
    @property
    def _fetcher(self) -> Fetcher: ...


def ends_at_close(*, has_token: bool = False) -> Callable[[_Method], _Method]:
    """Make a method of a peer one of the calls that its close ends. The close interrupts it,
    unless it ``has_token`` of its own, and so decides what is interrupted."""

    def decorate(method: _Method) -> _Method:
        @functools.wraps(method)
        def call(self: _HasFetcher, /, *arguments: Any, **named: Any) -> Any:
            work = self._fetcher.work
            for name in _CALLBACKS.intersection(named):
                named[name] = None if named[name] is None else work.callback(named[name])
            with work.call() if has_token else work.interruptible_call():
                return method(self, *arguments, **named)

        return cast(_Method, call)

    return decorate


def request_for(
    sources: Sources,
    name_or_id: Reference | bytes,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    deadline_s: Duration | None = None,
) -> FetchRequest:
    """Return the request of a call that has these arguments, and no destination."""
    return FetchRequest(
        text_of(name_or_id),
        DownloadOptions(until_s=until(deadline_s)),
        signed_by=signed_by,
        fresh=fresh,
        offline=sources.asks_no_tracker(fresh, offline),
        moves_on=True,
        expected=content_of(name_or_id),
    )


def content_of(wanted: Reference | bytes) -> bytes | None:
    """Return the content id of a record or result, or None for any other reference."""
    return record_of(wanted).content if is_record(wanted) else None


def text_of(wanted: Reference | bytes) -> str:
    """Return the name or content id that a caller asks for, as text."""
    return asked_text(wanted) if isinstance(wanted, bytes) else reference_of(wanted)
