"""Many files published by one operation. Pure.

The operation holds one array per field, not one per file. Built-in functions then check all files
at once, which takes each tracker a third less time. If the quick check fails, each file is checked
as a :class:`Publish`, which names the error.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import repeat
from typing import Any, Final, NamedTuple, Self

from tracker_raft.errors import BadRequest, TooLarge
from tracker_raft.protocol.costs import Cost
from tracker_raft.protocol.fields import (
    CONTENT_ID_BYTES,
    VERSION_MAX,
    brief,
    check_int,
    check_name,
    check_new_name,
    content_bytes,
)
from tracker_raft.protocol.files import Publish, plain_names, plain_numbers
from tracker_raft.protocol.meta import check_meta_text
from tracker_raft.protocol.operation import (
    AuditRows,
    Operation,
    Reply,
    read,
    write,
)
from tracker_raft.protocol.roles import PUBLISHER
from tracker_raft.protocol.signatures import (
    DESCRIBED,
    HASH_BYTES,
    SIGNER_BYTES,
    TOGETHER_MAX,
    VALUE_BYTES,
)

BATCH_FILES_MAX: Final = 1_000
"""The most files that one operation publishes. Like any operation, it must also fit into half of a
log entry."""
_SIGNED_BYTES: Final = VALUE_BYTES + TOGETHER_MAX * HASH_BYTES
"""The size of one signature in a batch, with the hashes of the files that it covers."""
_DESCRIBED_BYTES: Final = VALUE_BYTES + DESCRIBED * HASH_BYTES
"""The size of one file's signature in a batch with metadata."""


class NewFile(NamedTuple):
    """One file to publish with :meth:`TrackerClient.publish_many`.

    Attributes:
        name: The name, without a tag or version.
        content: The content id, as 32 bytes.
        size: The size of all files of the content together, in bytes.
        manifest_bytes: The size of the encoded manifest, in bytes.
        piece_bytes: The size of a piece, in bytes.
        owner: A text that the record shows. It grants nothing.
        group: A text that the record shows. It grants nothing.
        replace: Whether to publish a new version if the name already has another content id.
    """

    name: str
    content: bytes
    size: int
    manifest_bytes: int
    piece_bytes: int
    owner: str = ""
    group: str = ""
    replace: bool = False


