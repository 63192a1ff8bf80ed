"""Reads a content from the other instances into memory, so that a read needs no room on disk."""

from __future__ import annotations

import hashlib
import random
from collections.abc import Callable
from functools import partial
from typing import Final

from peer.content.manifest import Manifest, content_id, decode
from peer.files.missing import NoSuchVersion
from peer.fleet.embedded.connections import Target, Use
from peer.fleet.embedded.instance import Instance
from peer.fleet.embedded.time_limit import TimeLimit
from peer.transfer.download.errors import NoSource
from peer.transfer.protocol import messages
from peer.transfer.protocol.messages import GetManifest, GetPieces, ShowTicket
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import Damaged, NotFound, P2PError
from tracker_raft.protocol.operation import Operation

RETRY_S: Final = 0.05
RETRY_MAX_S: Final = 1.0
GRACE_S: Final = 8.0
"""The further time for an answer, once no instance has given one in the usual time."""


class Others:
    """The other sources of one content, for one thread at a time.

    ``what`` names it in errors. ``on_wait`` is called whenever no source has answered, and may
    raise. The methods raise :class:`NoSource`, :class:`Cancelled` and the client's errors.
    """

    def __init__(
        self, instance: Instance, content: bytes, what: str, on_wait: Callable[[], object]
    ) -> None:
        self._instance, self._content, self._what, self.on_wait = instance, content, what, on_wait
        self._tickets = SwarmClient(instance.client).tickets
        self._sources = list[Target]()

    def manifest(self, limit: TimeLimit) -> Manifest:
        """Return the content's verified manifest."""

        def talk(_is_retry: bool, use: Use) -> Manifest:
            encoded = bytes(self._get(use, GetManifest(self._content), messages.MANIFEST_BYTES_MAX))
            if content_id(encoded) != self._content:
                raise Damaged("sent a wrong manifest")
            return decode(encoded)

        return self._from_any(talk, limit)

    def pieces(
        self, manifest: Manifest, first: int, count: int, limit: TimeLimit
    ) -> list[memoryview]:
        """Return from one to ``count`` verified pieces, from the content's piece ``first`` on."""

        def talk(is_retry: bool, use: Use) -> list[memoryview]:
            asked = 1 if is_retry else count  # a copy that is being repaired has only some
            size = manifest.pieces.bytes_of(first, asked)
            data, found = self._get(use, GetPieces(self._content, first, asked), size), []
            for span in manifest.pieces.spans(first, asked):
                piece, data = data[: span.length], data[span.length :]
                if hashlib.sha256(piece).digest() != manifest.hash_of(
                    span.file, span.piece_of_file
                ):
                    raise Damaged("sent a damaged piece")  # which it checks when this hangs up
                found.append(piece)
            return found

        return self._from_any(talk, limit)

    def require_listed(self) -> None:
        """Raise :class:`NoSuchVersion` if the trackers say that no version has the content."""
        try:
            self._instance.client.lookup(self._content)
        except NotFound:
            raise NoSuchVersion(
                f"{self._what} was dropped or removed while it was open. Open its name again, or "
                f"keep more versions of it"
            ) from None

    def _get(self, use: Use, request: Operation, bytes_max: int) -> memoryview:
        ticket = self._tickets.of(self._content) if self._tickets else b""
        shown = ticket and messages.encode_request(0, ShowTicket(self._content, ticket))
        try:
            return use.payload(use.ask(request, shown), bytes_max)
        except messages.Answered as answer:
            if self._tickets and isinstance(answer.error, NotFound):  # its signer may be revoked
                self._tickets.refused(self._content, ticket)
            raise

    def _from_any[T](self, talk: Callable[[bool, Use], T], limit: TimeLimit) -> T:
        connections, pause_s, reasons = self._instance.connections, 0.0, dict[str, str]()
        while True:
            if pause_s or not self._sources or self._is_ticket_due:
                self._find_sources(limit)
            for source in sorted(self._sources, key=connections.silent.__contains__):
                grace_s = min(GRACE_S, limit.total_left_s) if pause_s else 0.0
                try:
                    once = partial(talk, bool(pause_s))
                    use, result = connections.use(source, once, limit.cancel, grace_s)
                except P2PError as error:
                    limit.check()
                    reasons[source.address] = str(error)
                    continue
                use.end(is_clean=True)
                return result
            if not limit.is_over:
                self.on_wait()
                limit.pause(pause_s := min(2 * pause_s or RETRY_S, RETRY_MAX_S))
            if limit.is_over:
                said = "".join(f"{address} {why}. " for address, why in reasons.items())
                raise NoSource(
                    f"no instance that answers has an intact copy of {self._what}. {said}Start the "
                    f"instances that had it, or load a backup"
                )

    @property
    def _is_ticket_due(self) -> bool:
        return self._tickets is not None and self._tickets.is_due(self._content)

    def _find_sources(self, limit: TimeLimit) -> None:
        instance = self._instance
        found = [*instance.client.peers(self._content, deadline_s=limit.for_trackers).peers]
        random.shuffle(found)
        found.sort(key=lambda one: (not one.complete, one.zone != instance.peer.zone))
        self._sources = [Target(o.peer, o.address) for o in found if o.peer != instance.peer.id]
