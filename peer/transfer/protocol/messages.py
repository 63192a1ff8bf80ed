"""The operations between peers (``docs/internals/peer-protocol.md``). Pure.

::

    {"op": "hello", "id": 0, "protocol": 1, "peer": "a", "features": []}
    {"op": "request", "id": 7, "content": <32 bytes>, "first": 40, "count": 4}
    {"id": 7, "ok": {"bytes": 2097152}}                    and then 2097152 raw bytes
    {"id": 7, "error": "not_found", "message": "..."}
    {"id": 7, "ok": {"bytes": 0, "queued": true}}          others are sent to now
    {"turn": <content>, "start": 12}                       later, when it is your turn
    {"op": "have", "id": 8, "content": <32 bytes>, "follow": true, "address": "10.0.0.7:4711"}
    {"news": [[40, 4], [99, 1]], "content": <32 bytes>}    later, whenever pieces arrived

Frames are those of :mod:`tracker_raft.protocol.wire`, errors those of :mod:`tracker_raft.errors`.
Replies have the order of the requests of a connection. Unknown keys are ignored, unknown operations
refused.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, NamedTuple

from peer.content.pieces import HASH_BYTES, Run
from peer.content.ranges import Ranges
from peer.limits import FRAME_BYTES_MAX, PEER_PROTOCOL_VERSION, RUN_PIECES_MAX, ManifestLimits
from peer.transfer.delta.parts import PART_BYTES
from tracker_raft.config import Address
from tracker_raft.errors import (
    BadRequest,
    P2PError,
    TooLarge,
    UnknownOperation,
    Unsupported,
    from_wire,
)
from tracker_raft.protocol import wire
from tracker_raft.protocol.fields import (
    check_bool,
    check_content,
    check_int,
    check_name,
    check_peer,
)
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.protocol.swarm import check_token
from tracker_raft.support.checks import INTEGER_MAX, LABEL_BYTES_MAX, check_text

CANCELS_MAX = 1024
FEATURES = ("news", "cancel", "turns", "delta", "xor", "release", "difference")
"""The features that every peer offers in its reply to a hello, from release 0.10.0 on."""
FEATURES_MAX = 64
PARTS_MAX = 2048
"""The most parts of pieces in one delta request. They fill half a frame."""
EXCHANGED_MAX = 32
"""The most other peers that one reply names."""
ADDRESS_BYTES_MAX = 300
ERROR_CHARS_MAX = 300
"""The most characters of a peer's error message that are shown."""
MANIFEST_BYTES_MAX = ManifestLimits().manifest_bytes_max
PIECES_MAX = MANIFEST_BYTES_MAX // HASH_BYTES
"""A content has no more pieces than a manifest has room for hashes."""
HAS_RUNS_MAX = 1000
"""The most runs that a reply lists in place of a bitmap. They fit into a frame."""
RUN_ENCODED_BYTES = 11
"""The most bytes that one of them takes."""
BASES_MAX = 4
"""The most older manifests that one request names."""
BASE_BYTES_MIN = 1024
"""A smaller manifest is neither named as a base nor remembered as one. It fits one packet."""
PROOF_BYTES = 16


class Hello(Operation, frozen=True):
    """The first frame of a connection. Reply: the same keys without ``op``."""

    op: ClassVar[str] = "hello"
    protocol: int
    peer: str
    features: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if type(self.protocol) is not int or self.protocol != PEER_PROTOCOL_VERSION:
            raise Unsupported(
                f"peer protocol {self.protocol!a:.40}, supported: {PEER_PROTOCOL_VERSION}"
            )
        check_peer(self.peer)
        if not isinstance(self.features, list | tuple) or len(self.features) > FEATURES_MAX:
            raise BadRequest(
                f"features is {type(self.features).__name__}, expected up to {FEATURES_MAX} words"
            )
        for word in self.features:
            check_text("feature", word, LABEL_BYTES_MAX)


