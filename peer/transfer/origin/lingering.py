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
from peer.transfer.announce.service import SharingService
from peer.transfer.origin.interfaces import OriginTrackers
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

    def __init__(self, service: SharingService, trackers: object) -> None:
        self._service = service
        self._trackers = trackers
        self._lock = threading.Lock()
        self._names: dict[bytes, str] = {}
        self._closing = threading.Event()
        self._thread: threading.Thread | None = None

    def serve(self, name: str, encoded: bytes, content: bytes) -> None:
        """Serve the complete and served ``content`` under the id of its draft, until ``name`` has
        been published for :data:`LINGER_S`. Raises what trackers raise."""
        served = self._service.contents
        draft = ServedDraft(encoded, served[content], served.get)
        self._service.serve_content(draft)
        with self._lock:
            self._names[draft.id] = name
            if self._thread is None and not self._closing.is_set():
                self._thread = threading.Thread(target=self._run, name="draft-linger", daemon=True)
                self._thread.start()

    def _run(self) -> None:
        settled: set[bytes] = set()
        while not self._closing.wait(LINGER_S):
            for draft, name in [*self._names.items()]:
                if draft in settled:
                    del self._names[draft]
                    self._service.withdraw(draft)
                elif not self._still_bound(name):
                    settled.add(draft)
            with self._lock:
                if not self._names:
                    self._thread = None
                    return

    def _still_bound(self, name: str) -> bool:
        if not isinstance(self._trackers, OriginTrackers):
            return False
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
        self._closing.set()
        if (thread := self._thread) is not None:
            thread.join()