@write("publish_many", since=2, role=PUBLISHER, names="names", phrase="published {name} {detail}")
class PublishMany(Operation, frozen=True):
    """Publish up to 1,000 files with different names, all or none. Made by :meth:`of`.

    Reply: ``{"versions": [int...], "unchanged": [int...]}``: the version of each file, and the
    positions of the files whose name already had this content. A refusal names the first file that
    cannot be published, and its position. From cluster version 7 on, the reply also has the
    ``published_ms`` and the ``publisher`` of the new versions.
    """

    cost = Cost(0, 2)

    names: tuple[str, ...]
    contents: bytes
    """The content ids, concatenated."""
    sizes: tuple[int, ...]
    manifest_bytes: tuple[int, ...]
    piece_bytes: tuple[int, ...]
    owners: tuple[str, ...] = ()
    """The owner of each file, or empty when no file has one. ``groups`` and ``replaces`` follow the
    same rule."""
    groups: tuple[str, ...] = ()
    replaces: tuple[bool, ...] = ()
    signer: bytes = b""
    """The first bytes of the files' signatures, which are the same for all. Empty means that the
    files are not signed."""
    signatures: bytes = b""
    """The signatures of the files: one for every four files in order, followed by the hashes of
    their statements. With ``meta``, each file has a signature of its own, followed by three
    hashes."""
    versions: tuple[int, ...] = ()
    """The version number that each file is signed for. Empty means version 1 for all."""
    meta: str = ""
    """The metadata of each file, as in ``publish``."""

    def __post_init__(self) -> None:
        count = _count(self.names)
        if type(self.contents) is not bytes or len(self.contents) != count * CONTENT_ID_BYTES:
            found = self.contents
            shown = f"{len(found)} bytes" if type(found) is bytes else type(found).__name__
            raise BadRequest(
                f"contents is {shown}, expected {CONTENT_ID_BYTES} bytes for each of {count}"
            )
        for what in ("sizes", "manifest_bytes", "piece_bytes"):
            _check_column(what, getattr(self, what), count)
        for what in ("owners", "groups", "replaces"):
            if getattr(self, what) != ():
                _check_column(what, getattr(self, what), count)
        check_meta_text(self.meta)
        self._check_signatures(count)
        numbers = self.sizes, self.manifest_bytes, self.piece_bytes
        more = (self.owners, self.groups, self.replaces) != ((), (), ())
        if more or not (plain_names(self.names) and plain_numbers(*numbers)):
            _check_each(self.files())
        if len({*self.names}) != count:
            raise BadRequest(f"{count} files with {_twice(self.names)!r} twice; not run")

    def _check_signatures(self, count: int) -> None:
        if type(self.signer) is not bytes or len(self.signer) not in (0, SIGNER_BYTES):
            raise BadRequest(f"signer is {brief(self.signer)}, expected {SIGNER_BYTES} bytes")
        expected = (
            -(-count // TOGETHER_MAX) * VALUE_BYTES + count * HASH_BYTES if self.signer else 0
        )
        if self.signer and self.meta:
            expected = count * _DESCRIBED_BYTES
        if type(self.signatures) is not bytes or len(self.signatures) != expected:
            raise BadRequest(f"signatures is {brief(self.signatures)}, expected {expected} bytes")
        if self.versions != ():
            _check_column("versions", self.versions, count)
            for version in self.versions:
                check_int("versions", version, 1, VERSION_MAX)

    @classmethod
    def of(cls, files: Sequence[NewFile], meta: str = "") -> Self:
        """Build an unsigned operation that publishes ``files``. Raises :class:`BadRequest` or
        :class:`TooLarge`."""
        if not files:
            _count(())
        columns: Any = tuple(zip(*files, strict=True))
        names, contents, sizes, manifests, pieces, owners, groups, replaces = columns
        joined = []
        for at, content in enumerate(contents):
            try:
                joined.append(content_bytes(content))
            except BadRequest as error:
                raise _of_file(at, len(files), error) from None
        return cls(
            names,
            b"".join(joined),
            sizes,
            manifests,
            pieces,
            owners if any(owner != "" for owner in owners) else (),
            groups if any(group != "" for group in groups) else (),
            replaces if any(replace is not False for replace in replaces) else (),
            meta=meta,
        )

    @property
    def content_ids(self) -> list[bytes]:
        size = CONTENT_ID_BYTES
        return [self.contents[at : at + size] for at in range(0, len(self.contents), size)]

    @property
    def whole_signatures(self) -> list[bytes]:
        """The complete signature of each file, or an empty list if the files are not signed."""
        if not self.signer:
            return []
        size, together = (_DESCRIBED_BYTES, 1) if self.meta else (_SIGNED_BYTES, TOGETHER_MAX)
        starts = range(0, len(self.signatures), size)
        shared = [self.signatures[start : start + size] for start in starts]
        versions = self.versions or repeat(1, len(self.names))
        heads = [self.signer + version.to_bytes(4, "big") for version in versions]
        return [head + shared[at // together] for at, head in enumerate(heads)]

    def files(self) -> list[NewFile]:
        """The files, one row each."""
        count = len(self.names)
        more: tuple[Iterable[Any], ...] = (
            self.owners or repeat("", count),
            self.groups or repeat("", count),
            self.replaces or repeat(False, count),
        )
        numbers = self.sizes, self.manifest_bytes, self.piece_bytes
        columns = self.names, self.content_ids, *numbers, *more
        return [NewFile(*row) for row in zip(*columns, strict=True)]

    def check_request(self) -> None:
        if not "".join(self.names).isascii():
            for name in self.names:
                check_new_name(name)

    @staticmethod
    def width(body: Mapping[str, Any]) -> int:
        names = body.get("names")
        return max(1, len(names)) if type(names) is tuple else 1

    def audit(self, ok: Reply) -> AuditRows:
        unchanged = dict.fromkeys(ok["unchanged"])
        for at, (name, version) in enumerate(zip(self.names, ok["versions"], strict=True)):
            if at not in unchanged:
                yield at, name, f"v{version}"


@read("next_versions", role=PUBLISHER)
class NextVersions(Operation, frozen=True):
    """Read what a publisher must know to sign the next versions of up to 1,000 names.

    Reply: ``{"next": [[version, time_ms]...]}``: the number of the next version of each name, and
    the time of its newest signature, which the next one must exceed; 0 for none. From cluster
    version 7 on it also has ``"meta": true``, because earlier releases drop metadata in silence.
    From version 12 on it has ``"conditions": true``, for the same reason.
    """

    names: tuple[str, ...]

    def __post_init__(self) -> None:
        if type(self.names) is not tuple or len(self.names) > BATCH_FILES_MAX:
            raise BadRequest(f"names is {brief(self.names)}, expected up to {BATCH_FILES_MAX}")
        for name in self.names:
            check_name(name)


def _count(names: Any) -> int:
    if type(names) is not tuple:
        raise BadRequest(f"names is {type(names).__name__}, expected an array")
    if not 1 <= len(names) <= BATCH_FILES_MAX:
        refusal = TooLarge if names else BadRequest
        raise refusal(f"{len(names)} files, expected 1 to {BATCH_FILES_MAX}; not run")
    return len(names)


def _check_column(what: str, column: Any, count: int) -> None:
    if type(column) is not tuple or len(column) != count:
        shown = f"{len(column)} values" if type(column) is tuple else type(column).__name__
        raise BadRequest(f"{what} is {shown}, expected an array of {count}")


def _check_each(files: Sequence[NewFile]) -> None:
    """Check each file, and raise :class:`BadRequest` with the position of the first invalid one."""
    for at, file in enumerate(files):
        try:
            Publish(*file)
        except BadRequest as error:
            raise _of_file(at, len(files), error) from None


def _of_file(at: int, count: int, error: BadRequest) -> BadRequest:
    return type(error)(f"file {at} of {count}: {error.message}; none was published")


def _twice(names: Iterable[str]) -> str:
    seen: dict[str, None] = {}
    for name in names:
        if name in seen:
            break
        seen[name] = None
    return name
