"""Says whom a commit overtakes, and when a push has ended without its publisher. Pure.

Rules
-----
* A commit *wins* references, which pushes that began earlier can then no longer take. Each
  reference keeps the order of the last push that has won it.
* A new version wins its tags, and the bare name if it is the newest.
* Otherwise a job wins only the tags that it moves. A push without a base may be a revert, so it
  wins the tags that it names, or the bare name if it names none.
* A job that withdraws its version gives back what it has won.
* A push has *rolled out* once each release that it began is complete, until one is rolled back.
* The retry of a committed push has lost the tags that were rolled back since.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from tracker_raft.fleet.machine.attempts import NEWEST, Attempt
from tracker_raft.fleet.machine.lineage import newest_of
from tracker_raft.fleet.machine.rollouts.releases import History, ways_back
from tracker_raft.fleet.protocol.staging import CommitStage
from tracker_raft.machine.names.record import VersionHistory

Releases = Callable[[str], History]
"""Returns the releases of a reference. It has none unless it is placed."""


def taken_by(wanted: CommitStage, before: VersionHistory, version: int) -> list[str]:
    """Return the references that the commit of ``version`` wins."""
    bare = [NEWEST] * (newest_of(before) <= version)
    if not before.has(version):
        return [*wanted.tags, *bare]
    if wanted.job:
        return [tag for tag in wanted.tags if before.tagged(tag) != version]
    return [*wanted.tags] or bare


def with_wins(
    winner: Attempt, won: tuple[str, ...], taken: Sequence[str], *, is_new: bool
) -> Attempt:
    """Return ``winner`` after it has ``taken`` references. ``won`` includes its earlier ones."""
    wins = winner.wins
    orders = tuple(max(wins.get(tag, 0), winner.order * (tag in taken)) for tag in won)
    order = max(winner.won_order, winner.order * is_new)
    return winner._replace(won=won, won_order=order, won_orders=orders)


def given_back(winner: Attempt, base: int, others: Sequence[Attempt]) -> Iterator[Attempt]:
    """Yield the pushes that change when ``winner`` withdraws what it has built on ``base``. It
    takes the first place, so the others get a number above its version."""
    yield winner._replace(won=(), won_orders=(), won_order=1)
    for one in others:
        if one.order < winner.order and base <= one.version:
            lost = {tag for o in others for tag, order in o.wins.items() if order > one.order}
            yield one._replace(lost=tuple(o for o in one.lost if o in lost or o not in winner.won))


def lost_by(attempt: Attempt, history: VersionHistory) -> tuple[str, ...]:
    """Return the references that a retry of a committed push may not take."""
    own = (tag for tag, order in attempt.wins.items() if order >= attempt.order)
    rolled_back = (tag for tag in own if 0 < history.tagged(tag) < attempt.version)
    return tuple(sorted({*attempt.lost, *rolled_back}))


def has_rolled_out(attempt: Attempt, releases_of: Releases) -> bool:
    """The last answer stands once the trackers have forgotten the releases of a committed push."""
    references = (f"{attempt.name}@{tag}" if tag else attempt.name for tag in attempt.won)
    meant, answers = (attempt.version, attempt.content), []
    for history in map(releases_of, (*references, attempt.versioned)):
        if own := [one.number for one in history if (one.version, one.content) == meant]:
            later = (one for one in history if one.number > own[-1])
            is_rolled_back = any(one.version < attempt.version for one in later)
            is_good = any(one.number in own for one in ways_back(history))
            answers.append(is_good and not is_rolled_back)
    return all(answers) if answers else attempt.has_rolled_out
