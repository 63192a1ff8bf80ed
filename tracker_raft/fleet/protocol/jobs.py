"""Operations of a job: a push that changes some paths of a directory, and keeps the rest. Pure.

``job`` is a hash of what the user has asked for, so it is the same when the job is repeated.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import (
    VERSION_MAX,
    brief,
    check_bool,
    check_content,
    check_int,
    check_name,
    check_tag,
)
from tracker_raft.protocol.operation import Operation, read, write
from tracker_raft.protocol.roles import PUBLISHER

TagContents = tuple[tuple[str, bytes], ...]
"""Pairs of a tag and the content id that it names. The empty tag is the bare name, and an empty id
says that the reference does not exist."""

TAG_CONTENTS_MAX: Final = 65
"""The tags of a push, and its base."""
LINE_MAX: Final = 256
"""The most versions in the ``line`` of a reply to ``lineage``. The newest count."""


def check_tag_contents(field: str, pairs: object) -> None:
    if not isinstance(pairs, tuple) or len(pairs) > TAG_CONTENTS_MAX:
        raise BadRequest(f"{field} is {brief(pairs)}, expected {TAG_CONTENTS_MAX} pairs at most")
    for pair in pairs:
        if not isinstance(pair, tuple) or len(pair) != 2:
            raise BadRequest(f"{field} has {brief(pair)}, expected a tag and a content id")
        if pair[0] != "":
            check_tag(pair[0])
        if pair[1] != b"":
            check_content(field, pair[1])


@write("begin_job", since=9, role=PUBLISHER, names="name", phrase=None)
class BeginJob(Operation, frozen=True):
    """Remember what a job has seen, until ``end_stage`` says that it has finished.

    Reply: ``{"seen": [[tag, content]...], "paths": bytes, "committed": bool}``: what the first try
    of this job saw, and whether a try was published. ``result`` is the content that it published.
    """

    name: str
    job: bytes
    seen: TagContents = ()
    anew: bool = False
    """Whether to forget earlier tries."""
    paths: bytes = bytes(32)
    """A hash of what the base had at the job's paths, which outlasts that version."""
    may_recur: bool = False
    """Whether the same job is likely to run again on a schedule, so that it is forgotten soon."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_content("job", self.job)
        check_tag_contents("seen", self.seen)
        check_bool("anew", self.anew)
        check_content("paths", self.paths)
        check_bool("may_recur", self.may_recur)


class Lineage(NamedTuple):
    """The reply to ``lineage``. Its lists have only tagged versions, and the newest one."""

    versions: Sequence[int] = ()
    behind: Sequence[str] = ()
    """The tags that can advance to the version without a loss."""
    recorded: Sequence[int] = ()
    """The versions that were pushed from cluster version 10 on."""
    withdrawn: Sequence[tuple[int, int]] = ()
    """The versions that their jobs have undone, each with its base, or with 0 if that is gone."""
    newest: int = 0
    is_bare_job: bool = False
    """Whether a job has made the newest version without a tag, or from the bare name."""
    bare_job: int = 0
    """The version of the last untagged job on the bare name whose work the newest one has."""
    bare_work: Sequence[tuple[int, int]] = ()
    """Such work that the version lacks, as pairs of any version and an earlier one, or 0."""
    copies: int = 0
    """The copies of the version that were asked for, even if fewer hosts could take one."""
    provisional: Sequence[tuple[str, int, int]] = ()
    """The changes that a job may take out of a failed release. Each is a placed reference, the
    version or any ancestor, and its parent."""
    repairable: Sequence[str] = ()
    """The tags that are ``behind`` for a job which may take such changes out."""
    line: Sequence[int] = ()
    """The version and its ancestors, tagged or not. Trackers before release 0.10.0 omit it."""


@read("lineage", role=PUBLISHER)
class ReadLineage(Operation, frozen=True):
    """Say how the references of a name stand to ``version``, on which a job wants to build.

    Reply: ``{"versions": [int...]}``: the versions whose tags are all behind it, the highest first.
    Only versions that were pushed from cluster version 9 on have ancestors. Release 0.9.0 adds the
    fields of :class:`Lineage`.
    """

    name: str
    version: int

    def __post_init__(self) -> None:
        check_name(self.name)
        check_int("version", self.version, 1, VERSION_MAX)


@write("withdraw", since=10, role=PUBLISHER, names="name", phrase=None)
class Withdraw(Operation, frozen=True):
    """Announce that a job undoes its own release of ``version``, before it moves a reference. A
    push without a base does that too, with the goal of its undo as ``parent``.

    Reply: ``{}``, also if that version is gone.
    """

    name: str
    version: int
    content: bytes
    parent: int = 0
    """The version on which the job has built this one. 0: it has only moved tags there."""
    tag: str = ""
    goal: int = 0
    """The version to which ``tag`` will return. That move is then no rollback."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_int("version", self.version, 1, VERSION_MAX)
        check_content("content", self.content)
        check_int("parent", self.parent, 0, VERSION_MAX)
        check_int("goal", self.goal, 0, VERSION_MAX)
        if self.tag != "":
            check_tag(self.tag)
