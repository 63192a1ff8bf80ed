"""Decides whether a rollout can be undone, and says which version it goes back to. Pure."""

from __future__ import annotations

from tracker_raft.client.results import Rollout, Undone
from tracker_raft.errors import BadRequest, Conflict, Unsupported
from tracker_raft.protocol.commands import split_reference
from tracker_raft.protocol.placed_repos import is_repo, repo_url
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.versions import ROLLOUTS_SINCE, SOFTWARE_SINCE


def check_movable(reference: str) -> None:
    """Raises :class:`BadRequest` if the reference cannot name another version."""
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


def no_way_back(found: Rollout, cluster_version: int) -> Conflict | Unsupported:
    """The error for a rollout without a version to go back to."""
    name, tag = split_reference(found.name)
    if isinstance(tag, str):
        move = f"move the tag with {quoted_command('tag', f'{name}@vN', tag)}"
    else:
        move = "push its files again"
    listing = quoted_command("ls", name, "--versions")
    cure = f"Nothing was done. Choose a version from {listing}, and {move}"
    if cluster_version < ROLLOUTS_SINCE:
        return Unsupported(
            f"the cluster is at version {cluster_version}, and records the last good version only "
            f"once all trackers run release {SOFTWARE_SINCE[ROLLOUTS_SINCE]} or later. {cure}"
        )
    if found.last_good:
        return Conflict(
            f"{found.name} is at its last good version, v{found.last_good}, and no earlier good "
            f"version is known. {cure}"
        )
    return Conflict(
        f"{found.name} has no last good version: none of its published versions has completed a "
        f"rollout. {cure}"
    )


def described(done: Undone) -> str:
    """Says which of the two ways back was taken, because a caller may have expected the other."""
    goal = f"v{done.restored}"
    if done.file.version != done.restored:
        goal += f", whose files are now published as v{done.file.version}"
    if done.was_good:
        return (
            f"{done.name} was at v{done.before}, which is already the last good version. It goes "
            f"ONE RELEASE FURTHER BACK, to {goal}"
        )
    former = f"was at v{done.before}, whose rollout did not complete"
    return (
        f"{done.name} {former if done.before else 'named no version'}. It goes back to the last "
        f"good version, {goal}"
    )
