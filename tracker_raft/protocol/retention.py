"""Operations on tags and on the retention policy. Pure.

``unsourced`` is the wire's name for content that no peer serves, *unseeded* elsewhere.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from tracker_raft.config import MachineLimits
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    VERSION_MAX,
    brief,
    check_bool,
    check_content,
    check_expected_content,
    check_int,
    check_name,
    check_peer,
    check_tag,
)
from tracker_raft.protocol.operation import (
    AuditRows,
    Operation,
    Reply,
    read,
    write,
)
from tracker_raft.protocol.roles import OPERATOR, PUBLISHER, READER
from tracker_raft.protocol.signatures import check_signature, version_of

VERSIONS_KEPT_MAX: Final = MachineLimits().versions_per_name_max
TRIMMED_MAX: Final = 1_000
"""The most versions of a name that one change of the retention drops."""
RETREATS_MAX: Final = 8
"""The most versions by which the bare name can go back with the signatures of one undo."""
OWN_KEPT_MAX: Final = 100
"""The most versions that the retention of one name can keep, besides those that always stay."""
ROOMS_MAX: Final = 16
DROPPED_ASKED_MAX: Final = 1_000
UNSEEDED_MIN_MS: Final = 1_000
UNSEEDED_MAX_MS: Final = 10 * 366 * 86_400_000


@write("tag", since=2, role=PUBLISHER, names="name", phrase="tagged {name}: {detail}")
class Tag(Operation, frozen=True):
    """Make ``name@tag`` refer to ``version`` of ``name``.

    Reply: ``{"file": FileRecord, "before": int, "changed": bool}``. ``before`` is the version that
    the tag referred to, 0 if it is new. ``not_found`` when the version is not kept, ``conflict``
    when the tag is not at ``expected``.
    """

    steers = True

    name: str
    tag: str
    version: int
    expected: int | None = None
    """The version that the tag must refer to now; 0: the tag must not exist; None: not checked."""
    pointer: bytes = b""
    """The signed statement that the tag refers to ``version``. ``outdated`` if it is not newer than
    the present one. Empty: it is not signed."""
    gives_up: int = 0
    """The number of the release of ``name@tag`` that this move undoes. The reply is ``conflict``
    unless that is the present release and has not completed. 0 skips the check. It needs cluster
    version 7."""
    pointers: tuple[bytes, ...] = ()
    """For a move back from the newest version: signed statements that an earlier one is the newest,
    with the time of the statement that they replace. One applies if the newest version gives way to
    a push. They are ignored before cluster version 10."""
    expected_content: bytes = b""
    """The content id that the version must have, as in ``remove``."""

    def __post_init__(self) -> None:
        if not isinstance(self.pointers, tuple) or len(self.pointers) > RETREATS_MAX:
            raise BadRequest(
                f"pointers are {brief(self.pointers)}, expected a list of {RETREATS_MAX} at most"
            )
        for pointer in self.pointers:
            check_signature("pointer", pointer)
        check_name(self.name)
        check_tag(self.tag)
        check_expected_content(self.expected_content)
        check_int("gives_up", self.gives_up, 0, INTEGER_MAX)
        check_int("version", self.version, 1, VERSION_MAX)
        if self.expected is not None:
            check_int("expected", self.expected, 0, VERSION_MAX)
        if self.pointer != b"":
            signed = version_of(check_signature("pointer", self.pointer))
            if signed != self.version:
                raise BadRequest(f"version is {self.version}, but the pointer is for {signed}")

    def audit(self, ok: Reply) -> AuditRows:
        if ok["changed"]:
            yield 0, self.name, f"{self.tag} = v{self.version}"


@write("untag", since=2, role=PUBLISHER, names="name", phrase="removed the tag {detail} of {name}")
class Untag(Operation, frozen=True):
    """Remove a tag. The version that it referred to stays.

    Reply: ``{"file": FileRecord}``, that version. ``not_found`` when there is no such tag,
    ``conflict`` when it is not at ``expected``.
    """

    steers = True

    name: str
    tag: str
    expected: int | None = None
    """The version that the tag must refer to now; None: not checked."""
    expected_content: bytes = b""
    """The content id that the version ``expected`` must have, as in ``remove``."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_tag(self.tag)
        if self.expected is not None:
            check_int("expected", self.expected, 1, VERSION_MAX)
        check_expected_content(self.expected_content)
        if self.expected_content and self.expected is None:
            raise BadRequest("expected_content is given without the version, expected")

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.name, self.tag


