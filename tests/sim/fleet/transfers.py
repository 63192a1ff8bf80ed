"""The one modelled part of a host: how pieces move
(:class:`peer.fleet.agent.interfaces.Transfers`).

A fetch asks the swarm table, and gets a piece only from a listed host that serves it, as that
host's file has it. The lease and the files of a fetch are the real ones.
"""

from __future__ import annotations

import math
from contextlib import suppress
from functools import partial
from types import SimpleNamespace

from peer.files.deliveries.incoming import IncomingFiles
from peer.files.destination import explained
from peer.limits import PeerLimits
from peer.progress import Fetched, Progress
from peer.transfer.announce.lease import PeerLease
from peer.transfer.download.errors import Cancelled, NoSource
from tests.sim.fleet.turns import wait_until
from tests.sim.fleet.versions import read
from tracker_raft.errors import NotTrusted, P2PError
from tracker_raft.protocol.failure_phrases import NO_PEER
from tracker_raft.protocol.fields import ContentId

STALL_S = PeerLimits().stall_timeout_s
RATE_BYTES_S = 1e8


class Transfers:
    def __init__(self, host, scope):
        self._host, self._fleet = host, host.fleet
        self._lease = PeerLease(host.client, host.peer, "127.0.0.1:1", scope=scope, zone=host.zone)
        self._whole, self._arriving = {}, {}
        self.fetching = set()

    # -- as a source ------------------------------------------------------------------------------

    def serves(self, content):
        return content in self._whole

    def offers(self, content, span=None):
        """That piece; without one, the manifest."""
        if (arriving := self._arriving.get(content)) is not None:
            return span is None or arriving.has(span.piece)
        return content in self._whole

    def send(self, content, span):
        """None: its files do not hold the piece. A seeder then withdraws the content."""
        if (arriving := self._arriving.get(content)) is not None:
            with suppress(P2PError):
                arriving.read(span, piece := memoryview(bytearray(span.length)))
                return bytes(piece)
            return None
        scanned, on_withdrawn = self._whole[content]
        piece = (read(scanned.sources[span.file].path) or b"")[span.offset :][: span.length]
        if piece == self._fleet.contents[content].piece(span):
            return piece
        self._host.later(partial(self._withdraw_damaged, content, on_withdrawn))
        return None

    def _withdraw_damaged(self, content, on_withdrawn):
        if content in self._whole:
            self.withdraw(content)
            on_withdrawn("a peer got wrong bytes")

    # -- for the agent ----------------------------------------------------------------------------

    def serve(self, scanned, on_withdrawn, *, later=False):
        content = self._fleet.id_of(scanned.manifest)
        if later:
            self._lease.join_later(content)
        else:
            self._lease.join(content, complete=True)
        self._arriving.pop(content, None)
        self._whole[content] = scanned, on_withdrawn

    def withdraw(self, content):
        if self._whole.pop(content, None) or self._arriving.pop(content, None):
            self._lease.leave(content)

    def unlisted(self):
        return self._lease.unlisted()

    def verify(self, record, reference, *, earlier=False):
        if (reference, record.version) in self._host.distrusts:
            raise NotTrusted(f"{reference} is signed by an unknown key")

    def close(self):
        self._lease.close()

    def fetch(self, fetch, into, needs_pieces):
        self.fetching.add(fetch.content)
        try:
            return self._fetch(fetch, into, needs_pieces)
        finally:
            self.fetching.discard(fetch.content)

    def _fetch(self, fetch, into, needs_pieces):
        content, began_s = fetch.content, self._fleet.now_s()
        version, store = self._fleet.contents[content], self._host.store
        if store.pieces.damaged_manifest(content) is None:
            self._wait(fetch, lambda: self._sources(content))
        if not needs_pieces(version.manifest):
            return Fetched(into, ContentId(content), 0, 0.0, 0)
        arriving = IncomingFiles(
            version.manifest, content, into, local=store.pieces, free=store.disk.free_bytes
        )
        try:
            self._whole.pop(content, None)
            self._arriving[content] = arriving
            with suppress(P2PError):
                self._lease.join(content, complete=False)
            if self._host.fetch_s:
                self._crawl(fetch, began_s + self._host.fetch_s)
            self._receive(fetch, version, arriving)
            arriving.finish()
        except P2PError:
            self.withdraw(content)
            raise
        finally:
            self._arriving.pop(content, None)
            arriving.close()
        size, seconds = version.manifest.size, self._fleet.now_s() - began_s
        return Fetched(into, ContentId(content), size, seconds, 1)

    def _crawl(self, fetch, until_s):
        fetch.report(Progress(0, 0, 1, 1.0))
        wait_until(lambda: fetch.cancel.is_set() or self._fleet.now_s() >= until_s)

    def _receive(self, fetch, version, arriving):
        def lacking():
            wanted = (span for span in version.spans() if span.piece in arriving.wanted)
            return [span for span in wanted if not arriving.has(span.piece)]

        def on_offer():
            sources = self._sources(fetch.content)
            offers = ((span, one) for span in lacking() for one in sources)
            return [(span, one) for span, one in offers if one.offers(fetch.content, span)]

        since_s = self._fleet.now_s()
        while lacking():
            for span, source in self._wait(fetch, on_offer, since_s):
                piece = None if arriving.has(span.piece) else source.send(fetch.content, span)
                if piece is not None:
                    with explained(f"write {arriving.destination}"):
                        self._host.disk.enter("overwrite", arriving.part)
                    if arriving.put([span], memoryview(piece)):
                        self._host.received.add(span.piece_of_file)
                        since_s = self._fleet.now_s()

    def _sources(self, content):
        return [] if self._host.client.is_cut else self._fleet.sources(content, self._host)

    def _wait(self, fetch, find, since_s=None):
        """What ``find`` returns, a moment later at the earliest."""
        now_s = self._fleet.now_s
        asked_s = now_s()
        until_s = (asked_s if since_s is None else since_s) + STALL_S

        def is_over():
            return fetch.cancel.is_set() or now_s() >= until_s

        peers = len(self._sources(fetch.content))
        fetch.began(
            state := SimpleNamespace(rereads=False, expects_data=bool(find()), silent_s=math.inf)
        )
        fetch.report(Progress(0, 0, peers, RATE_BYTES_S if find() else 0.0))
        wait_until(lambda: is_over() or (now_s() > asked_s and find()))
        if fetch.cancel.is_set():
            raise Cancelled("cancelled")
        if is_over():
            raise NoSource(f"{NO_PEER} has sent anything for {STALL_S:.0f} s")
        state.expects_data = True
        return find()
