"""Operations on names and their versions, and the watch for their changes. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from tracker_raft.errors import BadRequest, Unsupported
from tracker_raft.protocol.costs import BYTES_ONLY
from tracker_raft.protocol.fields import (
    CONTENT_HEX_CHARS,
    CONTENT_ID_BYTES,
    INTEGER_MAX,
    LABEL_BYTES_MAX,
    NAME_BYTES_MAX,
    PIECE_BYTES,
    PIECE_BYTES_MAX,
    PIECE_BYTES_MIN,
    PLAIN_NAME,
    PLAIN_SEGMENT,
    VERSION_MAX,
    brief,
    check_bool,
    check_content,
    check_expected_content,
    check_int,
    check_name,
    check_new_name,
    check_tag,
    check_text,
    split_reference,
    split_version,
)
from tracker_raft.protocol.meta import check_meta_text
from tracker_raft.protocol.operation import (
    AuditRows,
    Operation,
    Reply,
    control,
    read,
    write,
)
from tracker_raft.protocol.roles import PUBLISHER, READER
from tracker_raft.protocol.signatures import check_signature
from tracker_raft.versions import SOFTWARE_SINCE, Features

LISTED_VERSIONS_MAX: Final = 8_192
"""The most versions that a removal can name as listed. No name has as many."""


@write("publish", since=1, role=PUBLISHER, names="name", phrase="published {name} {detail}")
class Publish(Operation, frozen=True):
    """Bind ``name`` to ``content``. Reply: ``{"file": FileRecord, "created": bool}``.

    If the newest version of the name has this content already, and ``meta`` is empty or equal to
    its metadata, the reply is its record and ``created`` is false. Otherwise the reply is
    ``conflict``, or the next version when ``replace`` is set.
    """

    cost = BYTES_ONLY

    name: str
    content: bytes
    size: int
    """Bytes of all files of the content together."""
    manifest_bytes: int
    piece_bytes: int
    owner: str = ""
    group: str = ""
    replace: bool = False
    signature: bytes = b""
    """The publisher's signature (:mod:`tracker_raft.protocol.signatures`) for the next version of
    the name. One for another version is refused with ``outdated``. Empty means that the version is
    not signed."""
    meta: str = ""
    """The metadata as text (:mod:`tracker_raft.protocol.meta`). It needs cluster version 7."""
    clear_meta: bool = False
    """Whether an empty ``meta`` asks for a version without metadata. Otherwise it matches whatever
    metadata the newest version has."""
    expected_newest: int = 0
    """The version that must be the newest, or else the reply is ``conflict``. 0 skips the check. It
    needs cluster version 7."""
    gives_up: int = 0
    """The number of the bare name's release that this publication undoes. The reply is ``conflict``
    unless that is the present release and has not completed. 0 skips the check."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_content("content", self.content)
        check_int("size", self.size, 0, INTEGER_MAX)
        check_int("manifest_bytes", self.manifest_bytes, 1, INTEGER_MAX)
        check_int("piece_bytes", self.piece_bytes, PIECE_BYTES_MIN, PIECE_BYTES_MAX)
        if self.piece_bytes & (self.piece_bytes - 1):
            raise BadRequest(f"piece_bytes is {self.piece_bytes}, expected a power of two")
        if self.owner != "":
            check_text("owner", self.owner, LABEL_BYTES_MAX)
        if self.group != "":
            check_text("group", self.group, LABEL_BYTES_MAX)
        check_bool("replace", self.replace)
        if self.signature != b"":
            check_signature("signature", self.signature)
        check_meta_text(self.meta)
        check_bool("clear_meta", self.clear_meta)
        check_int("expected_newest", self.expected_newest, 0, INTEGER_MAX)
        check_int("gives_up", self.gives_up, 0, INTEGER_MAX)

    def check_request(self) -> None:
        check_new_name(self.name)

    def audit(self, ok: Reply) -> AuditRows:
        if ok["created"]:
            yield 0, self.name, f"v{ok['file']['version']}"


@write("publish_if", since=12, role=PUBLISHER, names="name", phrase="published {name} {detail}")
class PublishIf(Publish, frozen=True):
    """Publish, but only while a reference is at the version ``expected``. Otherwise the reply is
    ``conflict``, even if the name has this content already.

    It is an operation of its own, because older trackers would ignore a field.
    """

    expected: int = 0
    """The version that ``tag``, or else the bare name, must be at. 0 expects none."""
    tag: str = ""
    """A tag that moves to the new version in the same step. It stays if no version is created."""
    pointer: bytes = b""
    """The signed statement that ``tag`` refers to the next version, as in ``tag``."""

    def __post_init__(self) -> None:
        Publish.__post_init__(self)
        check_int("expected", self.expected, 0, VERSION_MAX)
        if self.tag != "":
            check_tag(self.tag)
        if self.pointer != b"":
            check_signature("pointer", self.pointer)

    @staticmethod
    def width(body: Mapping[str, Any]) -> int:
        return 2

    def audit(self, ok: Reply) -> AuditRows:
        for at, name, version in Publish.audit(self, ok):
            yield at, name, f"{version} as {self.tag}" if self.tag else version


