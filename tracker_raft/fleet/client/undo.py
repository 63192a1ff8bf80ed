"""Decides whether a rollout can be undone, and says which version it goes back to. Pure."""

from __future__ import annotations

from tracker_raft.errors import BadRequest, Conflict
from tracker_raft.fleet.client.results import Rollout, Undone
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.origins.protocol.placed_repos import is_repo, repo_url
from tracker_raft.protocol.fields import split_reference
from tracker_raft.support.output.hints import quoted_command


def check_movable(reference: str) -> None:
    """Check that ``reference`` can be moved to another version, and raise :class:`BadRequest` if
    not."""
    if is_repo(reference):
        raise BadRequest(
            f"{repo_url(reference)} is a repository, which has no last good version. Place the "
            f"revision that you want instead"
        )
    if isinstance(split_reference(reference)[1], int):
        raise BadRequest(
            f"{reference} always names the same version, so it cannot go back. To give it up, run "
            f"{quoted_command('unplace', reference)}"
        )


def is_good(found: Rollout) -> bool:
    """Whether the reference names its last good version, or that version's files again."""
    if found.release is not None and not found.release.back:
        return found.release.state is ReleaseState.COMPLETE
    return found.file is not None and found.last_good not in (0, found.undo)


def has_completed(found: Rollout) -> bool:
    """Whether the present release is complete. A host that fails later does not change that."""
    if found.release is not None:
        return found.release.state is ReleaseState.COMPLETE
    return is_good(found)


def check_meant(found: Rollout, version: int | None, *, unless_complete: bool) -> None:
    """Check that the present release is one that the caller wants undone, and raise
    :class:`Conflict` if not."""
    present = 0 if found.file is None else found.file.version
    if version not in (None, present):
        by = f" (released by {found.release.by})" if found.release and found.release.by else ""
        now = f"v{present}{by}" if present else "no version"
        raise Conflict(
            f"{found.name} names {now}, not v{version}, so nothing was undone. Look at it with "
            f"{quoted_command('rollout', found.name)}"
        )
    if unless_complete and has_completed(found):
        raise Conflict(
            f"the release of v{present} as {found.name} has completed, so nothing was undone"
        )


def no_way_back(found: Rollout) -> Conflict:
    """The error for a rollout without a version to go back to."""
    name, tag = split_reference(found.name)
    if isinstance(tag, str):
        move = f"move the tag with {quoted_command('tag', f'{name}@vN', tag)}"
    else:
        move = "push its files again"
    listing = quoted_command("ls", name, "--versions")
    cure = f"Nothing was done. Choose a version from {listing}, and {move}"
    if is_good(found):
        return Conflict(
            f"{found.name} is at its last good version, and no earlier good version is known. An "
            f"undo never leads to a version that failed or was undone. {cure}"
        )
    return Conflict(
        f"{found.name} has no good version to go back to: none that is still published has "
        f"completed a rollout without failing or being undone later. {cure}"
    )


def described(done: Undone, last_good: int | None = None) -> str:
    """Describe what an undo did. The text says whether it went to the last good version or one
    further back, because a caller may have expected the other."""
    goal = f"v{done.restored}"
    if done.file.version != done.restored:
        goal += f", whose files are now published as v{done.file.version}"
    former = f"was at v{done.before}"
    if done.release is not None and done.release.by:
        former += f" (released by {done.release.by})"
    if done.was_good:
        return f"{done.name} {former}. It goes back to the previous good version, {goal}"
    former = f"{former}, whose rollout did not complete" if done.before else "named no version"
    where = "the last good version" if last_good in (None, done.restored) else "the version before"
    return f"{done.name} {former}. It goes back to {where}, {goal}"