class GetManifest(Operation, frozen=True):
    """Requests the manifest of a content. The reply is ``{"bytes": n}`` and then the encoded
    manifest, or ``not_found`` if the peer does not have it.

    ``bases`` has the content id and the :func:`proof` of older manifests that the requesting side
    has. If the reply has ``base``, an index into them, the bytes are the difference from that one
    (:mod:`peer.content.difference`).
    """

    op: ClassVar[str] = "manifest"
    content: bytes
    bases: tuple[tuple[bytes, bytes], ...] = ()

    def __post_init__(self) -> None:
        check_content("content", self.content)
        if not isinstance(self.bases, list | tuple) or len(self.bases) > BASES_MAX:
            raise BadRequest(f"bases is {self.bases!a:.40}, expected up to {BASES_MAX} pairs")
        for base in self.bases:
            if not isinstance(base, list | tuple) or len(base) != 2 or type(base[1]) is not bytes:
                raise BadRequest(f"a base is {base!a:.40}, expected a content id and a proof")
            check_content("base", base[0])


def proof(secret: bytes, content: bytes, key: str) -> bytes:
    """Return what shows that the holder of ``key`` has the manifest with this ``secret``, in a
    request for ``content``. ``key`` is empty for a peer without identity.

    A difference tells what its base has in common with the content. A ticket for the base cannot
    guard that, because the trackers may have dropped its version long ago.
    """
    return hashlib.sha256(secret + content + key.encode()).digest()[:PROOF_BYTES]


class Have(Operation, frozen=True):
    """Asks which pieces the peer has. Reply: ``{"complete": true, "start": piece}``, or
    ``{"complete": false, "bytes": n}`` followed by a bitmap of n bytes, highest bit first. (The
    bitmap of a million pieces does not fit into a frame.) With ``runs``, the reply may have
    ``"has": [[first, count], ...]`` instead of the bitmap, if that is shorter.

    ``start`` proposes where to begin. With ``follow`` the peer announces new pieces from then on,
    between any two replies (:func:`encode_new_pieces`).

    ``address`` is where the requesting side serves what it fetches, if it does. The reply then
    names other peers that sent the same request and are still connected (:func:`encode_exchange`),
    so fetching peers find each other with one request.

    A peer that will not get all pieces adds ``selection``, so that its zone does not wait for it.
    Peers that fetch the same files give the same text.
    """

    op: ClassVar[str] = "have"
    content: bytes
    follow: bool = False
    address: str = ""
    zone: str = ""
    """The zone of the requesting peer, such as its rack."""
    runs: bool = False

    def __post_init__(self) -> None:
        check_content("content", self.content)
        check_bool("follow", self.follow)
        check_bool("runs", self.runs)
        check_text("zone", self.zone, LABEL_BYTES_MAX)
        if check_text("address", self.address, ADDRESS_BYTES_MAX):
            Address.parse(self.address)


class GetPieces(Operation, frozen=True):
    """Requests consecutive pieces. Reply: ``{"bytes": n}``, then the pieces without separators.

    ``not_found`` if one of them is missing, ``damaged`` if the file has changed.

    With ``queue`` a request that would have to wait is answered at once, with ``{"bytes": 0,
    "queued": true}``. When its turn has come, the requesting side is notified
    (:func:`encode_turn`), and sends another request or :class:`Pass`. So it decides as late as
    possible.
    """

    op: ClassVar[str] = "request"
    content: bytes
    first: int
    count: int
    queue: bool = False

    def __post_init__(self) -> None:
        check_content("content", self.content)
        check_int("first", self.first, 0, INTEGER_MAX)
        check_int("count", self.count, 1, RUN_PIECES_MAX)
        check_bool("queue", self.queue)


