"""Names that are placed without a version: bound names, and repositories of the Hub.

Each host runs the real :class:`BoundNames` and :class:`Preheat`, and stores through the real
drafts. Only the origin is modelled: a host reads all pieces there itself, and claims no parts.
"""

from __future__ import annotations

import math
from contextlib import ExitStack, closing
from copy import replace
from types import SimpleNamespace
from unittest.mock import patch

from peer.content.manifest import content_id
from peer.files.deliveries.incoming import IncomingFiles
from peer.files.destination import explained
from peer.fleet.agent import bound
from peer.fleet.agent.drafts import adopt_draft, drop_draft
from peer.gateways.hub.preheat import placed_repositories
from peer.gateways.pull_through.preheat import Preheat
from peer.origins.fetching import Read
from peer.origins.files import OriginError
from peer.progress import Fetched
from peer.tasks import waiting
from peer.transfer.download.errors import Cancelled
from tests.sim.fleet.turns import wait_until
from tests.sim.fleet.versions import PIECE, SIZE
from tracker_raft.errors import NotFound, P2PError, Refused
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.protocol.fields import ContentId

AWAY = "the origin does not answer"


def waiting_on(now_s):
    """A context in which :class:`BoundNames` waits for its reads on the clock of the fleet."""

    def wait_for(futures, cancel, timeout_s=None):
        until_s = math.inf if timeout_s is None else now_s() + timeout_s

        def is_done():
            return any(one.done() for one in futures)

        wait_until(lambda: is_done() or cancel.is_set() or now_s() >= until_s)
        return is_done()

    patches = ExitStack()
    for module in (bound, waiting):
        patches.enter_context(patch.object(module, "wait_for", wait_for))
    return patches


def _draft_of(version):
    """The manifest with stand-ins for its hashes."""
    files = (replace(one, hashes=one.hashes[::-1]) for one in version.manifest.files)
    return replace(version.manifest, files=tuple(files))


class OriginReader:
    """What one agent has in place of its peer, the Hub, and the files of its mirror."""

    _parts = SimpleNamespace(settings=SimpleNamespace(origins=()))

    def __init__(self, host, scope, wakeups):
        self._host, self._fleet, self.trackers = host, host.fleet, host.client
        self._cancel = scope.cancel
        self.bound = bound.BoundNames(host.store, self, scope, wakeups=wakeups)
        hub = placed_repositories(self, self)
        self.repos = Preheat(self, scope, lambda line: None, wakeups=wakeups, hub=hub)

    def _pause(self, cancel):
        """Each request to an origin takes a moment."""
        asked_s = self._fleet.now_s()
        wait_until(lambda: cancel.is_set() or self._fleet.now_s() > asked_s)
        if cancel.is_set():
            raise Cancelled("cancelled")
        if self._fleet.is_origin_away:
            raise OriginError(AWAY)

    def _read(self, version, draft, into, cancel):
        disk = self._host.disk
        with closing(
            IncomingFiles(version.manifest, draft, into, free=disk.free_bytes)
        ) as arriving:
            self._pause(cancel)
            for span in version.spans():
                if not arriving.has(span.piece):
                    with explained(f"write {arriving.destination}"):
                        disk.enter("overwrite", arriving.part)
                    arriving.put([span], memoryview(version.piece(span)))
            arriving.finish()
        return arriving

    # -- as the peer, for bound names -------------------------------------------------------------

    def read_origin(self, name, place, *, cancel, on_start, on_manifest):
        try:
            while not OriginClient(self.trackers).origin(name).origin.draft:
                self._describe(name, cancel)
        except NotFound:
            return None
        version = self._fleet.at_origins[name]
        draft = _draft_of(version)
        draft_id = content_id(draft.encode())
        into = place(draft_id)
        on_manifest(draft)
        arriving = self._read(version, draft_id, into, cancel)
        fetched = Fetched(into, ContentId(version.content), version.manifest.size, 0.0, 0)
        return Read(fetched, draft.encode(), version.manifest, version.manifest.encode(), arriving)

    def _describe(self, name, cancel):
        self._pause(cancel)
        peer = self._host.peer
        if (claim := OriginClient(self.trackers).claim_part(name, peer)) is not None:
            draft = _draft_of(self._fleet.at_origins[name])
            OriginClient(self.trackers).describe_origin(
                name,
                peer,
                claim.fence,
                draft=content_id(draft.encode()),
                manifest_bytes=len(draft.encode()),
                size=draft.size,
                pieces=draft.pieces.count,
                part_pieces=draft.pieces.count,
            )

    def publish_read(self, name, read, scanned):
        transfers = self._host.transfers
        transfers.serve(scanned, lambda why: None)
        try:
            self.trackers.publish(
                name,
                content=read.fetched.content,
                size=read.manifest.size,
                manifest_bytes=len(read.encoded),
                piece_bytes=PIECE,
            )
        except Refused:
            pass
        except P2PError:
            transfers.withdraw(read.fetched.content)
            raise

    # -- as the Hub and the mirror, for repositories ----------------------------------------------

    def revision(self, repo, revision, authorization):
        self._pause(self._cancel)
        return SimpleNamespace(files=self._fleet.hub[str(repo)], is_restricted=False)

    def tree(self, revision):
        """Each file of a repository is one content, and its object id is that content's id."""
        rows = [
            {"type": "file", "path": one.content.hex(), "size": SIZE, "oid": one.content.hex()}
            for one in revision.files
        ]
        return SimpleNamespace(below=lambda path, recursive: rows)

    def blob(self, revision, file):
        return file

    def place_private(self, contents):
        """The simulation has no private store."""

    def store_of(self, blob):
        return self._host.store

    def contents_of(self, file):
        return [file.digest]

    def obtain(self, file, ends):
        store, version = self._host.store, self._fleet.contents[file.digest]
        if (stored := store.find(version.content)) is not None:
            return stored
        draft = _draft_of(version)
        draft_id = content_id(draft.encode())
        try:
            store.room_for(draft_id, draft)
            into = store.incoming(draft_id)
            self._read(version, draft_id, into, self._cancel)
            stored = adopt_draft(store, draft_id, into, version.manifest, file.path)
            drop_draft(store, draft_id)
        finally:
            store.give_up(draft_id)
        return stored
