"""The records in replies: files and peers. Pure.

``from_wire`` checks each field of a record that a tracker sent, as for a request.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from tracker_raft.config import NODE_ID, Address
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    LABEL_BYTES_MAX,
    PIECE_BYTES,
    PIECE_BYTES_MAX,
    PIECE_BYTES_MIN,
    ContentId,
    brief,
    check_bool,
    check_content,
    check_int,
    check_name,
    check_peer,
    check_tag,
    check_text,
    parse_content_hex,
)
from tracker_raft.protocol.meta import LIVE_KEY, NO_META, ORIGIN_KEY, checked_meta, without_origin
from tracker_raft.protocol.signatures import check_signature
from tracker_raft.support.as_json import AsJson, HexBytes, json_ready

ADDRESS_BYTES_MAX = 300
TAGS_MAX = 1_000
"""The most tags that a client accepts in one file record. Trackers keep eight per name; a later
release may keep more."""
SIGNERS_MAX = 2
PUBLISHED_MS_MAX = 253_402_300_799_999
"""The latest time of publication: the end of the year 9999, the last one that ``datetime`` has."""


@dataclass(frozen=True, slots=True)
class FileRecord(AsJson):
    """The trackers' record of one version: what it holds, who published it and when, and why.

    A record cannot change. It has a hash and can be pickled, and :meth:`to_dict` gives its JSON.

    Attributes:
        name: The name that the version belongs to, such as ``models/a``.
        version: The number of the version. The first one of a name is 1.
        content: The content id of the version. ``str()`` of it gives 64 hexadecimal digits.
        size: The size of all files of the version together, in bytes.
        manifest_bytes: The size of the encoded manifest, in bytes.
        piece_bytes: The size of a piece, in bytes.
        owner: A text that some early versions have stored. It is usually empty, and grants nothing.
        group: A second text like ``owner``.
        tags: All tags of the name, each with its version. Empty in the results of a look-up by
            content.
        unseeded_ms: For how many milliseconds no peer has served this content. It is 0 until the
            time set by ``set_retention`` has passed. On the wire it is ``unsourced_ms``.
        signature: The publisher's signature (:mod:`tracker_raft.protocol.signatures`), or empty if
            the version is not signed.
        pointer: The signed statement that the reference points to this version. A look-up by tag
            has one, and so does a look-up of the newest version after a newer one was removed.
        signers: The key id and the name of each signer, as the trackers report them in a look-up by
            name.
        publishers_ms: The Unix time, in milliseconds, of the newest list of publishers in the
            name's namespace, or 0 if there is none. A look-up by name sets it.
        published_ms: :attr:`published_at` as Unix time in milliseconds; 0: it is unknown.
        publisher: The name in the publisher's certificate. It is empty if the cluster has no
            identity, or if the version was published before cluster version 7.
        meta: The metadata that the publisher gave, with each value as text.
        origin_note: A fingerprint of the listing of :attr:`origin`, a space, and that URL.
    """

    name: str
    version: int
    content: ContentId
    size: int
    manifest_bytes: int
    piece_bytes: int
    owner: str = ""
    group: str = ""
    tags: tuple[tuple[str, int], ...] = ()
    unseeded_ms: int = 0
    signature: bytes = b""
    pointer: bytes = b""
    signers: tuple[tuple[str, str], ...] = ()
    publishers_ms: int = 0
    published_ms: int = 0
    publisher: str = ""
    meta: Mapping[str, str] = NO_META
    origin_note: str = ""

    @property
    def origin(self) -> str:
        """The URL from which the version was published, or empty text."""
        return self.origin_note.partition(" ")[2]

    @property
    def is_live(self) -> bool:
        """Whether a live share has published the version, so that its files may arrive one by
        one."""
        return self.meta.get(LIVE_KEY) == "true"

    @property
    def signed_meta(self) -> Mapping[str, str]:
        """The metadata as it is signed and stored, with the note on the origin."""
        return {**self.meta, ORIGIN_KEY: self.origin_note} if self.origin_note else self.meta

    @property
    def published_at(self) -> datetime | None:
        """The time of publication in UTC. It is None for a version that is only staged, or that was
        published before cluster version 7."""
        return datetime.fromtimestamp(self.published_ms / 1000, UTC) if self.published_ms else None

    def __repr__(self) -> str:
        meta = f" {dict(self.meta)}" if self.meta else ""
        return f"<FileRecord {self.versioned} {self.content.hex()[:16]} {self.size} bytes{meta}>"

    def to_dict(self) -> dict[str, Any]:
        """Return the record as data that ``json.dumps`` takes, with the keys of ``ls --json``."""
        always = {
            "tags": dict(self.tags),
            "published_at": self.published_at,
            "publisher": self.publisher,
            "meta": self.meta,
            **({"read_from": self.origin} if self.origin else {}),
        }
        found: dict[str, Any] = json_ready(self.to_wire() | always)
        return found

    def to_wire(self) -> dict[str, Any]:
        message: dict[str, Any] = {
            "name": self.name,
            "version": self.version,
            "content": self.content,
            "size": self.size,
            "manifest_bytes": self.manifest_bytes,
            "piece_bytes": self.piece_bytes,
            "owner": self.owner,
            "group": self.group,
        }
        if self.tags:
            message["tags"] = dict(self.tags)
        if self.unseeded_ms:
            message["unsourced_ms"] = self.unseeded_ms
        if self.signature:
            message["signature"] = self.signature
        if self.pointer:
            message["pointer"] = self.pointer
        if self.signers:
            message["signers"] = dict(self.signers)
        if self.publishers_ms:
            message["publishers_ms"] = self.publishers_ms
        if self.published_ms:
            message["published_ms"] = self.published_ms
        if self.publisher:
            message["publisher"] = self.publisher
        if meta := self.signed_meta:
            message["meta"] = dict(meta)
        return message

    @classmethod
    def from_wire(cls, message: Mapping[str, Any]) -> FileRecord:
        """Decode a file record from a reply. Raises :class:`BadRequest` for a missing or invalid
        field."""
        try:
            return cls(
                check_name(message["name"]),
                check_int("version", message["version"], 1, INTEGER_MAX),
                ContentId(check_content("content", message["content"])),
                check_int("size", message["size"], 0, INTEGER_MAX),
                check_int("manifest_bytes", message["manifest_bytes"], 1, INTEGER_MAX),
                _piece_bytes(message["piece_bytes"]),
                check_text("owner", message["owner"], LABEL_BYTES_MAX),
                check_text("group", message["group"], LABEL_BYTES_MAX),
                _tags(message["tags"]) if "tags" in message else (),
                check_int("unsourced_ms", message.get("unsourced_ms", 0), 0, INTEGER_MAX),
                _signature("signature", message["signature"]) if "signature" in message else b"",
                _signature("pointer", message["pointer"]) if "pointer" in message else b"",
                _signers(message["signers"]) if "signers" in message else (),
                check_int("publishers_ms", message.get("publishers_ms", 0), 0, INTEGER_MAX),
                check_int("published_ms", message.get("published_ms", 0), 0, PUBLISHED_MS_MAX),
                check_text("publisher", message.get("publisher", ""), LABEL_BYTES_MAX),
                *without_origin(checked_meta(message.get("meta"))),
            )
        except KeyError as error:
            raise BadRequest(f"file record lacks {error}") from None
        except (AttributeError, TypeError) as error:  # no map at all
            raise BadRequest(f"file record cannot be read: {error!r}") from None

    @property
    def versioned(self) -> str:
        """``name@vN``: refers to this version as long as it is kept."""
        return f"{self.name}@v{self.version}"


def _piece_bytes(value: object) -> int:
    number = check_int("piece_bytes", value, PIECE_BYTES_MIN, PIECE_BYTES_MAX)
    if number not in PIECE_BYTES:
        raise BadRequest(f"piece_bytes is {number}, expected a power of two")
    return number


def _signature(what: str, value: object) -> bytes:
    return b"" if value == b"" else HexBytes(check_signature(what, value))


def _signers(value: object) -> tuple[tuple[str, str], ...]:
    if not isinstance(value, dict) or len(value) > SIGNERS_MAX:
        raise BadRequest(f"signers are {brief(value)}, expected a map of {SIGNERS_MAX} at most")
    for pair in value.items():
        key, name = map(str, pair)
        if parse_content_hex(key) is None or not NODE_ID.fullmatch(name):
            raise BadRequest(
                f"signer {brief(name)} with key {brief(key)}, expected a name and an id"
            )
    return tuple(value.items())


def _tags(value: object) -> tuple[tuple[str, int], ...]:
    if not isinstance(value, dict) or len(value) > TAGS_MAX:
        raise BadRequest(f"tags are {type(value).__name__}, expected a map of {TAGS_MAX} at most")
    return tuple(
        (check_tag(tag), check_int("version of a tag", at, 1, INTEGER_MAX))
        for tag, at in value.items()
    )


@dataclass(frozen=True, slots=True)
class PeerRecord(AsJson):
    """One peer in a swarm.

    Attributes:
        peer: The id of the peer.
        address: The address at which it serves, as ``host:port``.
        complete: Whether it has all of the content, and so is a seeder.
        zone: The name of its location, or empty text if it has none.
    """

    peer: str
    address: str
    complete: bool
    zone: str = ""

    def to_wire(self) -> dict[str, Any]:
        return {
            "peer": self.peer,
            "address": self.address,
            "complete": self.complete,
            "zone": self.zone,
        }

    @classmethod
    def from_wire(cls, message: Mapping[str, Any]) -> PeerRecord:
        """Decode a peer record from a reply. Raises :class:`BadRequest` for a missing or invalid
        field."""
        try:
            address = check_text("address", message["address"], ADDRESS_BYTES_MAX, empty=False)
            Address.parse(address)
            return cls(
                check_peer(message["peer"]),
                address,
                check_bool("complete", message["complete"]),
                check_text("zone", message["zone"], LABEL_BYTES_MAX),
            )
        except KeyError as error:
            raise BadRequest(f"peer record lacks {error}") from None
        except (AttributeError, TypeError) as error:  # no map at all
            raise BadRequest(f"peer record cannot be read: {error!r}") from None