class GetOutline(Operation, frozen=True):
    """Requests the outlines of consecutive pieces (:mod:`peer.transfer.delta.outline`). Reply:
    ``{"bytes": n}``, then the outlines without separators. It neither waits for a turn nor ends
    one."""

    op: ClassVar[str] = "outline"
    content: bytes
    first: int
    count: int

    def __post_init__(self) -> None:
        check_content("content", self.content)
        check_int("first", self.first, 0, INTEGER_MAX)
        check_int("count", self.count, 1, RUN_PIECES_MAX)


class GetDelta(GetPieces, frozen=True):
    """Requests only ``parts`` of each piece (:mod:`peer.transfer.delta.parts`); otherwise as
    :class:`GetPieces`. Reply: ``{"bytes": n, "sizes": [...]}``, then a payload for each piece: its
    parts, or a shorter patch against the content ``base``. That may be an XOR patch
    (:mod:`peer.transfer.delta.xor_patch`), which the request accepts by ``xor``."""

    op: ClassVar[str] = "delta"
    parts: tuple[bytes, ...] = ()
    base: bytes = b""
    xor: bool = False

    def __post_init__(self) -> None:
        GetPieces.__post_init__(self)
        check_bool("xor", self.xor)
        if self.base != b"":
            check_content("base", self.base)
        is_list = isinstance(self.parts, list | tuple) and len(self.parts) == self.count
        if not is_list or any(type(one) is not bytes for one in self.parts):
            raise BadRequest(f"parts is {self.parts!a:.40}, expected bytes for {self.count} pieces")
        if sum(map(len, self.parts)) > PARTS_MAX * PART_BYTES:
            raise BadRequest(f"over {PARTS_MAX} parts in one request")


class Pass(Operation, frozen=True):
    """Gives up a turn to be sent pieces, because there is nothing to request. It has no reply."""

    op: ClassVar[str] = "pass"


class Release(Operation, frozen=True):
    """Ends the sender's present use of the connection, which stays open for another content.

    It has no reply. The other side stops its announcements, frees the slot and the turn, and
    forgets the tickets. It may close the connection until the next request comes.
    """

    op: ClassVar[str] = "release"


class Cancel(Operation, frozen=True):
    """Cancels requests of this connection.

    It has no reply of its own. Each of ``requests`` that was not started gets an empty reply in its
    turn; the others are answered normally.
    """

    op: ClassVar[str] = "cancel"
    requests: tuple[int, ...]

    def __post_init__(self) -> None:
        if not isinstance(self.requests, list | tuple) or len(self.requests) > CANCELS_MAX:
            raise BadRequest(
                f"requests is {type(self.requests).__name__}, expected up to {CANCELS_MAX} ids"
            )
        for number in self.requests:
            check_int("id", number, 1, INTEGER_MAX)


class ShowTicket(Operation, frozen=True):
    """Shows the sender's ticket for ``content`` (:mod:`tracker_raft.identity.tickets`).

    It has no reply. Without a valid one, later requests for the content get ``not_found``.
    """

    secret_fields = ("ticket",)

    op: ClassVar[str] = "ticket"
    content: bytes
    ticket: bytes

    def __post_init__(self) -> None:
        check_content("content", self.content)
        if type(self.ticket) is not bytes:
            raise BadRequest(f"ticket is {type(self.ticket).__name__}, expected bytes")


class Invited(Operation, frozen=True):
    """The sender was invited by the receiver, which could not connect to it, and presents
    ``token``.

    Reply: ``{}``. From then on the receiver sends the requests, beginning with its hello, as if it
    had opened the connection. ``not_found`` means that no invitation has this token.
    """

    secret_fields = ("token",)

    op: ClassVar[str] = "invited"
    token: bytes

    def __post_init__(self) -> None:
        check_token(self.token)


