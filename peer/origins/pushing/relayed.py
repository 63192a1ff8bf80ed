"""A push of files that stay at their origin (:mod:`peer.origins.relay`)."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from copy import replace

from peer.files.source.listing import Listing
from peer.files.source.scan import HashProgress
from peer.fleet.pushing.request import Pushed
from peer.fleet.pushing.run import Push
from peer.origins.relay import Relay
from peer.support.scratch import scratch_directory
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.records import FileRecord


class RelayedPush(Push):
    """Serves a relay in the place of the request's files."""

    def relay(self, relay: Relay) -> Pushed:
        """Push the content of ``relay``. Raises the errors of a push, and those of the origin."""

        def watch(_copies: VersionCopies) -> None:
            if relay.failure is not None:
                raise relay.failure

        with scratch_directory() as directory, ExitStack() as self._serving:
            (path := directory / "stand-in").touch()  # a push checks its path first
            self._relay, self._request = relay, replace(self._request, path=path)
            return self.run(on_copies=watch)

    def _serve(
        self, listing: Listing, version: FileRecord | None, on_hashed: HashProgress | None
    ) -> tuple[NewFile, Callable[[], str]]:
        relay, service = self._relay, self._peer.sources.service
        self._peer.listen()
        self._clock.patiently(lambda: self._serving.enter_context(service.serving(relay)))
        sizes = relay.manifest.size, len(relay.encoded), relay.manifest.piece_bytes
        return NewFile(self._request.bare_name, relay.id, *sizes), str
