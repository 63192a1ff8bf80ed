"""Operations of a push: a version is staged until its copies exist, and then committed. Pure.

``name`` and ``content`` identify a push, also when it is repeated. ``push`` is a random number of
the process that runs it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from tracker_raft.errors import BadRequest, Conflict
from tracker_raft.fleet.protocol.agents import STAGE_LEASE_MS
from tracker_raft.fleet.protocol.copies import KEPT_COPIES_MAX, KeepVersion
from tracker_raft.fleet.protocol.inherited import inherited_runs
from tracker_raft.fleet.protocol.jobs import TagContents, check_tag_contents
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    PIECE_BYTES_MIN,
    VERSION_MAX,
    brief,
    check_bool,
    check_content,
    check_int,
    check_name,
    check_new_name,
    check_tag,
    split_reference,
)
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.meta import check_meta_text
from tracker_raft.protocol.operation import AuditRows, Operation, Reply, read, write
from tracker_raft.protocol.retention import OWN_KEPT_MAX
from tracker_raft.protocol.roles import PUBLISHER
from tracker_raft.protocol.signatures import STAGED_AT_MS, check_signature, time_of

SPARED_MAX: Final = 64
"""The most provisional versions that one commit can name."""
PUSH_TAGS_MAX: Final = 64
"""The most tags in one request of a push. The limit for a name may be lower."""
STAGE_LEASE_MIN_MS: Final = 1_000
STAGE_LEASE_MAX_MS: Final = 600_000


def _check_tags(tags: object) -> None:
    if not isinstance(tags, tuple) or len(tags) > PUSH_TAGS_MAX:
        raise BadRequest(f"tags are {brief(tags)}, expected a list of {PUSH_TAGS_MAX} at most")
    if len({*map(check_tag, tags)}) < len(tags):
        raise BadRequest(f"tags are {brief(tags)}, expected each of them once")


def _check_wish(name: str, tags: object, copies: int, on: str, apart: str, or_fewer: bool) -> None:
    check_name(name)
    _check_tags(tags)
    check_int("copies", copies, 1, KEPT_COPIES_MAX)
    KeepVersion(name, copies, on, apart, or_fewer)


def check_keep(keep: object) -> None:
    if keep is not None:
        check_int("keep", keep, 0, OWN_KEPT_MAX)


def _check_versions(field: str, versions: object) -> None:
    if not isinstance(versions, tuple) or len(versions) > SPARED_MAX:
        raise BadRequest(f"{field} is {brief(versions)}, expected {SPARED_MAX} numbers at most")
    for one in versions:
        check_int(field, one, 1, VERSION_MAX)


def _check_job(job: object) -> None:
    if job != b"":
        check_content("job", job)


def _check_push(name: object, content: object, push: object) -> None:
    check_name(name)
    check_content("content", content)
    check_int("push", push, 1, INTEGER_MAX)


@read("check_push", role=PUBLISHER)
class CheckPush(Operation, frozen=True):
    """Check a push without beginning it: refuse what ``stage`` would refuse now. Without
    ``content``, the checks that depend on it are skipped.

    Reply: ``{"version": int, "began": int}``: the number to sign for, and the place of a push that
    begins now. ``gave_way``, if present, lists the versions that a commit may expect in place of
    the newest one. ``unsupported`` before cluster version 5.
    """

    name: str
    content: bytes = b""
    size: int = 0
    tags: tuple[str, ...] = ()
    copies: int = 2
    on: str = ""
    or_fewer: bool = False
    anew: bool = False
    began: int = 0
    meta: str = ""
    base: bytes = b""
    """The content on which the version builds. The agents that hold it get the copies."""
    job: bytes = b""
    existing: int = 0
    without_copies: bool = False

    def __post_init__(self) -> None:
        _check_job(self.job)
        check_int("existing", self.existing, 0, VERSION_MAX)
        check_bool("without_copies", self.without_copies)
        if self.base != b"":
            check_content("base", self.base)
        check_meta_text(self.meta)
        _check_wish(self.name, self.tags, self.copies, self.on, "", self.or_fewer)
        if self.content != b"":
            check_content("content", self.content)
        check_int("size", self.size, 0, INTEGER_MAX)
        check_bool("anew", self.anew)
        check_int("began", self.began, 0, INTEGER_MAX)

    def check_request(self) -> None:
        check_new_name(self.name)


@write("stage", since=5, role=PUBLISHER, names="name", phrase="began to push {name} {detail}")
class Stage(Operation, frozen=True):
    """Reserve a version number, and have agents make copies for as long as the lease lasts.

    Reply: ``{"file": FileRecord, "retry": bool, "created": bool}``. ``created`` is false if the
    name has this version already. ``too_few_hosts``; ``conflict`` for a retry if a later push has
    one of the tags. A first try is then remembered but not staged, and gets ``{"overtaken":
    text}``. The fields about copies are those of ``keep``.
    """

    steers = True

    name: str
    content: bytes
    push: int
    size: int = 0
    manifest_bytes: int = 1
    piece_bytes: int = PIECE_BYTES_MIN
    tags: tuple[str, ...] = ()
    """The tags that the commit of the push will move. Staging only checks them."""
    copies: int = 2
    on: str = ""
    apart: str = ""
    or_fewer: bool = False
    anew: bool = False
    """Whether to treat this as a new push and not a retry, even if the trackers remember an
    unfinished push of this content."""
    began: int = 0
    """The place of this push in the order of pushes, as ``check_push`` returned it at the start. 0
    means that the push begins now."""
    lease_ms: int = STAGE_LEASE_MS
    signature: bytes = b""
    """The publisher's signature of the staged version, with the time :data:`STAGED_AT_MS`. The
    reply is ``outdated`` if it is for another version."""
    meta: str = ""
    """The metadata of the version as ``KEY=VALUE`` lines, as in ``publish``."""
    base: bytes = b""
    """The content on which the version builds. The agents that hold it get the copies."""
    keep: int | None = None
    """The retention that the commit will set. Until then it only tells which copies are surplus."""
    inherited: str = ""
    """The files that come from ``base`` (:mod:`tracker_raft.fleet.protocol.inherited`)."""
    job: bytes = b""
    """The job (:mod:`tracker_raft.fleet.protocol.jobs`) that has made this content. It has merged
    what later pushes have published, so they do not overtake it."""
    existing: int = 0
    """A version that has this content already, and gets the tags. 0 asks for the newest one."""
    without_copies: bool = False
    """Whether to ask no agent for a copy, because hosts can read the files at their origin."""

    def __post_init__(self) -> None:
        _check_job(self.job)
        check_int("existing", self.existing, 0, VERSION_MAX)
        check_bool("without_copies", self.without_copies)
        check_keep(self.keep)
        inherited_runs(self.inherited)
        if self.base != b"":
            check_content("base", self.base)
        _check_push(self.name, self.content, self.push)
        _check_wish(self.name, self.tags, self.copies, self.on, self.apart, self.or_fewer)
        check_bool("anew", self.anew)
        check_int("began", self.began, 0, INTEGER_MAX)
        check_int("lease_ms", self.lease_ms, STAGE_LEASE_MIN_MS, STAGE_LEASE_MAX_MS)
        if time_of(self.file.signature) != STAGED_AT_MS and self.signature:
            raise BadRequest(f"signed at {time_of(self.signature)} ms, expected {STAGED_AT_MS}")

    @property
    def file(self) -> Publish:
        numbers = self.size, self.manifest_bytes, self.piece_bytes
        return Publish(self.name, self.content, *numbers, signature=self.signature, meta=self.meta)

    @property
    def question(self) -> CheckPush:
        wish = self.tags, self.copies, self.on, self.or_fewer, self.anew, self.began
        source = self.base, self.job, self.existing, self.without_copies
        return CheckPush(self.name, self.content, self.size, *wish, self.meta, *source)

    def check_request(self) -> None:
        check_new_name(self.name)

    def audit(self, ok: Reply) -> AuditRows:
        if "file" in ok:
            yield 0, self.name, f"v{ok['file']['version']}"


@write("renew_stage", since=5, role=PUBLISHER, names="name", phrase=None)
class RenewStage(Operation, frozen=True):
    """Extend the lease of a push.

    Reply: ``{"after_ms": int}``; the signatures of a commit must be later. ``not_found`` if the
    lease has ended.
    """

    steers = True

    name: str
    content: bytes
    push: int

    def __post_init__(self) -> None:
        _check_push(self.name, self.content, self.push)


@write("commit_stage", since=5, role=PUBLISHER, names="name", phrase="pushed {name} {detail}")
class CommitStage(Operation, frozen=True):
    """Publish a staged version and move its tags: all of it, or nothing.

    Reply: ``{"committed": false}`` while copies are missing. Otherwise ``{"committed": true,
    "file": FileRecord, "before": [int...], "newest": bool, "created": bool}``; ``before`` has the
    former version of each tag, or 0. ``conflict`` if a later push has one of the tags,
    ``not_found`` if the lease has ended, ``outdated`` for an old signature.
    """

    steers = True

    name: str
    content: bytes
    push: int
    tags: tuple[str, ...] = ()
    signature: bytes = b""
    """The publisher's signature that replaces the one given to ``stage`` if the version becomes the
    newest."""
    pointers: tuple[bytes, ...] = ()
    """One signed statement for each tag that it points to this version, as in ``tag``. It may be
    empty."""
    meta: str = ""
    """The metadata that this push gave to ``stage``. Pushes that share a lease may have different
    metadata."""
    expects: str = ""
    """The name, or one of its tags, that must be at the version ``expected``, or at this one."""
    expected: int = 0
    """0 expects that there is no such reference."""
    keep: int | None = None
    """The name's retention, or 0 for the cluster's. An overtaken push only widens it."""
    guards: TagContents = ()
    """The content that each of these references must still have, unless it has this one."""
    job: bytes = b""
    parent: int = 0
    """The version of this name on which the job has built, or 0."""
    without_copies: bool = False
    behind: tuple[str, ...] = ()
    """The guarded tags whose versions must still be ancestors of ``parent``."""
    bare_job: int | None = None
    """That of ``lineage``, when the job checked what the bare name would lose. None: it has not."""
    provisional: bool = False
    """Whether the push wants its change taken out if its release fails, even by a later job."""
    spares: tuple[int, ...] = ()
    """The provisional versions on whose changes the job does not rely."""
    takes_out: tuple[int, ...] = ()
    """The versions whose changes the job takes out. They must still be provisional."""

    def __post_init__(self) -> None:
        check_bool("provisional", self.provisional)
        _check_versions("spares", self.spares)
        _check_versions("takes_out", self.takes_out)
        if self.bare_job is not None:
            check_int("bare_job", self.bare_job, 0, VERSION_MAX)
        check_tag_contents("guards", self.guards)
        _check_tags(self.behind)
        _check_job(self.job)
        check_int("parent", self.parent, 0, VERSION_MAX)
        check_bool("without_copies", self.without_copies)
        check_keep(self.keep)
        check_int("expected", self.expected, 0, INTEGER_MAX)
        if self.expects != "" and split_reference(self.expects)[0] != self.name:
            raise BadRequest(f"expects is {brief(self.expects)}, expected the name or a tag of it")
        check_meta_text(self.meta)
        _check_push(self.name, self.content, self.push)
        _check_tags(self.tags)
        if not isinstance(self.pointers, tuple) or len(self.pointers) not in (0, len(self.tags)):
            raise BadRequest(f"pointers are {brief(self.pointers)}, expected one for each tag")
        if self.signature != b"":
            check_signature("signature", self.signature)
        for pointer in self.pointers:
            if time_of(check_signature("pointer", pointer)) != time_of(self.signature):
                raise BadRequest("a pointer has another time than the signature")

    @staticmethod
    def width(body: Mapping[str, Any]) -> int:
        tags = body.get("tags")
        return 1 + len(tags) if type(tags) is tuple else 1

    def audit(self, ok: Reply) -> AuditRows:
        if ok["committed"]:
            version = ok["file"]["version"]
            if ok["created"]:
                yield 0, self.name, f"v{version}"
            for at, (tag, before) in enumerate(zip(self.tags, ok["before"], strict=True), 1):
                if before != version:
                    yield at, self.name, f"v{version} as {tag}"


@write(
    "end_stage",
    since=5,
    role=PUBLISHER,
    names="name",
    phrase="cancelled the push of {name} {detail}",
)
class EndStage(Operation, frozen=True):
    """End the lease of a push.

    Reply: ``{"aborted": int, "committed": bool}``. ``aborted``: the version that is no longer
    staged, or 0.
    """

    name: str
    content: bytes
    push: int
    finished: bool = False
    """The sender has seen the commit succeed. The next push of this content is no retry."""
    job: bytes = b""
    """The job that is forgotten if the push has ``finished``."""

    def __post_init__(self) -> None:
        _check_job(self.job)
        _check_push(self.name, self.content, self.push)
        check_bool("finished", self.finished)

    def audit(self, ok: Reply) -> AuditRows:
        if ok["aborted"]:
            yield 0, self.name, f"v{ok['aborted']}"


def moved_meanwhile(reference: str) -> Conflict:
    return Conflict(f"{reference} has moved during the push; nothing was published. Repeat it")


def unexpected(reference: str, version: int, expected: int) -> Conflict:
    now, wanted = (f"v{one}" if one else "no version" for one in (version, expected))
    return Conflict(
        f"{reference} names {now}, expected {wanted}; nothing was published. To replace that, "
        f"push with --expect {version}"
    )