class Keep(Operation, frozen=True):
    """Asks an instance of the :class:`peer.Store` ``store`` to sync a content, and to keep it at
    least until this use of the connection ends. Reply: ``{"run": n, "fence": n}``.

    ``data`` is empty, or the manifest, or the manifest and all files. The receiver asks for the
    rest by earlier replies: ``{"lacks": "manifest"}``, and ``{"lacks": "files", "bytes": n}`` with
    the numbers of those files, 4 bytes each. The sender answers each with those raw bytes.

    Without a content, it only asks for the reply. With ``pauses``, the receiver frees nothing
    during this use, unless it needs the room.
    """

    secret_fields = ("data",)

    op: ClassVar[str] = "keep"
    store: str
    content: bytes = b""
    name: str = ""
    manifest_bytes: int = 0
    data: bytes = b""
    pauses: bool = False

    def __post_init__(self) -> None:
        check_text("store", self.store, LABEL_BYTES_MAX)
        if self.content != b"":
            check_content("content", self.content)
            check_name(self.name)
        check_int("manifest_bytes", self.manifest_bytes, 0, MANIFEST_BYTES_MAX)
        if type(self.data) is not bytes:
            raise BadRequest(f"data is {type(self.data).__name__}, expected bytes")
        check_bool("pauses", self.pauses)


BY_OPERATION: dict[str, type[Operation]] = {
    cls.op: cls
    for cls in (
        Hello,
        GetManifest,
        Have,
        GetPieces,
        GetOutline,
        GetDelta,
        Pass,
        Release,
        Cancel,
        ShowTicket,
        Invited,
        Keep,
    )
}


def parse(message: Mapping[str, Any]) -> tuple[int, Operation]:
    """Parse a request frame into its id and its operation. Raises :class:`BadRequest`."""
    number = check_int("id", message.get("id"), 0, INTEGER_MAX)
    word = message.get("op")
    cls = BY_OPERATION.get(word) if isinstance(word, str) else None
    if cls is None:
        raise UnknownOperation(f"operation {word!a:.80} is not known to peers")
    return number, cls.from_wire(message)


def encode_request(number: int, operation: Operation) -> bytes:
    return wire.encode({"id": number, **operation.to_wire()}, FRAME_BYTES_MAX)


def encode_ok(number: int, result: Mapping[str, Any]) -> bytes:
    return wire.encode({"id": number, "ok": result}, FRAME_BYTES_MAX)


def encode_error(number: int, error: P2PError) -> bytes:
    reply = error.to_wire()
    reply["message"] = error.message[:2048]  # an error must fit its frame, whatever it quotes
    return wire.encode({"id": number, **reply}, FRAME_BYTES_MAX)


def encode_new_pieces(content: bytes, runs: Sequence[Run]) -> bytes:
    """Encode an announcement of new pieces. The frame is not a reply, so it has no id."""
    pieces = [[run.first, run.count] for run in runs]
    return wire.encode({"news": pieces, "content": content}, FRAME_BYTES_MAX)


def parse_new_pieces(message: Mapping[str, Any], content: bytes) -> list[Run] | None:
    """Return the runs of pieces that an announcement names, or None for any other frame. Raises
    :class:`BadRequest`."""
    if "news" not in message:
        return None
    found = message["news"]
    if message.get("content") != content:
        raise BadRequest("announced pieces of a content that was not requested")
    return _parse_runs(found, PIECES_MAX)


def _parse_runs(found: object, pieces_max: int) -> list[Run]:
    if not isinstance(found, list | tuple) or not found:
        raise BadRequest("sent an announcement without a piece")
    runs = []
    for pair in found:
        if not isinstance(pair, list | tuple) or len(pair) != 2:
            raise BadRequest(f"announced {pair!a:.80}, expected first piece and count")
        first = check_int("first", pair[0], 0, pieces_max)
        runs.append(Run(first, check_int("count", pair[1], 1, pieces_max - first)))
    return runs


def encode_turn(content: bytes, start: int | None) -> bytes:
    """Encode the notice that a queued peer may now request pieces. ``start`` proposes a piece. The
    frame is not a reply."""
    proposed = {} if start is None else {"start": start}
    return wire.encode({"turn": content, **proposed}, FRAME_BYTES_MAX)


