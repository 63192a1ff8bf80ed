"""Keeps the history of each reference, so that a job can advance it without a loss. Pure.

Rules
-----
* A pushed version has a *parent*: the version on which its job has built, or else the highest one
  that its tags named before. A push with neither follows the last bare one (:class:`Maker`), and a
  tag that advances to it later counts as its own.
* When a version goes, its children take its place.
* A tag is *behind* a version if it names an ancestor, and has *given up* no version in between. A
  tag gives up the versions from which it is rolled back. That does not concern other tags.
* A job that undoes itself gives up only the version that it has made. That version is *withdrawn*:
  a tag that is left there counts as naming the version before. That ends when somebody pushes or
  tags it again. A push without a base withdraws its version too, while that is provisional.
* The version of a push with ``undo_on_failure`` is *provisional* for the references that the push
  moves, so a later job may take its change out. That ends when the version loses its parent, when
  another push relies on the change, or when a user moves the tag to it.
* The newest version carries the work of untagged jobs on the bare name, for as long as each new
  version builds on one that has it.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from typing import Any, Final

from tracker_raft.fleet.protocol.jobs import TAG_CONTENTS_MAX, Withdraw
from tracker_raft.machine.names.descent import Descent, Maker
from tracker_raft.machine.names.record import Version, VersionHistory
from tracker_raft.machine.names.version_info import descent_in, parent_in, with_descent, with_parent

GIVEN_UP_MAX: Final = 16
"""A version that more tags have given up loses its parent, so that it is given up by all."""


def line_of(history: VersionHistory, version: int) -> Iterator[Version]:
    """Yield a version and then its ancestors."""
    while (one := history.find(version)) is not None:
        yield one
        version = parent_in(one.about)


def descent_of(history: VersionHistory, version: int) -> Descent:
    return Descent() if (one := history.find(version)) is None else descent_in(one.about)


def newest_of(history: VersionHistory) -> int:
    return history.kept[-1].version if history.kept else 0


# -- what a job asks ------------------------------------------------------------------------------


def tags_behind(history: VersionHistory, version: int, *, repairs: bool = False) -> list[str]:
    """A job that ``repairs`` may pass a withdrawn change, because it can take that out."""
    line = {one.version: descent_in(one.about) for one in line_of(history, version)}
    last_given_up = {
        tag: at
        for at, one in reversed(line.items())
        for tag in one.given_up
        if not (repairs and tag in one.provisional and is_left_over(history, at))
    }
    found = []
    for tag, named in history.tags:
        at = named if named in line else descent_of(history, named).stands_for
        while at not in line and 0 < (earlier := descent_of(history, at).stands_for) < at:
            at = earlier
        if named != version and at in line and last_given_up.get(tag, 0) <= at:
            found.append(tag)
    return found


def is_left_over(history: VersionHistory, version: int) -> bool:
    """Whether jobs inherit the change of a withdrawn version: another one has built on it, or a
    push without a base has left a tag there."""
    if not (descent := descent_of(history, version)).stands_for:
        return False
    is_tagged = not descent.is_job and version in dict(history.tags).values()
    return is_tagged or any(parent_in(one.about) == version for one in history.kept)


def undo_bases(history: VersionHistory, unfinished: Container[int]) -> Iterator[int]:
    """Yield the bases to which jobs may still return their tags: while their release is
    ``unfinished``, and then while a tag names their withdrawn version."""
    tagged = {version for _, version in history.tags}
    for one in history.kept:
        descent, base = descent_in(one.about), parent_in(one.about)
        is_leaving = one.version in tagged and descent.stands_for == base
        if base and descent.is_job and (one.version in unfinished or is_leaving):
            yield base


def has_jobs(history: VersionHistory, after: int = 0) -> bool:
    """Whether a job has made a version above ``after``, and has not withdrawn it."""
    later = (descent_in(one.about) for one in history.kept if one.version > after)
    return any(one.is_job and not one.stands_for for one in later)


def bare_work(history: VersionHistory, base: int) -> list[tuple[int, int]]:
    """Return the work of untagged jobs that the newest version has, and ``base`` lacks. Each pair
    is a version and an ancestor, or 0, and the work is among their differences."""
    shared = {0, *(descent_in(one.about).bare_job for one in line_of(history, base))}
    found: list[tuple[int, int]] = []
    for one in line_of(history, newest_of(history)):
        job, parent = descent_in(one.about).bare_job, parent_in(one.about)
        if job in shared:
            break
        if job != descent_of(history, parent).bare_job:
            last = found.pop()[0] if found and found[-1][1] == one.version else one.version
            found.append((last, parent))
    return found


def shown(history: VersionHistory, version: int) -> dict[str, Any]:
    """Return the reply to ``lineage``."""
    behind, tagged = {*tags_behind(history, version)}, {at for _, at in history.tags}
    newest = descent_of(history, newest_of(history))
    named = [one for one in history.kept if one.version in tagged or one is history.kept[-1]]
    descents = [(one.version, parent_in(one.about), descent_in(one.about)) for one in named]
    return {
        "versions": sorted(tagged - {at for tag, at in history.tags if tag not in behind})[::-1],
        "behind": sorted(behind),
        "repairable": tags_behind(history, version, repairs=True),
        "recorded": [at for at, _, one in descents if one.maker],
        "withdrawn": [
            # A job on a replaced data set may be meant to correct it, so it does not go around.
            [at, parent if parent == one.stands_for and one.is_job else 0]
            for at, parent, one in descents
            if one.stands_for
        ],
        "newest": newest_of(history),
        "is_bare_job": newest.maker == Maker.BARE_JOB,
        "bare_job": newest.bare_job,
        "bare_work": [[*pair] for pair in bare_work(history, version)],
    }


# -- changes --------------------------------------------------------------------------------------


def of_push(
    history: VersionHistory, tags: Sequence[str], provisional: Sequence[str]
) -> tuple[int, Descent]:
    """Return the parent and the descent of a version that has no base of its name. It can be
    ``provisional`` only for references that may go to its parent, because an undo leads there."""
    makers = Maker.BARE_PUSH, Maker.BARE_JOB
    bare = (one.version for one in reversed(history.kept) if descent_in(one.about).maker in makers)
    parent = max(map(history.tagged, tags)) if tags else next(bare, 0)
    named = {"": newest_of(history), **dict(history.tags)}
    behind = tags_behind(history, parent, repairs=True) if provisional else ()
    provisional = tuple(tag for tag in provisional if named.get(tag) == parent or tag in behind)
    return parent, Descent((Maker.PUSH if tags else Maker.BARE_PUSH).value, provisional=provisional)


def of_job(
    history: VersionHistory, version: int, base: int, tags: Sequence[str], *, follows_bare: bool
) -> tuple[int, Descent]:
    """Return the same for a job's ``version``. ``base`` is 0 if it is of another name."""
    bare_job = descent_of(history, base).bare_job
    if follows_bare and not tags:
        bare_job = version
    elif not descent_of(history, newest_of(history)).bare_job:
        bare_job = 0
    maker = Maker.BARE_JOB if follows_bare or not tags else Maker.JOB
    return base or max(map(history.tagged, tags), default=0), Descent(maker.value, bare_job)


