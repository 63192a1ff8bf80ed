"""Goes on serving a draft after its content is complete here.

Other peers may still fetch the draft. While the name is not published, as when no peer may do that,
it is also the only way to get the content. A file that is bound by its hash is never published.
"""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final

from msgspec import Struct

from peer.content.manifest import Manifest, content_id
from peer.content.pieces import Span
from peer.files.source.shared_files import Content
from peer.support.boundary import BOUNDARY
from peer.tasks import Loop, Scope
from peer.trackers import Trackers
from peer.transfer.announce.service import SharingService
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.origins.reading_client import OriginClient

LINGER_S: Final = 120.0
"""The time for which a draft is still served after its name was published, for peers that fetch
it."""
OFFER_S: Final = 1.0
"""The interval between checks of which drafts should be served."""

_log = logging.getLogger(__name__)


class ServedDraft:
    """A complete content under the id of its draft, served from wherever the content is."""

    def __init__(
        self, encoded: bytes, content: Content, find: Callable[[bytes], Content | None]
    ) -> None:
        """Wrap ``content`` under the id of the draft ``encoded``. ``find`` returns a served content
        by id, because the content may later be served from another place."""
        self.id = content_id(encoded)
        self.encoded = encoded
        self.manifest: Manifest = content.manifest
        self._content, self._find = content.id, find

    def _whole(self) -> Content:
        found = self._find(self._content)
        if found is None:
            raise NotFound("the content is not served here any more")
        return found

    @property
    def complete(self) -> bool:
        return True

    def has(self, first: int, count: int) -> bool:
        return self._whole().has(first, count)

    def check(self, file: int) -> None:
        """Do nothing, because the files are already monitored under the content's final id."""

    def open(self, file: int) -> AbstractContextManager[int]:
        return self._whole().open(file)

    def read(self, span: Span, view: memoryview) -> None:
        self._whole().read(span, view)


class _Offer(Struct):
    content: bytes
    encode: Callable[[], bytes]
    name: str
    ask_at_s: float
    """The next time to ask the trackers whether the name is published."""
    is_published: bool = False
    is_announced: bool = False


class Lingering:
    """Keeps serving finished contents under the ids of their drafts, for peers that still fetch
    those. A draft is served only while its content is. Any thread may use it."""

    def __init__(self, service: SharingService, trackers: Trackers, scope: Scope) -> None:
        self._service = service
        self._trackers = trackers
        self._lock = threading.Lock()
        self._offers: dict[bytes, _Offer] = {}
        self._scope = scope.child()
        self._loop: Loop | None = None

    def add(self, content: bytes, encode: Callable[[], bytes], name: str = "") -> bytes:
        """Serve the draft that ``encode`` makes, from the next check on, and return its id. Serving
        ends when ``name``, if given, has been published for :data:`LINGER_S`."""
        draft, ask_at_s = content_id(encode()), self._scope.now_s() + LINGER_S if name else math.inf
        with self._lock:
            self._offers[draft] = _Offer(content, encode, name, ask_at_s)
            if self._loop is None:
                self._loop = self._scope.every("draft-linger", self._step, first_s=None)
            self._loop.wake(OFFER_S)
        return draft

    def serve(self, content: bytes, encode: Callable[[], bytes], name: str = "") -> None:
        """Serve a draft as :meth:`add` does, but at once, in place of its finished download. Errors
        of the trackers are raised, and the announcement is retried later."""
        draft = self.add(content, encode, name)
        with self._lock:
            if (offer := self._offers.get(draft)) is not None:
                self._announce(offer)

    def _announce(self, offer: _Offer) -> None:
        served = self._service.contents
        if (whole := served.get(offer.content)) is not None:
            offer.is_announced = False
            self._service.serve_content(ServedDraft(offer.encode(), whole, served.get))
            offer.is_announced = True

    def _step(self, now_s: float) -> float | None:
        try:
            for draft, offer in [*self._offers.items()]:
                if self._scope.cancel.is_set():
                    break
                is_over = self._is_over(offer, now_s)
                with self._lock:
                    if self._offers.get(draft) is offer:
                        self._tend(draft, offer, is_over=is_over)
        except P2PError as error:
            _log.info("drafts are not served yet: %s", error)
        return OFFER_S if self._offers else None

    def _is_over(self, offer: _Offer, now_s: float) -> bool:
        if now_s < offer.ask_at_s:
            return False
        if offer.is_published:
            return True
        offer.is_published, offer.ask_at_s = not self._still_bound(offer.name), now_s + LINGER_S
        return False

    def _tend(self, draft: bytes, offer: _Offer, *, is_over: bool) -> None:
        if is_over:
            del self._offers[draft]
        served = self._service.contents.get(draft)
        if served is not None and not isinstance(served, ServedDraft):
            return  # it is fetched again
        if is_over or offer.content not in self._service.contents:
            if served is not None:
                self._service.withdraw(draft)
        elif served is None or not offer.is_announced:
            self._announce(offer)

    def _still_bound(self, name: str) -> bool:
        try:
            OriginClient(self._trackers).origin(name)
        except NotFound:
            return False
        except P2PError:
            return True
        except Exception as error:  # noqa: BLE001  # the others are still looked after
            BOUNDARY.met("asking for an origin", error)
        return True

    def close(self) -> None:
        """Stop the loop that keeps drafts served. It is idempotent."""
        self._scope.close()