class Turn(NamedTuple):
    """A peer's notice that it can now send to this connection, which waited in its queue."""

    start: int | None
    """The piece that the peer proposes to request next, if any."""


def parse_turn(message: Mapping[str, Any], content: bytes) -> Turn | None:
    """Parse a peer's notice that it can send now. Return None for any other frame. Raises
    :class:`BadRequest`."""
    if "turn" not in message:
        return None
    if message["turn"] != content:
        raise BadRequest("gave an upload slot for a content that was not requested")
    start = message.get("start")
    return Turn(None if start is None else check_int("start", start, 0, PIECES_MAX))


def encode_exchange(exchanged: Sequence[PeerRecord]) -> list[list[str]]:
    """Encode the other peers that fetch the same content, for the reply to :class:`Have`."""
    return [[one.peer, one.address, one.zone] for one in exchanged[-EXCHANGED_MAX:]]


def parse_exchange(found: object) -> list[PeerRecord]:
    """Parse the list of other peers in a reply to :class:`Have`. None stands for an empty list.
    Raises :class:`BadRequest`."""
    if found is None:
        return []
    if not isinstance(found, list | tuple) or len(found) > EXCHANGED_MAX:
        raise BadRequest(f"named {found!a:.80}, expected up to {EXCHANGED_MAX} peers")
    records = []
    for one in found:
        if not isinstance(one, list | tuple) or len(one) != 3:
            raise BadRequest(f"named {one!a:.80}, expected peer, address and zone")
        peer, address, zone = one
        check_text("address", address, ADDRESS_BYTES_MAX)
        check_text("zone", zone, LABEL_BYTES_MAX)
        Address.parse(address)
        records.append(PeerRecord(check_peer(peer), address, False, zone))
    return records


Result = Mapping[str, Any]


def parse_hello(result: Result) -> tuple[str, frozenset[str]]:
    """Return the id and features in a reply to :class:`Hello`. Raises :class:`BadRequest`."""
    check_int("protocol", result.get("protocol"), PEER_PROTOCOL_VERSION, PEER_PROTOCOL_VERSION)
    peer = check_peer(result.get("peer"))
    features = result.get("features", ())
    if not isinstance(features, list | tuple) or len(features) > FEATURES_MAX:
        raise BadRequest(f"features is {type(features).__name__}, expected up to {FEATURES_MAX}")
    offered = frozenset(check_text("feature", word, LABEL_BYTES_MAX) for word in features)
    if not offered.issuperset(FEATURES):
        raise BadRequest("it runs a release before 0.10.0; upgrade it")
    return peer, offered


class HaveAnswer(NamedTuple):
    """The reply to :class:`Have`, which says which pieces a peer has."""

    complete: bool
    start: int | None
    """The piece at which a peer that has all pieces proposes to begin."""
    bitmap_bytes: int
    """The size of the piece bitmap that follows the reply, if the peer lacks some pieces."""
    exchanged: list[PeerRecord]
    selection: str = ""
    has: Ranges | None = None
    """The pieces that the peer has, if the reply lists them in place of a bitmap."""


def bitmap_bytes(pieces: int) -> int:
    return (pieces + 7) // 8


def encode_has(here: Ranges, pieces: int) -> list[list[int]] | None:
    """Encode the pieces ``here`` for the reply to :class:`Have`. Return None if the bitmap of
    ``pieces`` pieces may be shorter."""
    if len(here) > HAS_RUNS_MAX or (len(here) + 1) * RUN_ENCODED_BYTES >= bitmap_bytes(pieces):
        return None
    return [[start, end - start] for start, end in here]