def published_again(history: VersionHistory, new: Version) -> Version:
    """Return ``new`` as the child of the version whose files an undo has given it."""
    for one in reversed(history.kept):
        if one.content == new.content:
            was = descent_in(one.about)
            return _changed(new, one.version, maker=was.maker, bare_job=was.bare_job)
    return new


def adopted(before: Sequence[Version], after: Sequence[Version]) -> Sequence[Version]:
    """Return ``after``, with no mention of the versions that are only in ``before``."""
    left = {one.version for one in after}
    if not (gone := {one.version: one for one in before if one.version not in left}):
        return after
    found, heirs = [], dict[int, int]()
    for one in after:
        parent, descent = parent_in(one.about), descent_in(one.about)
        given_up, is_orphan = {*descent.given_up}, parent in gone
        while parent in gone:
            if not descent.stands_for:
                heirs.setdefault(parent, one.version)
            given_up.update(descent_in(gone[parent].about).given_up)
            parent = parent_in(gone[parent].about)
        changes = {"given_up": (*sorted(given_up),), "provisional": ()}
        found.append(_changed(one, parent, **changes) if is_orphan else one)
    for at, one in enumerate(found):
        if (former := descent_in(one.about).stands_for) in gone:
            found[at] = _changed(one, stands_for=heirs.get(former, 0))
    return found


