"""An owner whose live versions a test dictates, and a colleague who fetches them."""

import shutil
from contextlib import ExitStack, closing, contextmanager

import pytest
from edited_trees import published
from machine_client import MachineClient
from peer_world import QUICK, small_pieces
from store_driver import PIECE

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.fetching import live_versions
from peer.files import live_fetch
from peer.files.deliveries import delivered_versions, inventory, recorded_stamps, watched_copy
from peer.files.deliveries.watched_copy import WatchedCopy
from peer.files.source.changing_files import ChangingFiles
from peer.files.source.exclusions import Exclusions
from peer.files.source.scan import SourceFile, scan
from peer.following import name_lookups, versions
from peer.transfer.download import downloader
from peer.transfer.download.request import DownloadOptions, FetchRequest
from tracker_raft.client.calls.publishing import publish_after
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.meta import LIVE_KEY

NAME = "lab"


def no_doubt(path, _is_hidden):
    raise AssertionError(f"{path} has changed at the owner's")


class Lab:
    def __init__(self, top, ends, trackers):
        self.top, self.ends, self.trackers = top, ends, trackers
        self.ann, self.bob = self.peer(), self.peer()
        self.copy, self._count = top / "box" / "copy", 0
        self._serving = ends.enter_context(ExitStack())
        self.watched = None

    def watch(self):
        """Let the follower begin to keep what a running subscriber keeps between its fetches."""
        if self.watched is not None:
            self.watched.close()
        self.watched = self.ends.enter_context(closing(WatchedCopy()))

    def peer(self, agent=False):
        return self.ends.enter_context(Peer(client=self.trackers, limits=QUICK, agent=agent))

    def publish(self, entries, *, withheld=(), is_live=True, piece_bytes=PIECE, name=NAME):
        """Publish a tree as ``edited_trees.published`` describes it. Nobody serves the files
        ``withheld``, nor any earlier version."""
        self.leave()
        self._count += 1
        published(source := self.top / f"v{self._count}", entries)
        version, service = (
            scan(source, piece_bytes=piece_bytes),
            parts_of(self.ann).fetcher.sources.service,
        )
        manifest = version.manifest
        content = ChangingFiles(version, service.open_files, Exclusions(str(source), {}), no_doubt)
        for file in map(manifest.number_of, withheld):
            content.see(file, SourceFile("", 0, None, b"emptied"))
        self._serving.callback(shutil.rmtree, source)
        self._serving.callback(service.release, content.id, self)
        service.serve_content(content, holder=self)
        sizes = manifest.size, len(manifest.encode()), piece_bytes
        mark = {"meta": f"{LIVE_KEY}=true"} if is_live else {"clear_meta": True}
        operation = Publish(name, manifest.id, *sizes, replace=True, **mark)
        return publish_after(self.trackers, operation, 0).file

    def leave(self):
        self._serving.close()

    def follow(self, dest=None, name=NAME, **options):
        """Make one fetch of a follower."""
        kept = DownloadOptions(watched=self.watched)
        request = FetchRequest(name, kept, dest or self.copy, follows=True, **options)
        return parts_of(self.bob).fetcher.fetch(request)

    def update(self, dest=None, name=NAME, **options):
        return self.bob.fetch(name, dest or self.copy, update=True, **options)


def count_as_large(monkeypatch):
    """Let each folder be watched and recorded as a large one is, with no check of files in turn."""
    monkeypatch.setattr(watched_copy, "FILES_MIN", 0)
    monkeypatch.setattr(watched_copy, "FILES_PER_S", 0)
    monkeypatch.setattr(inventory, "FILES_PER_DOUBT", 0)
    monkeypatch.setattr(delivered_versions, "WHOLE_BYTES_MAX", 0)
    monkeypatch.setattr(recorded_stamps, "BLOCK_BYTES", -200)


@contextmanager
def lab_in(top, trackers=None):
    """A lab in which nobody waits for long."""
    with pytest.MonkeyPatch.context() as patch, small_pieces(), ExitStack() as ends:
        patch.setattr(live_fetch, "SURE_S", 0.0)
        patch.setattr(live_versions, "WAIT_PART", 0.0)
        patch.setattr(downloader, "TICK_S", 0.01)
        patch.setattr(name_lookups, "RETRY_S", 0.01)
        patch.setattr(versions, "DELETED_S", (0.01, 0))
        yield Lab(top, ends, trackers or MachineClient())