@write(
    "set_retention",
    since=2,
    role=OPERATOR,
    names=None,
    phrase="changed which versions are kept: {detail}",
)
class SetRetention(Operation, frozen=True):
    """Set the retention policy of the cluster. Reply: that of :class:`Retention`.

    None leaves a field unchanged.
    """

    versions_kept: int | None = None
    """Versions kept of each name besides tagged ones; 0: the maximum. Before cluster version 8,
    it applies when the next version is published."""
    unsourced_after_ms: int | None = None
    """Report versions that no peer has served for this long; 0: never."""
    remove_unsourced_after_ms: int | None = None
    """Remove versions without a tag that no peer has served for this long; 0: never."""
    trim: bool = False
    """Whether ``versions_kept`` applies now even if it is unchanged. A client before release 0.7.0
    may repeat its number, and expects no version to go."""

    def __post_init__(self) -> None:
        check_bool("trim", self.trim)
        if self.versions_kept is not None:
            check_int("versions_kept", self.versions_kept, 0, VERSIONS_KEPT_MAX)
        for what in ("unsourced_after_ms", "remove_unsourced_after_ms"):
            value = getattr(self, what)
            if value is not None and check_int(what, value, 0, UNSEEDED_MAX_MS):
                check_int(what, value, UNSEEDED_MIN_MS, UNSEEDED_MAX_MS)

    def audit(self, ok: Reply) -> AuditRows:
        given = self.to_wire().items()
        changed = (f"{key} = {value}" for key, value in given if key not in ("op", "trim"))
        yield 0, "", ", ".join(changed)


@read("retention", role=OPERATOR)
class Retention(Operation, frozen=True):
    """The retention policy. Reply: all fields of :class:`SetRetention`, 0 for not set."""


@write(
    "set_own_retention",
    since=8,
    role=PUBLISHER,
    names="name",
    phrase="changed how many versions of {name} are kept: {detail}",
)
class SetOwnRetention(Operation, frozen=True):
    """Give a name its own retention, and drop the versions beyond it.

    Reply: ``{"changed": bool, "dropped": [int...]}``. ``not_found`` when there is no such name.
    """

    name: str
    versions_kept: int = 0
    """0 returns the name to the retention of the cluster."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_int("versions_kept", self.versions_kept, 0, OWN_KEPT_MAX)

    @staticmethod
    def width(body: Mapping[str, Any]) -> int:
        return TRIMMED_MAX

    def audit(self, ok: Reply) -> AuditRows:
        if ok["changed"]:
            yield 0, self.name, str(self.versions_kept or "the cluster's number")


@read("retention_of", role=READER)
class RetentionOf(Operation, frozen=True):
    """How many versions of a name are kept, and how much room some agents have for them.

    Reply: ``{"versions_kept": int, "rooms": [int...]}``, with the bytes of each known agent.
    """

    name: str
    agents: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        check_name(self.name)
        if not isinstance(self.agents, tuple) or len(self.agents) > ROOMS_MAX:
            raise BadRequest(f"agents: expected a list of {ROOMS_MAX} at most")
        for peer in self.agents:
            check_peer(peer)


@read("dropped", role=READER)
class ReadDropped(Operation, frozen=True):
    """Those of ``contents`` whose last version retention has dropped.

    Reply: ``{"contents": [bytes...]}``. A content that the cluster has never had is not among them.
    """

    contents: tuple[bytes, ...] = ()

    def __post_init__(self) -> None:
        if not isinstance(self.contents, tuple) or len(self.contents) > DROPPED_ASKED_MAX:
            raise BadRequest(f"contents: expected a list of {DROPPED_ASKED_MAX} at most")
        for content in self.contents:
            check_content("content", content)