def conditions_unsupported() -> Unsupported:
    """Return the refusal of a condition that the cluster cannot check yet."""
    since = Features.conditions.since
    return Unsupported(
        f"this condition needs cluster version {since}; nothing was done. Upgrade all trackers to "
        f"release {SOFTWARE_SINCE[since]} or later"
    )


def other_files(versioned: str) -> str:
    """Return the message for a record whose number has other content by now."""
    return (
        f"{versioned} has other files than the record that was given, because its number was used "
        f"again, as after a restore; nothing was done. Look it up again"
    )


UNDO_FIELDS: Final = ("expected_newest", "gives_up")
"""The conditions of ``publish`` and ``tag`` that releases before cluster version 7 ignore."""

PublishRow = tuple[str, bytes, int, int, int, str, str, bool]
"""The fields of a :class:`Publish` in order, up to ``replace``."""


def publish_row(message: Mapping[str, Any]) -> PublishRow:
    """The checked fields of a publish in a request map. Raises :class:`BadRequest`.

    The same as :meth:`Publish.from_wire` without making an object: most operations are publishes.
    """
    get = message.get
    row: Any = (
        get("name"),
        get("content"),
        get("size"),
        get("manifest_bytes"),
        get("piece_bytes"),
        get("owner", ""),
        get("group", ""),
        get("replace", False),
    )
    if not is_plain(row):
        Publish.from_wire(message)  # raises the error, if there is one
        check_new_name(row[0])
    checked: PublishRow = row
    return checked


def is_plain(row: tuple[Any, ...]) -> bool:
    """Return whether the eight fields of a publish pass a quick validity check, as most do. Others
    may be valid too: :class:`Publish` checks them in full."""
    name, content, size, manifest_bytes, piece_bytes, owner, group, replace = row
    return (
        type(name) is str
        and len(name) < CONTENT_HEX_CHARS
        and PLAIN_NAME.fullmatch(name) is not None
        and type(content) is bytes
        and len(content) == CONTENT_ID_BYTES
        and type(size) is type(manifest_bytes) is type(piece_bytes) is int
        and 0 <= size <= INTEGER_MAX
        and 1 <= manifest_bytes <= INTEGER_MAX
        and piece_bytes in PIECE_BYTES
        and type(owner) is type(group) is str
        and not owner
        and not group
        and type(replace) is bool
    )


_PLAIN_NAMES: Final = re.compile(f"{PLAIN_SEGMENT}(?:[/@]{PLAIN_SEGMENT})*+")
"""The pattern that checks many ordinary names at once. They are joined by ``@``, which no name
contains."""


def plain_contents(
    contents: Sequence[Any], sizes: Sequence[Any], manifests: Sequence[Any], pieces: Sequence[Any]
) -> bool:
    """Return whether the content ids and the numbers of some files, given as one sequence per
    field, are all valid."""
    for content, size, manifest, piece in zip(contents, sizes, manifests, pieces, strict=True):
        if not (
            type(content) is bytes
            and len(content) == CONTENT_ID_BYTES
            and type(size) is type(manifest) is type(piece) is int
            and 0 <= size <= INTEGER_MAX
            and 1 <= manifest <= INTEGER_MAX
            and piece in PIECE_BYTES
        ):
            return False
    return True


def plain_names(names: Sequence[Any]) -> bool:
    if {*map(type, names)} != {str}:
        return False
    joined = "@".join(names)
    return (
        joined.count("@") == len(names) - 1
        and max(map(len, names)) < CONTENT_HEX_CHARS
        and _PLAIN_NAMES.fullmatch(joined) is not None
    )


def plain_numbers(sizes: Sequence[Any], manifests: Sequence[Any], pieces: Sequence[Any]) -> bool:
    return (
        {*map(type, sizes), *map(type, manifests), *map(type, pieces)} == {int}
        and min(sizes) >= 0
        and max(sizes) <= INTEGER_MAX
        and min(manifests) >= 1
        and max(manifests) <= INTEGER_MAX
        and PIECE_BYTES.issuperset(pieces)
    )


def version_to_remove(reference: object) -> int | None:
    """Return the version that a removal names, or None for all. Raises :class:`BadRequest`."""
    has_one_at = type(reference) is str and reference.count("@") == 1
    if has_one_at and isinstance(split_reference(reference)[1], str):
        raise BadRequest(
            f"{reference!r} names a tag, and only a name or NAME@vN can be removed; nothing was "
            f"removed. 'untag' removes a tag, and leaves its version"
        )
    return split_version(reference)[1]