def parse_have(result: Result, pieces_max: int) -> HaveAnswer:
    """Parse the reply to :class:`Have`. ``pieces_max`` is the most pieces that the content can
    have. Raises :class:`BadRequest`."""
    exchanged = parse_exchange(result.get("others"))
    if check_bool("complete", result.get("complete")):
        start = result.get("start")
        if start is not None:
            check_int("start", start, 0, PIECES_MAX)
        return HaveAnswer(True, start, 0, exchanged)
    size = check_int("bytes", result.get("bytes"), 0, bitmap_bytes(pieces_max))
    selection = check_text("selection", result.get("selection", ""), LABEL_BYTES_MAX)
    if size or "has" not in result:
        return HaveAnswer(False, None, size, exchanged, selection)
    has = Ranges(*((run.first, run.end) for run in _parse_runs(result["has"], pieces_max)))
    return HaveAnswer(False, None, 0, exchanged, selection, has)


class Greeting(NamedTuple):
    """The facts that a peer reports when a connection begins."""

    has: Ranges | None
    """The pieces that the peer has. None means all of them."""
    start_at: int | None
    """The piece at which the peer proposes to begin, if any."""
    exchanged: list[PeerRecord]
    """The other peers that fetch the same content from this peer."""
    selection: str = ""
    """What the peer fetches (:func:`peer.transfer.swarm.zone_order.selection_of`)."""
    has_manifest: bool = False
    """Whether the peer has shown that it has the manifest, even if it has no piece."""


def manifest_bytes(announced: object, known: int | None) -> int:
    """Check and return the manifest size that a peer announces. ``known`` is the size according to
    the trackers, or None. Raises :class:`BadRequest`."""
    size = check_int("bytes", announced, 1, INTEGER_MAX)
    if known not in (None, size):
        raise BadRequest(f"a manifest of {size} bytes announced, the trackers know {known}")
    if size > MANIFEST_BYTES_MAX:
        raise TooLarge(f"manifest of {size} bytes, limit {MANIFEST_BYTES_MAX}")
    return size


def parse_difference(result: Result, bases: int, bytes_max: int) -> tuple[int, int]:
    """Return the index of the base and the size of the difference that a reply announces. The
    request named ``bases``, and the manifest has at most ``bytes_max`` bytes. Raises
    :class:`BadRequest`."""
    base = check_int("base", result.get("base"), 0, bases - 1)
    return base, check_int("bytes", result.get("bytes"), 1, bytes_max)


def pieces_within(manifest_bytes: int | None) -> int:
    """Return the most pieces that a content can have, given its manifest's size or None if that is
    unknown."""
    if manifest_bytes is None:
        return PIECES_MAX
    return min(max(manifest_bytes, 0) // HASH_BYTES, PIECES_MAX)


class Answered(P2PError):
    """A peer replied to a request with an error: :attr:`error`. That is no protocol violation."""

    def __init__(self, error: P2PError, before: str = "") -> None:
        """Wrap a peer's ``error``. ``before`` says what the peer did until then, and ends in "and
        "."""
        super().__init__(f"{before}answered {error.code}: {str(error)[:ERROR_CHARS_MAX]}")
        self.error = error

    def __copy__(self) -> Answered:
        return Answered(self.error)


def parse_reply(number: int, message: Mapping[str, Any]) -> Result:
    """Return the result in the reply to request ``number``.

    Raises :class:`Answered` with the error in the reply, and :class:`BadRequest` if it is no reply
    to that request. An error with the id 0 ends the connection, whatever was requested.
    """
    found = message.get("id")
    if type(found) is not int:  # false and 0.0 are equal to 0
        raise BadRequest(f"reply has the id {found!a:.40}, expected {number}")
    if "error" in message and found in (0, number):
        raise Answered(from_wire(dict(message)))
    if found != number:
        raise BadRequest(f"reply has the id {found!a:.40}, expected {number}")
    result = message.get("ok")
    if type(result) is not dict:
        raise BadRequest(f"reply {number} has neither a result nor an error")
    return result
