"""The Hub's files on this host: found by their hash, fetched once, and offered to other agents.

Each file is a content of the store. Its name there, ``hf://REPO:PATH#HASH``, is the only index;
no name of the cluster can look like that. Files of private and gated repositories have a store of
their own, which is not served, and of which no fetch takes pieces.
"""

from __future__ import annotations

import logging
import re
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import quote

from peer.agent.serving import StoreServing
from peer.content.manifest import content_id
from peer.files.scan import Scanned
from peer.gateways.hub.fetch import LINGER_S, FileFetch, draft_for
from peer.gateways.hub.listing import HubFile, Revision
from peer.gateways.hub.sent import SentParts
from peer.gateways.hub.upstream import Hub
from peer.node import Peer
from peer.store import ContentStore
from peer.tasks import Jobs, Scope, Slots, wait_for
from peer.transfer.download.downloader import Cancelled
from peer.transfer.origin.lingering import Lingering, ServedDraft
from tracker_raft.client import OriginState
from tracker_raft.config import MIB
from tracker_raft.errors import NotFound, P2PError, Refused
from tracker_raft.protocol.commands import Level
from tracker_raft.protocol.hashed_files import hashed_name
from tracker_raft.support.output.units import size

LARGE_BYTES: Final = 64 * MIB
LARGE_MAX, SMALL_MAX = 4, 16
"""Files that are read at a time. Others wait."""
WAITING_MAX: Final = 1024
OUTAGE_S: Final = 15.0
"""After trackers did not answer, files are read alone for this long."""
OFFERED_S: Final = 2.0
"""For the trackers to say whether peers have a file."""
_NAME: Final = re.compile(r"hf://([^:]+):[^#]*#((?:[0-9a-f]{2}){20,32})")

_log = logging.getLogger(__name__)

Key = tuple[str, bytes, int]
"""The repository if it is private or gated, the hash and the size. The id of a git blob is also the
plain hash of a longer file."""