@write("remove", since=1, role=PUBLISHER, names="name", phrase="removed {name}")
class Remove(Operation, frozen=True):
    """Remove a name with all its versions, or one version of it (``a@v3``).

    Reply: ``{"removed": [FileRecord...]}``, oldest first. ``not_found`` when there is none. A
    reply holds only the newest 256 records; see ``listed``.
    """

    name: str
    pointer: bytes = b""
    """The signed statement of which version becomes the newest, for when the newest of several
    versions is removed. The reply is ``outdated`` if it names another one."""
    expected_content: bytes = b""
    """The content id that the version must have, or else the reply is ``not_found``. Empty skips
    the check. It needs cluster version 12."""
    listed: tuple[int, ...] | None = None
    """The versions whose records the caller has. The reply has those that it removes only as
    numbers, in ``"listed"``, except for the newest. If the other records do not fit, nothing is
    removed, and the reply has ``"too_many": true``. None removes all the same. The field is ignored
    before cluster version 12."""

    def __post_init__(self) -> None:
        version_to_remove(self.name)
        if self.pointer != b"":
            check_signature("pointer", self.pointer)
        check_expected_content(self.expected_content)
        if self.listed is not None:
            if type(self.listed) is not tuple or len(self.listed) > LISTED_VERSIONS_MAX:
                raise BadRequest(
                    f"listed is {brief(self.listed)}, expected up to {LISTED_VERSIONS_MAX} numbers"
                )
            for version in self.listed:
                check_int("a listed version", version, 1, VERSION_MAX)

    def audit(self, ok: Reply) -> AuditRows:
        if ok["removed"]:
            yield 0, self.name, ""


@write("remove_if", since=12, role=PUBLISHER, names="name", phrase="removed {name}")
class RemoveIf(Remove, frozen=True):
    """Remove, but only while ``expected`` is the newest version of the name. Otherwise the reply is
    ``conflict``, or ``not_found`` if the name has no version."""

    expected: int = 0

    def __post_init__(self) -> None:
        Remove.__post_init__(self)
        check_int("expected", self.expected, 0, VERSION_MAX)


@read("lookup", role=READER)
class Lookup(Operation, frozen=True):
    """Find files by name (``a``, ``a@v3``, ``a@stable``) or by content id; exactly one is given.

    Reply: ``{"files": [FileRecord...]}``. By name it is one record. By content it is every name and
    version with that content in name order, at most 1000, and ``"more": bool``. ``not_found`` when
    there is none.
    """

    name: str = ""
    content: bytes = b""

    def __post_init__(self) -> None:
        by_name, by_content = self.name != "", self.content != b""
        if by_content:
            check_content("content", self.content)
        if by_name:
            split_reference(self.name)
        if by_name == by_content:
            raise BadRequest("lookup takes either a name or a content id")


@read("versions", role=READER)
class Versions(Operation, frozen=True):
    """All versions kept of a name.

    Reply: ``{"files": [FileRecord...]}``, oldest first. ``not_found`` when there is no such name.
    With ``"more": true`` there are older ones. Only the last record is sure to have all tags.
    """

    name: str
    before: int = 0
    """Only the versions below this number; 0: the newest."""

    def __post_init__(self) -> None:
        check_int("before", self.before, 0, INTEGER_MAX)
        check_name(self.name)


@read("list", role=READER)
class List(Operation, frozen=True):
    """The newest version of each name that starts with ``prefix``, in byte order.

    Reply: ``{"files": [FileRecord...], "more": bool}``. The next page has ``after`` = the last name
    of this one. A page may have fewer than ``limit`` files if they have many versions or long tags,
    or if the tracker is busy.

    With ``match``, a page also ends after a bounded amount of work, and so may be empty. If there
    is more, the reply has ``"after"``: the last name examined, which the next request sends.
    """

    prefix: str = ""
    after: str = ""
    limit: int = 100
    match: str = ""
    """Only the names that match this pattern (:mod:`tracker_raft.protocol.name_patterns`). Releases
    before 0.9.0 ignore it, so the client must filter each page too."""

    def __post_init__(self) -> None:
        check_text("match", self.match, NAME_BYTES_MAX)
        check_text("prefix", self.prefix, NAME_BYTES_MAX)
        check_text("after", self.after, NAME_BYTES_MAX)
        check_int("limit", self.limit, 1, 1_000)


@control("watch", role=READER, phrase=None)
class WatchChanges(Operation, frozen=True):
    """Changes of names that start with ``prefix``, from a log position on, which is included.

    Reply: ``{"changes": [Change...], "next": (index, position)}``, as soon as there is a change, or
    without changes after ``wait_ms``. ``next`` is the position for the next request. ``compacted``
    when changes from the requested position on are no longer kept.
    """

    index: int
    position: int = 0
    prefix: str = ""
    limit: int = 100
    wait_ms: int = 5_000

    def __post_init__(self) -> None:
        check_int("index", self.index, 0, INTEGER_MAX)
        check_int("position", self.position, 0, INTEGER_MAX)
        check_text("prefix", self.prefix, NAME_BYTES_MAX)
        check_int("limit", self.limit, 1, 500)
        check_int("wait_ms", self.wait_ms, 0, INTEGER_MAX)