def tag_moved(history: VersionHistory, tag: str, version: int, by_push: bool) -> Sequence[Version]:
    """Return the versions of a name after ``tag`` has moved to ``version``."""
    former = history.tagged(tag)
    left, line = descent_of(history, former), {one.version for one in line_of(history, former)}
    given_up = {one for one in line if one > version}
    if is_return := (tag, version) in left.returns:
        given_up &= {former} if left.stands_for else set()
    taken = {one.version for one in line_of(history, version)}
    chosen = set() if by_push or is_return else taken

    def after(one: Version) -> Version:
        was = descent_in(one.about)
        if one.version in given_up:
            one = _changed(one, given_up=(*sorted({*was.given_up, tag}),))
        elif one.version in taken and tag in was.given_up:
            one = _changed(one, given_up=(*sorted({*was.given_up} - {tag}),))
        if one.version == former and was.returns:
            one = _changed(one, returns=tuple(pair for pair in was.returns if pair[0] != tag))
        if one.version == version and was.stands_for and not is_return:
            one = _changed(one, stands_for=0)
        if tag in was.provisional and one.version in chosen:
            one = _changed(one, provisional=tuple(o for o in was.provisional if o != tag))
        is_adopted = one.version == version > former and was.maker == Maker.BARE_PUSH
        if is_adopted and parent_in(one.about) in {0, *line} - {former}:
            return _changed(one, former, provisional=())
        return one

    return [*map(after, history.kept)]


def withdrawn(history: VersionHistory, wanted: Withdraw) -> Sequence[Version]:
    """Return the versions of a name after a push has announced a step of its undo."""

    def after(one: Version) -> Version:
        was = descent_in(one.about)
        if wanted.parent and not (was.is_job or was.provisional):
            return one
        returns = dict(was.returns)
        if wanted.goal and history.tagged(wanted.tag) == one.version:
            returns[wanted.tag] = wanted.goal
        parent = parent_in(one.about)
        is_own = wanted.parent == parent if was.is_job else bool(wanted.parent)
        stands_for = was.stands_for or parent * is_own
        return _changed(one, stands_for=stands_for, returns=(*returns.items(),)[-TAG_CONTENTS_MAX:])

    meant = wanted.version, wanted.content
    return [after(one) if one[:2] == meant else one for one in history.kept]


def committed_again(history: VersionHistory, version: int) -> Sequence[Version]:
    return [_changed(one, stands_for=0) if one.version == version else one for one in history.kept]


def relied_on(
    history: VersionHistory, version: int, spared: Sequence[int], tags: Container[str]
) -> Sequence[Version]:
    """Return the versions of a name after a push has relied on all changes up to ``version``, but
    for the ``spared`` ones. They stay provisional only for ``tags``."""
    line = {one.version for one in line_of(history, version)} - {*spared}

    def after(one: Version) -> Version:
        if one.version not in line or not (was := descent_in(one.about).provisional):
            return one
        return _changed(one, provisional=tuple(tag for tag in was if tag in tags))

    return [*map(after, history.kept)]


def _changed(version: Version, parent: int | None = None, **fields: Any) -> Version:
    descent = descent_in(version.about)._replace(**fields)
    parent = parent_in(version.about) if parent is None else parent
    if not parent or len(descent.given_up) > GIVEN_UP_MAX:
        parent, descent = 0, descent._replace(given_up=(), provisional=())
    return version._replace(about=with_descent(with_parent(version.about, parent), descent))
