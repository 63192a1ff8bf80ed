"""Goes on serving a draft after its content is complete here.

Other peers may still fetch the draft. While the name is not published, as when no peer may do that,
it is also the only way to get the content.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final

from peer.boundary import BOUNDARY
from peer.content.manifest import Manifest, content_id
from peer.content.pieces import Span
from peer.files.shared_files import Content
from peer.tasks import Loop, Scope
from peer.trackers import Trackers
from peer.transfer.announce.service import SharingService
from tracker_raft.errors import NotFound, P2PError

LINGER_S: Final = 120.0
"""After the name was published, for peers that fetch the draft."""


class ServedDraft:
    """A complete content under the id of its draft, served from wherever the content is."""

    def __init__(
        self, encoded: bytes, content: Content, find: Callable[[bytes], Content | None]
    ) -> None:
        """``find``: the served content with an id; it may be served from another place later."""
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
        """The content itself is monitored."""

    def open(self, file: int) -> AbstractContextManager[int]:
        return self._whole().open(file)

    def read(self, span: Span, view: memoryview) -> None:
        self._whole().read(span, view)


class Lingering:
    """The drafts that one peer serves."""

    def __init__(self, service: SharingService, trackers: Trackers, scope: Scope) -> None:
        self._service = service
        self._trackers = trackers
        self._lock = threading.Lock()
        self._names: dict[bytes, str] = {}
        self._settled: set[bytes] = set()
        """Drafts whose names were published at the last turn."""
        self._scope = scope.child()
        self._loop: Loop | None = None

    def serve(self, name: str, encoded: bytes, content: bytes) -> None:
        """Serve the complete and served ``content`` under the id of its draft, until ``name`` has
        been published for :data:`LINGER_S`. Raises what trackers raise."""
        served = self._service.contents
        draft = ServedDraft(encoded, served[content], served.get)
        self._service.serve_content(draft)
        with self._lock:
            self._names[draft.id] = name
            if self._loop is None:
                self._loop = self._scope.every("draft-linger", self._step, first_s=None)
            self._loop.wake(LINGER_S)

    def _step(self, _now_s: float) -> float | None:
        for draft, name in [*self._names.items()]:
            if draft in self._settled:
                self._settled.remove(draft)
                del self._names[draft]
                self._service.withdraw(draft)
            elif not self._still_bound(name):
                self._settled.add(draft)
        return LINGER_S if self._names else None

    def _still_bound(self, name: str) -> bool:
        try:
            self._trackers.origin(name)
        except NotFound:
            return False
        except P2PError:
            return True
        except Exception as error:  # noqa: BLE001  # the others are still looked after
            BOUNDARY.met("asking for an origin", error)
        return True

    def close(self) -> None:
        """Idempotent."""
        self._scope.close()
