"""Decides what a job may take from the bare name, which each new version moves. Pure.

Rules
-----
* A tagged job must keep the files that untagged jobs have added to the bare name, unless it names
  their paths. The next such job would build without them, and retention would then delete them.
* ``--anew`` gives them up, once a tag keeps their version.
* Other files that jobs may have meant for the bare name only cause a warning.
"""

from __future__ import annotations

from collections.abc import Callable

from peer.fleet.pushing.edits import Files
from peer.fleet.pushing.request import PushRequest
from tracker_raft.errors import Conflict
from tracker_raft.fleet.protocol.jobs import Lineage
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.hints import quoted_command


def _is_tagged(newest: FileRecord) -> bool:
    return newest.version in dict(newest.tags).values()


def is_protected(request: PushRequest, newest: FileRecord, lineage: Lineage) -> bool:
    return bool(request.tags and lineage.bare_work) and not (request.anew and _is_tagged(newest))


def may_have_work(newest: FileRecord, lineage: Lineage) -> bool:
    """Whether jobs may build on the newest version through the bare name."""
    if newest.version not in lineage.recorded:
        return not _is_tagged(newest)
    is_standing = lineage.is_bare_job and newest.version not in dict(lineage.withdrawn)
    return is_standing or bool(lineage.bare_work)


def require_kept(
    newest: FileRecord, dropped: Files, lineage: Lineage, files: Callable[[int], Files | None]
) -> None:
    """Raise :class:`Conflict` if an untagged job has added one of the ``dropped`` files. ``files``
    returns those of a version, or None if it is gone."""
    for last, first in lineage.bare_work if dropped else ():
        after, before = files(last), files(first) or {}
        for path in sorted(dropped):
            if (after is None or path in after) and (after or dropped)[path] != before.get(path):
                raise _refusal(newest, path)


def _refusal(newest: FileRecord, path: str) -> Conflict:
    tag = quoted_command("tag", newest.versioned, f"kept-v{newest.version}")
    keep = "" if _is_tagged(newest) else f"keep their files with {tag}, and "
    return Conflict(
        f"untagged pushes have added {path!r} to {newest.name}, which is at v{newest.version}, and "
        f"this push would make a newest version without it; nothing was published. Push it under "
        f"another --name. If no push needs the bare name any more, {keep}push with --anew"
    )


def warning(newest: FileRecord, dropped: Files) -> str:
    if not dropped:
        return ""
    return (
        f"the newest version of {newest.name} now lacks {min(dropped)!r} of v{newest.version}, and "
        f"so will pushes with --base {newest.name}. If they need it, give the next one --base "
        f"{newest.versioned}"
    )
