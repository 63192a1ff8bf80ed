"""Both ends of one transfer of a parcel (:class:`~peer.transfer.protocol.messages.Keep`)."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import accumulate
from typing import Any, Final

from peer.content.manifest import Manifest, content_id, decode
from peer.fleet.agent.serving import StoreServing
from peer.fleet.embedded.connections import Use
from peer.fleet.embedded.membership import Membership
from peer.fleet.embedded.parcels import Parcel
from peer.fleet.embedded.sweeper import Sweeper
from peer.fleet.store.intake import Staging, Supply
from peer.fleet.store.refusal import NoRoom
from peer.fleet.store.store import ContentStore
from peer.transfer.protocol.connection import Lost
from peer.transfer.protocol.messages import Keep
from peer.transfer.upload.interfaces import Sender
from tracker_raft.errors import BadRequest, Busy, LimitReached
from tracker_raft.protocol.fields import INTEGER_MAX, check_int

INLINE_BYTES: Final = 32 * 1024
"""Up to this many bytes travel in the request, which saves a round trip."""
GATHER_BYTES: Final = 64 * 1024
"""Smaller pieces are joined for one send."""
_NUMBER: Final = struct.Struct(">I")


def send(store: str, name: str, parcel: Parcel, progress: Callable[[], object], use: Use) -> int:
    """Let the instance at the other end of ``use`` keep ``parcel``, and return its fence."""
    manifest, encoded = parcel.manifest, parcel.encoded
    data = encoded if len(encoded) <= INLINE_BYTES else b""
    if len(encoded) + manifest.size <= INLINE_BYTES:
        data += b"".join(map(bytes, parcel.pieces(range(len(manifest.files)))))
    reply = use.ask(Keep(store, parcel.content, name, len(encoded), data))
    while lacks := reply.get("lacks"):
        listed = use.payload(reply, _NUMBER.size * len(manifest.files))
        numbers = [number for (number,) in _NUMBER.iter_unpack(listed[: len(listed) & ~3])]
        check_int("file", max(numbers, default=0), 0, len(manifest.files))
        pieces = iter([memoryview(encoded)]) if lacks == "manifest" else parcel.pieces(numbers)
        try:
            for chunk in _gathered(pieces):
                use.connection.send(chunk)
                progress()
        except Lost:
            use.connection.allow(0)
            with suppress(Lost):
                use.reply()  # raises the reason, if the other end has given one
            raise
        reply = use.reply()
    return number_in(reply, "fence")


def number_in(reply: Mapping[str, Any], key: str) -> int:
    return check_int(key, reply.get(key), 1, INTEGER_MAX)


def _gathered(pieces: Iterator[memoryview]) -> Iterator[memoryview]:
    small = bytearray()
    for piece in pieces:
        if small or len(piece) < GATHER_BYTES:
            small += piece
            if len(small) < GATHER_BYTES:
                continue
            piece, small = memoryview(small), bytearray()
        yield piece
    if small:
        yield memoryview(small)


class Keeper:
    """Takes the parcels of all instances into this one. Any thread may use it."""

    def __init__(
        self, store: ContentStore, serving: StoreServing, member: Membership, sweeper: Sweeper
    ) -> None:
        self._store, self._serving, self._member, self._sweeper = store, serving, member, sweeper

    def take(
        self,
        manifest: Manifest,
        encoded: bytes,
        name: str,
        source: Supply | Staging,
        holds: ExitStack,
        *,
        is_verified: bool = False,
    ) -> int:
        """Sync and serve a content, and keep it until ``holds`` closes. Return the fence. Raises
        :class:`NoRoom`, :class:`Damaged`, :class:`Busy` and :class:`LocalError`."""
        member, content, has_begun = self._member, content_id(encoded), False
        if not member.has_opened:
            raise Busy("it has not reached the trackers yet")

        def supply(pieces: Supply, numbers: Sequence[int]) -> Iterator[memoryview]:
            nonlocal has_begun
            has_begun = True
            return pieces(numbers)

        take = partial(
            self._store.intake.take,
            manifest,
            encoded,
            (member.mark, name),
            source if isinstance(source, Staging) else partial(supply, source),
            is_verified=is_verified,
        )
        try:
            hold = take()
        except NoRoom:
            if has_begun or not self._sweeper.make_room():
                raise
            hold = take()
        holds.callback(self._sweeper.released, content)
        holds.push(hold)
        if (found := self._store.find(content)) is None:
            raise Busy("the files were damaged at once")
        self._serving.serve_unannounced(found, content)
        return member.fence()

    def answer(self, sender: Sender, request: Keep) -> Mapping[str, object]:
        """Answer another instance. It implements
        :data:`~peer.transfer.upload.interfaces.Keeper`."""
        member = self._member
        if request.store != member.store or not member.is_member(sender.peer):
            raise Busy(f"it does not know the sender as an instance of {request.store!r}")
        if request.pauses:
            sender.holds.enter_context(self._sweeper.paused())
        if not request.content:
            return {"run": member.run, "fence": member.fence()}
        count, data = request.manifest_bytes, memoryview(request.data)
        if not data:
            sender.ask("manifest", count)
            sender.receive(data := memoryview(bytearray(count)))
        if content_id(encoded := bytes(data[:count])) != request.content:
            raise BadRequest("the manifest has another content id")
        manifest = decode(encoded)
        source = partial(_received, sender, manifest)
        if len(data) == count + manifest.size:
            source = partial(_inline, data[count:], manifest)
        try:
            fence = self.take(manifest, encoded, request.name, source, sender.holds)
        except NoRoom as error:
            raise LimitReached(error.message) from None
        return {"run": member.run, "fence": fence}


def _inline(data: memoryview, manifest: Manifest, numbers: Sequence[int]) -> Iterator[memoryview]:
    starts, step = [0, *accumulate(file.size for file in manifest.files)], manifest.piece_bytes
    for number in numbers:
        file = data[starts[number] : starts[number + 1]]
        yield from (file[at : at + step] for at in range(0, len(file), step))


def _received(sender: Sender, manifest: Manifest, numbers: Sequence[int]) -> Iterator[memoryview]:
    sizes, step = [manifest.files[number].size for number in numbers], manifest.piece_bytes
    sender.ask("files", sum(sizes), b"".join(map(_NUMBER.pack, numbers)))
    buffer = memoryview(bytearray(min(max(sizes), step)))
    for size in sizes:
        for offset in range(0, size, step):
            sender.receive(piece := buffer[: size - offset])
            yield piece