class HubFiles:
    """Until ``scope`` closes. Any thread. ``sent``: the directory for
    :mod:`peer.gateways.hub.sent`."""

    def __init__(
        self,
        hub: Hub,
        peer: Peer,
        scope: Scope,
        *,
        serving: StoreServing,
        public: ContentStore,
        private: ContentStore,
        sent: Path,
        on_event: Callable[[str], object],
    ) -> None:
        self._hub, self._peer, self._serving = hub, peer, serving
        self._public, self._private, self._sent, self._on_event = public, private, sent, on_event
        self._lock = threading.Lock()
        self._stored: dict[Key, bytes] = {}
        self._drafts = Lingering(peer.sources.service, peer.trackers, scope)
        self._scope = scope
        self._fetches = Jobs[Key, FileFetch](
            self._scope, "hub-fetch", limit=WAITING_MAX, what="fetches of files"
        )
        self._places = Slots(SMALL_MAX), Slots(LARGE_MAX)
        self._alone_until_s = 0.0
        for store in (public, private):
            for one in store.contents():
                for found in filter(None, map(_NAME.fullmatch, one.names)):
                    repo, digest = found[1] if store is private else "", bytes.fromhex(found[2])
                    self._stored[repo, digest, one.size] = one.content
                    if store is public:
                        self._drafts.add(one.content, partial(_encoded_draft, digest, one.size))

    def store_of(self, revision: Revision) -> ContentStore:
        return self._private if revision.is_restricted else self._public

    def hold(self, revision: Revision, file: HubFile, ends: ExitStack) -> Scanned | None:
        """The file if it is stored. It stays there until ``ends`` closes."""
        if (content := self._stored.get(_key(revision, file))) is not None:
            with suppress(NotFound):
                return ends.enter_context(self.store_of(revision).hold(content))
        return None

    def contents_of(self, revision: Revision, file: HubFile) -> list[bytes]:
        """The id under which it was stored, if it was."""
        return [*filter(None, [self._stored.get(_key(revision, file))])]

    def is_fetched(self, revision: Revision, file: HubFile) -> bool:
        return self._fetches.get(_key(revision, file)) is not None

    def is_offered(self, revision: Revision, file: HubFile) -> bool:
        """Whether the trackers know peers with pieces of it."""
        if revision.is_restricted or self._scope.now_s() < self._alone_until_s:
            return False
        name = hashed_name(file.digest, file.size)
        try:
            update = self._peer.trackers.origin(name, level=Level.SESSION, deadline_s=OFFERED_S)
        except P2PError:
            return False
        return update.peers > 0

    def sent_wrong(self, file: HubFile) -> bool:
        """Whether a caller may have wrong bytes of a file that is stored by now."""
        return self._sent_of(file).is_recorded()

    def obtain(self, revision: Revision, file: HubFile, ends: ExitStack) -> Scanned | FileFetch:
        """The stored file as by :meth:`hold`, else its fetch, which is wanted until ``ends``
        closes. The file is not empty. Raises :class:`Busy`."""
        key = _key(revision, file)
        while True:
            known = self._stored.get(key)
            if (stored := self.hold(revision, file, ends)) is not None:
                return stored
            with self._lock:
                if self._stored.get(key) != known:
                    continue  # it has just arrived
                self._stored.pop(key, None)
                before = self._fetches.get(key)
                fetch = self._fetches.join(key, partial(self._new_fetch, revision, file))
                if not fetch.stored.done() or fetch is not before:
                    ends.callback(self._fetches.leave, fetch, linger_s=LINGER_S)
                    return fetch
            self._fetches.leave(fetch)
            wait_for([fetch.done], self._scope.cancel)  # it has had its result, and is tidying up

    def _sent_of(self, file: HubFile) -> SentParts:
        return SentParts(self._sent / file.digest.hex(), self._public.disk)

    def _new_fetch(self, revision: Revision, file: HubFile) -> FileFetch:
        return FileFetch(
            self._hub,
            revision,
            file,
            store=self.store_of(revision),
            sent=self._sent_of(file),
            scope=self._scope,
            work=self._run,
        )

    # -- one fetch --------------------------------------------------------------------------------

    def _run(self, fetch: FileFetch) -> None:
        is_unwanted = False
        try:
            self._fetch(fetch)
        except P2PError as error:
            if not (is_unwanted := fetch.cancel.is_set()):
                self._on_event(f"{fetch.title}: {error}")
            fetch.fail(error)
        finally:
            try:
                served = self._peer.sources.service.contents.get(fetch.draft)
                if not fetch.revision.is_restricted and not isinstance(served, ServedDraft):
                    self._peer.withdraw(fetch.draft)  # the place where it arrived goes
            finally:
                fetch.clear(resumable=is_unwanted)

    def _fetch(self, fetch: FileFetch) -> None:
        revision, file = fetch.revision, fetch.file
        places = self._places[file.size > LARGE_BYTES]
        if not places.acquire(fetch.cancel):
            raise Cancelled(f"{fetch.title} is no longer wanted")
        try:
            began_s = self._scope.now_s()
            name = f"hf://{revision.repo}:{quote(file.path)}#{file.digest.hex()}"
            stored = fetch.read(name, None if revision.is_restricted else self._bind(fetch))
        finally:
            places.release()
        content = content_id(stored.manifest.encode())
        fetch.sent.settle(stored)
        with self._lock:
            self._stored[_key(revision, file)] = content
        fetch.stored.set_result(content)
        took_s, read = self._scope.now_s() - began_s, size(fetch.bytes_from_hub)
        self._on_event(f"{fetch.title}: here after {took_s:.1f} s, {read} from the Hub")
        if not revision.is_restricted:
            self._serving.serve(stored, content)
            with suppress(P2PError):  # it is tried again
                self._drafts.serve(content, partial(_encoded_draft, file.digest, file.size))

    def _bind(self, fetch: FileFetch) -> tuple[Peer, OriginState] | None:
        if self._scope.now_s() < self._alone_until_s:
            return None
        try:
            return self._peer, fetch.bind(self._peer.trackers)
        except P2PError as error:
            _log.warning("%s is read without the swarm: %s", fetch.title, error)
            if not isinstance(error, Refused):
                self._alone_until_s = self._scope.now_s() + OUTAGE_S
            return None


def _encoded_draft(digest: bytes, size: int) -> bytes:
    """Other agents know a file by its draft."""
    return draft_for(digest, size).encode()


def _key(revision: Revision, file: HubFile) -> Key:
    return str(revision.repo) if revision.is_restricted else "", file.digest, file.size
