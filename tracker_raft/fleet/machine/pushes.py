"""Pushes: a version is staged under a lease, and one operation publishes and tags it. Pure.

Rules
-----
* A staged version has its number, which nothing else gets while the push is remembered. It is a
  kept version for agents. Only look-ups by that number or by its content find it.
* A push is *unfinished* until its publisher has seen the commit, or it has rolled out
  (:mod:`.push_order`). Staging the content of an unfinished push is a *retry*: it has the number of
  the first try, and its place in the order.
* A commit takes no tag from a push that began later, or from a higher version. Then it changes
  nothing. Below a higher version it adds an older one, and the bare name stays.
* A job (:mod:`tracker_raft.fleet.protocol.jobs`) has merged the work of later pushes, so they do
  not overtake it. Its commit instead *guards* each reference that it has read or moves.
* A push that finds only earlier ones above its number is staged again, with the next number.
* Pushes of one content share a lease whatever their metadata. The first commit gives the version
  its metadata, and a push with other metadata is then staged again, with the next number.
* When the lease ends without a commit, what was asked for the copies before applies again.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Sized
from copy import replace
from itertools import repeat
from typing import Any, Final, NamedTuple

from tracker_raft.errors import Conflict, LimitReached, NotFound, Outdated, Unsupported
from tracker_raft.fleet.machine import lineage, push_order
from tracker_raft.fleet.machine.attempts import BASE_NAMES_MAX, NEWEST, Attempt, Step
from tracker_raft.fleet.machine.copies.table import CopyTable
from tracker_raft.fleet.machine.jobs import Jobs
from tracker_raft.fleet.machine.legacy import pushes9
from tracker_raft.fleet.machine.pushed_versions import PushedVersions
from tracker_raft.fleet.protocol.copies import KeepVersion
from tracker_raft.fleet.protocol.jobs import Withdraw
from tracker_raft.fleet.protocol.staging import (
    CheckPush,
    CommitStage,
    EndStage,
    RenewStage,
    Stage,
    moved_meanwhile,
    unexpected,
)
from tracker_raft.machine.names import record as naming
from tracker_raft.machine.names.descent import Descent
from tracker_raft.machine.names.history import ChangeHistory
from tracker_raft.machine.names.record import Version, VersionHistory
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.names.version_info import about_of, meta_in, with_descent, with_parent
from tracker_raft.machine.part import TimedPart
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.retention import Tag
from tracker_raft.protocol.signatures import time_of
from tracker_raft.versions import Features

RUNNING_MAX: Final = 1_000
"""The most pushes that may run in a cluster at once."""
RUNNING_PER_KEY_MAX: Final = 250
RUNNING_PER_NAME_MAX: Final = 16
SHARING_MAX: Final = 16
"""The most processes that may push the same content under one name. One more ends the lease of the
first."""
REMEMBERED_MS: Final = 30 * 86_400_000
"""How long an unfinished push is remembered after its last lease."""
FINISHED_MS: Final = 86_400_000
"""How long a finished push is remembered, for the sake of earlier pushes that are still hashing."""
REMEMBERED_MAX: Final = 20_000
REMEMBERED_PER_NAME_MAX: Final = 64
"""The most ended pushes remembered for one name. Beyond this or :data:`REMEMBERED_MAX`, the one
that expires first is forgotten."""
ENDED_MAX: Final = 64
"""The most push leases that one entry ends, and the most pushes that it forgets."""

Leased = RenewStage | CommitStage


class StagePlan(NamedTuple):
    """The version number, order and possible hosts that a push would get if it were staged now."""

    version: int
    order: int
    lost: tuple[str, ...]
    able: list[str]
    """The agents that may take a copy of the version, in no order."""


class PushTable(TimedPart):
    """Stages, commits and ends pushes. A method that raises has changed nothing."""

    def __init__(
        self,
        changes: ChangeHistory,
        registry: Registry,
        pushed: PushedVersions,
        copies: CopyTable,
        jobs: Jobs,
        features: Features,
        releases_of: push_order.Releases,
    ) -> None:
        self.jobs = jobs
        self._releases_of = releases_of
        self._registry = registry
        self._changes = changes
        self._pushed = pushed
        self._attempts = pushed.attempts
        self._copies = copies
        self._features = features

    # -- staging ----------------------------------------------------------------------------------

    def next_order(self, name: str, now_ms: int) -> int:
        """Return the number that orders a push that begins now after all earlier pushes of
        ``name``."""
        return max((1, now_ms, *(one.order + 1 for one in self._attempts.of_name(name))))

    def check(self, wanted: CheckPush, actor: Actor | None, now_ms: int) -> StagePlan:
        """Check whether a push could be staged, and return its plan. Raises the refusals of
        :meth:`stage`."""
        name, history = wanted.name, self._registry.history(wanted.name)
        earlier, order = self._earlier(wanted), self.next_order(name, now_ms)
        if earlier is None:
            order = min(wanted.began or order, order)
            wins = (pair for one in self._attempts.of_name(name) for pair in one.wins.items())
            lost = _present((tag for tag, won_at in wins if won_at > order), history)
        elif self._is_awaited(earlier):
            order, lost = earlier.order, push_order.lost_by(earlier, history)
        else:
            order, lost = earlier.order, earlier.lost
        if wanted.existing:
            found = history.find(version := wanted.existing)
            if found is None or not found.holds(wanted.content, wanted.meta):
                raise moved_meanwhile(f"{name}@v{version}")
        elif (
            history.kept
            and history.kept[-1].holds(wanted.content, wanted.meta)
            and not self._copies.store_of(f"{name}@v{history.kept[-1].version}")
        ):
            version = history.kept[-1].version
        elif earlier is not None and not self._is_outnumbered(earlier, history):
            version = earlier.version
        else:
            version = self._registry.next_version(name)[0]
        if earlier is not None and not wanted.job:  # a first try must be logged, to be remembered
            _require_turn(name, history, version, wanted.tags, lost)
        self._registry.require_tags(name, wanted.tags)
        if wanted.content:
            if not history.has(version):
                self._registry.require_room(name, version, wanted.size, actor)
            self._require_lease(name, wanted.content, _key_of(actor))
        if wanted.without_copies:
            return StagePlan(version, order, lost, [])
        self._copies.require_storeless(f"{name}@v{version}")
        if wanted.content:
            self._copies.require_room(f"{name}@v{version}")
        return StagePlan(version, order, lost, self._copies.hosts_for.require(wanted))

    def _is_outnumbered(self, attempt: Attempt, history: VersionHistory) -> bool:
        """Whether there are higher versions, but only of pushes that began before this one."""
        others = self._attempts.of_name(attempt.name)
        before = {one.version for one in others if 0 < one.won_order < attempt.order}
        higher = {one.version for one in history.kept if one.version > attempt.version}
        return bool(higher) and higher <= before and NEWEST not in attempt.lost

    def _earlier(self, wanted: CheckPush) -> Attempt | None:
        """Return the unfinished push that ``wanted`` retries, if there is one."""
        found = self._attempts.get(wanted.name, wanted.content)
        if found is None or wanted.anew or found.step == Step.FINISHED:
            return None
        if self._has_other_meta(found, wanted.meta):
            return None
        if self._has_rolled_out(found):  # a late retry must not pass for a revert of jobs' work
            is_built_on = lineage.has_jobs(self._registry.history(found.name), found.version)
            return found if is_built_on and not wanted.job else None
        return found

    def _is_awaited(self, attempt: Attempt) -> bool:
        """Whether the fate of its release decides what a repeat of ``attempt`` may do."""
        return attempt.step == Step.COMMITTED and self._features.rolled_out_pushes

    def _has_rolled_out(self, attempt: Attempt) -> bool:
        return self._is_awaited(attempt) and push_order.has_rolled_out(attempt, self._releases_of)

    def _has_other_meta(self, attempt: Attempt, meta: str) -> bool:
        """Whether the version of ``attempt`` is published, and ``meta`` asks for another one."""
        kept = self._registry.versions_of(attempt.name) if meta else ()
        return any(
            one.version == attempt.version and not one.holds(attempt.content, meta) for one in kept
        )

    def _require_lease(self, name: str, content: bytes, key: str) -> None:
        others = [self._attempts.get(*one[1:]) for one in self._attempts.leases]
        running = [one for one in others if one is not None and one[:2] != (name, content)]
        for count, limit, whose in (
            (sum(one.name == name for one in running), RUNNING_PER_NAME_MAX, f"of {name!r}"),
            (sum(one.key == key for one in running) if key else 0, RUNNING_PER_KEY_MAX, "of yours"),
            (len(running), RUNNING_MAX, "in this cluster"),
        ):
            if count >= limit:
                raise LimitReached(
                    f"{count} pushes {whose} are running, limit {limit}; nothing was published. "
                    f"Repeat this one when others have ended",  # 0.7.0 looks for these words
                    retry_after_s=1.0 if self._features.push_retry_hint else None,
                )

    def stage(self, wanted: Stage, actor: Actor | None, now_ms: int) -> dict[str, Any]:
        """Reserve a version number under a lease, and choose the agents for its copies. Raises
        :class:`Conflict`, :class:`LimitReached`, :class:`TooFewHosts`, :class:`Outdated` or
        :class:`BadRequest`."""
        name, content, question = wanted.name, wanted.content, wanted.question
        version, order, lost, able = self.check(question, actor, now_ms)
        history, earlier = self._registry.history(name), self._earlier(question)
        naming.require_signed(name, wanted.signature, version, 0)
        for one in history.kept:
            if one.version == version:
                naming.require_same(one, wanted.file)
        present = self._attempts.get(name, content)
        if (
            present is not None
            and present.pushes
            and (earlier is None or earlier.version != version)
        ):
            self._end(present, now_ms)
            present = present._replace(pushes=())
        self._copies.follow_names(now_ms)
        versioned = f"{name}@v{version}"
        kept = present.kept if present and present.is_running else self._copies.asked(versioned)
        sharing = [one for one in (present.pushes if present else ()) if one != wanted.push]
        attempt = Attempt(
            name,
            content,
            version,
            wanted.size,
            wanted.manifest_bytes,
            wanted.piece_bytes,
            signature=wanted.signature,
            key=_key_of(actor),
            order=order,
            step=Step.OPEN.value,
            lease_ms=wanted.lease_ms,
            until_ms=now_ms + wanted.lease_ms,
            pushes=(*sharing, wanted.push)[-SHARING_MAX:],
            lost=lost,
            won=present.won if present else (),
            won_order=present.won_order if present else 0,
            won_orders=present.won_orders if present else (),
            kept=kept,
            meta=wanted.meta,
            keep=wanted.keep,
            base=wanted.base if self._features.jobs else b"",
        )
        try:
            if not wanted.job:
                _require_turn(name, history, version, wanted.tags, lost)
        except Conflict as error:
            self._end(attempt._replace(pushes=()), now_ms)
            return {"overtaken": error.message}
        self._attempts.put(attempt)
        is_needed = not wanted.or_fewer and sum(one != wanted.apart for one in able) < wanted.copies
        apart = "" if is_needed else wanted.apart
        check = self._features.copy_checks, wanted.inherited
        keep = KeepVersion(versioned, wanted.copies, wanted.on, apart, wanted.or_fewer, *check)
        if not wanted.without_copies:
            self._copies.demand(keep, able, wanted.base)
        file = self._registry.by_name_or_staged(versioned).to_wire()
        return {"file": file, "retry": earlier is not None, "created": not history.has(version)}

    def renew(self, wanted: RenewStage, now_ms: int) -> dict[str, Any]:
        """Renew the lease of a push. Raises :class:`NotFound`."""
        attempt, history = self._leased(wanted), self._registry.history(wanted.name)
        self._attempts.put(attempt._replace(until_ms=now_ms + attempt.lease_ms))
        times_ms = (time_of(pointer) for _, pointer in history.pointers)
        return {"after_ms": max((history.signed_ms, *times_ms))}

    def _leased(self, wanted: Leased) -> Attempt:
        attempt = self._attempts.get(wanted.name, wanted.content)
        if attempt is None or wanted.push not in attempt.pushes:
            raise NotFound(
                f"the lease of this push of {wanted.name!r} has ended; nothing was changed. Repeat "
                f"the push to continue"
            )
        return attempt

    # -- committing -------------------------------------------------------------------------------

    def commit(self, wanted: CommitStage, actor: Actor | None, now_ms: int) -> dict[str, Any]:
        """Publish a staged version and move its tags, if it has all its copies. Raises
        :class:`NotFound`, :class:`Conflict`, :class:`LimitReached`, :class:`Outdated` or
        :class:`BadRequest`."""
        name, registry = wanted.name, self._registry
        attempt, history = self._leased(wanted), registry.history(name)
        version = attempt.as_version()
        number, is_new = version.version, not history.has(version.version)
        if registry.by_name_or_staged(attempt.versioned).content != attempt.content:
            raise NotFound(f"{attempt.versioned!r} was removed meanwhile; nothing was changed")
        _require_unmoved(self._after_retreat(wanted, attempt), history, attempt)
        if (is_new or not wanted.job) and self._is_outnumbered(attempt, history):
            raise NotFound(
                f"an earlier push of {name!r} has got a higher number than v{number}; nothing was "
                f"changed. Repeat this push to give it the next one"
            )
        if not wanted.job:
            _require_turn(name, history, number, wanted.tags, attempt.lost)
        registry.require_tags(name, wanted.tags)
        is_newest = not history.kept or history.kept[-1].version <= number
        # An older version keeps the signature of its stage, which covers the staged metadata.
        is_misdescribed = is_new and not is_newest and wanted.meta != attempt.meta
        if is_misdescribed or self._has_other_meta(attempt, wanted.meta):
            raise NotFound(
                f"another push has given {attempt.versioned!r} other metadata; nothing was "
                f"changed. Repeat this push"
            )
        if is_new:
            registry.require_room(name, number, version.size, actor)
        if is_new and is_newest:  # an older one keeps the signature that precedes all others
            if version.signature and not wanted.signature:
                raise Outdated(f"{attempt.versioned!r} is signed, its commit is not. Sign again")
            naming.require_signed(name, wanted.signature, number, history.signed_ms)
            version = version._replace(
                signature=wanted.signature, about=about_of(0, "", wanted.meta)
            )
        pairs = zip(wanted.tags, wanted.pointers or repeat(b""), strict=False)
        tags = [Tag(name, tag, number, None, pointer) for tag, pointer in pairs]
        for one in tags:
            after_ms = time_of(history.pointer(one.tag))
            naming.require_signed(f"{name}@{one.tag}", one.pointer, number, after_ms)
        if not (wanted.without_copies or self._copies.is_complete(attempt.versioned)):
            return {"committed": False}
        keep = wanted.keep
        if not is_newest and keep is not None:  # it must not drop what later pushes have asked for
            asked = registry.retention.versions_kept(history._replace(keep=keep))
            keep = (
                keep
                if asked > max(len(history.kept), registry.retention.versions_kept(history))
                else None
            )
        if self._features.reference_histories:
            parent, descent = _descent(wanted, history, attempt)
            self._set_lineage(name, _lineage_after(wanted, history, number, parent))
        else:
            parent, descent = (
                wanted.parent or max(map(history.tagged, wanted.tags), default=0),
                None,
            )
        parent *= self._features.lineage and parent < number and history.has(parent)
        self.publish(name, version if is_new else None, tags, actor, keep, parent, descent)
        self.jobs.committed(name, wanted.job, wanted.content if self._features.job_results else b"")
        for gone in filter(None, map(history.find, wanted.takes_out)):
            self.jobs.taken_out(name, gone.content)
        self._copies.checks.settle(attempt.versioned)
        self._release_base(attempt)
        self._won(attempt, wanted, history)
        self._copies.follow_names(now_ms)
        return {
            "committed": True,
            "file": registry.by_name(attempt.versioned).to_wire(),
            "before": [history.tagged(tag) for tag in wanted.tags],
            "newest": is_newest,
            "created": is_new,
        }

    def publish(
        self,
        name: str,
        version: Version | None,
        tags: Sequence[Tag],
        actor: Actor | None,
        keep: int | None,
        parent: int = 0,
        descent: Descent | None = None,
    ) -> None:
        """Add a staged version and move tags, which the caller has checked. Each change has a log
        position of its own. ``keep`` becomes the name's retention when the entry ends."""
        registry, (index, position) = self._registry, self._changes.place
        history = registry.history(name)
        if keep is not None and history.kept:  # the former number must drop nothing
            registry.store(name, history._replace(keep=len(history.kept) + 1))
        if version is not None:
            about = with_parent(registry.about(actor, meta_in(version.about)), parent)
            about = with_descent(about, descent or Descent())
            registry.add_staged(name, version._replace(about=about), actor)
        for at, tag in enumerate(tags, position + 1):
            self._changes.place = index, at
            registry.tag(tag, by_push=True)
        if keep is not None:
            registry.store(name, registry.history(name)._replace(keep=keep))
            registry.retention.note_applied(name)

    def _set_lineage(self, name: str, versions: Sequence[Version]) -> None:
        """Store the versions of ``name`` as a function of :mod:`.lineage` has returned them."""
        if versions:
            self._registry.store(name, self._registry.history(name)._replace(kept=versions))

    def _after_retreat(self, wanted: CommitStage, attempt: Attempt) -> CommitStage:
        """Return a commit that expects the newest version in place of one that has given way. A
        job that has built on that one must be planned again."""
        gone = self._pushed.retreats.of(wanted.name)
        if not gone.versions or attempt.base in gone.contents:
            return wanted
        history = self._registry.history(wanted.name)
        if wanted.expects == wanted.name and wanted.expected in gone.versions:
            wanted = replace(wanted, expected=lineage.newest_of(history))
        return replace(wanted, guards=gone.as_seen(wanted.guards, history))

    def _won(self, winner: Attempt, wanted: CommitStage, before: VersionHistory) -> None:
        """Record that ``winner`` has committed. Earlier pushes can no longer have the tags that it
        has taken, while those exist."""
        history, number = self._registry.history(winner.name), winner.version
        if self._features.narrow_wins:
            taken = push_order.taken_by(wanted, before, number)
            won = _present((*winner.won, *taken), history)
            winner = push_order.with_wins(winner, won, taken, is_new=not before.has(number))
        else:
            taken = [*wanted.tags, *[NEWEST] * (lineage.newest_of(before) <= number)]
            won = _present((*winner.won, *taken), history)
            winner = pushes9.with_wins(winner, won, self._features)
        self._attempts.put(winner._replace(step=max(winner.step, Step.COMMITTED.value)))
        for one in self._attempts.of_name(winner.name):
            if one.order < winner.order:
                lost, is_done = _present((*one.lost, *taken), history), self._has_rolled_out(one)
                self._attempts.put(one._replace(lost=lost, has_rolled_out=is_done))

    # -- ending -----------------------------------------------------------------------------------

    def withdraw(self, wanted: Withdraw, now_ms: int) -> None:
        name, registry = wanted.name, self._registry
        self._set_lineage(name, lineage.withdrawn(registry.history(name), wanted))
        descent = lineage.descent_of(registry.history(name), wanted.version)
        winner = self._attempts.get(name, wanted.content)
        if winner and winner.version == wanted.version and descent.is_job and descent.stands_for:
            # An older push may also have lost to one that is forgotten.
            recent = (o for o in self._attempts.of_name(name) if o.order > now_ms - FINISHED_MS)
            others = [one for one in recent if one != winner]
            for one in push_order.given_back(winner, descent.stands_for, others):
                self._attempts.put(one)

    def end(self, wanted: EndStage, now_ms: int) -> dict[str, Any]:
        if wanted.finished:
            self.jobs.drop(wanted.name, wanted.job)
        attempt = self._attempts.get(wanted.name, wanted.content)
        if attempt is None:
            return {"aborted": 0, "committed": False}
        done = {"aborted": 0, "committed": attempt.step != Step.OPEN}
        if wanted.finished and attempt.step == Step.COMMITTED:
            attempt = attempt._replace(step=Step.FINISHED.value)
        if others := tuple(one for one in attempt.pushes if one != wanted.push):
            self._attempts.put(attempt._replace(pushes=others))
            return done
        if attempt.pushes or attempt.step == Step.FINISHED:
            self._end(attempt, now_ms)
        return done | {"aborted": attempt.version if attempt.is_running else 0}

    def _end(self, attempt: Attempt, now_ms: int) -> None:
        """End the lease of a push, and remember the push for a while."""
        attempts = self._attempts
        until_ms = now_ms + (FINISHED_MS if attempt.step == Step.FINISHED else REMEMBERED_MS)
        attempts.put(attempt._replace(pushes=(), until_ms=until_ms, kept=None))
        if attempt.is_running:
            self._copies.ask_again(attempt.versioned, attempt.kept, now_ms)
            self._release_base(attempt)
        idle = [one for one in attempts.of_name(attempt.name) if not one.pushes]
        if len(idle) > REMEMBERED_PER_NAME_MAX:
            attempts.drop(*min(idle, key=lambda one: (one.until_ms, one.order))[:2])
        if len(attempts.remembered) > REMEMBERED_MAX:
            attempts.drop(*attempts.remembered[0][1:])

    def _release_base(self, attempt: Attempt) -> None:
        for name in self._registry.names_of(attempt.base, BASE_NAMES_MAX) if attempt.base else ():
            self._pushed.overdue.review(name)

    @property
    def by_name(self) -> tuple[Sized, ...]:
        """The rows that :meth:`forget` may drop."""
        return self.jobs.rows, self._attempts.names

    def forget(self, name: str) -> None:
        """Forget the ended pushes of a removed name. Pushes with a lease go on."""
        self.jobs.forget(name)
        for one in self._attempts.of_name(name):
            if not one.pushes:
                self._attempts.drop(name, one.content)

    def expire(self, now_ms: int) -> None:
        if not (attempts := self._attempts).names:
            return
        for until_ms, name, content in attempts.leases[:ENDED_MAX]:
            if until_ms <= now_ms and (attempt := attempts.get(name, content)) is not None:
                self._end(attempt, now_ms)
        for _ in range(ENDED_MAX):
            if not attempts.remembered or attempts.remembered[0][0] > now_ms:
                break
            attempts.drop(*attempts.remembered[0][1:])

    def next_expiry_ms(self, time_ms: int) -> int | None:
        ends = self._attempts.leases, self._attempts.remembered
        return min((one[0][0] for one in ends if one), default=None)

    def tables(self) -> tuple[Table, ...]:
        return self._attempts.table(), self.jobs.table()


def _present(tags: Iterable[str], history: VersionHistory) -> tuple[str, ...]:
    return tuple(sorted({*tags} & {NEWEST, *dict(history.tags)}))


def _key_of(actor: Actor | None) -> str:
    return "" if actor is None else actor.key


def _require_unmoved(wanted: CommitStage, history: VersionHistory, attempt: Attempt) -> None:
    """Raise :class:`Conflict` unless each reference is where the commit expects it, or where the
    commit would put it. A job's commit that is repeated must find the latter."""

    def version_of(tag: str) -> int:
        return history.tagged(tag) if tag else history.kept[-1].version if history.kept else 0

    now = version_of(wanted.expects.partition("@")[2])
    if wanted.expects and now not in (wanted.expected, attempt.version):
        raise unexpected(wanted.expects, now, wanted.expected)
    for version in wanted.takes_out if attempt.step == Step.OPEN else ():
        if history.has(version) and not lineage.descent_of(history, version).provisional:
            raise Conflict(f"another push needs the change of v{version}; nothing was published")
    repairs = wanted.provisional
    behind = lineage.tags_behind(history, wanted.parent, repairs=repairs) if wanted.behind else []
    for tag, content in wanted.guards:
        found = history.find(version := version_of(tag))
        now_has = found.content if found else b""
        is_repeat = wanted.job and attempt.step != Step.OPEN and tag in (*wanted.tags, NEWEST)
        is_cut_off = tag in wanted.behind and tag not in behind
        is_passed = tag == NEWEST and version > attempt.version
        if now_has != wanted.content and (
            now_has != content or is_repeat or is_cut_off or is_passed
        ):
            raise moved_meanwhile(f"{wanted.name}@{tag}" if tag else wanted.name)


def _descent(
    wanted: CommitStage, history: VersionHistory, attempt: Attempt
) -> tuple[int, Descent | None]:
    """Return the parent and the descent of a new version. Raises :class:`Conflict` or
    :class:`Unsupported` if a tagged job has not looked at the work that it takes from the bare
    name."""
    if not (wanted.job or attempt.base):
        return lineage.of_push(history, wanted.tags, _provisional_for(wanted))
    base, newest = wanted.parent, lineage.newest_of(history)
    if not wanted.job:  # release 0.7.0 names only the content
        base = max((one.version for one in history.kept if one.content == attempt.base), default=0)
    if wanted.tags and attempt.version > newest and lineage.bare_work(history, base):
        if wanted.bare_job is None:
            raise Unsupported(
                f"untagged jobs have changed {wanted.name!r} up to v{newest}, and this job would "
                f"make a newest version without their work; nothing was published. Push it under "
                f"another --name, or with release 0.9.0, which compares the files"
            )
        if wanted.bare_job != lineage.descent_of(history, newest).bare_job:
            raise moved_meanwhile(wanted.name)
    follows_bare = NEWEST in dict(wanted.guards) or wanted.expects == wanted.name
    parent, descent = lineage.of_job(
        history, attempt.version, base, wanted.tags, follows_bare=follows_bare
    )
    return parent, descent._replace(provisional=_provisional_for(wanted) if base else ())


def _lineage_after(
    wanted: CommitStage, history: VersionHistory, version: int, parent: int
) -> Sequence[Version]:
    """Return the present versions of a name as the commit of ``version`` leaves them."""
    top, tags = parent, _provisional_for(wanted)
    if history.has(version):
        top = version
        if version not in wanted.spares:
            history = history._replace(kept=lineage.committed_again(history, version))
    elif not (wanted.job or lineage.has_jobs(history)):  # no job will need the earlier ones
        tags = ()
    return lineage.relied_on(history, top, wanted.spares, tags)


def _provisional_for(wanted: CommitStage) -> tuple[str, ...]:
    return (NEWEST, *wanted.tags) if wanted.provisional else ()


def _require_turn(
    name: str, history: VersionHistory, version: int, tags: Sequence[str], lost: Sequence[str]
) -> None:
    """Raise :class:`Conflict` if ``version`` would take a tag or the bare name from a later
    push."""
    taken = [
        (f"{name}@{tag}", at)
        for tag, at in history.tags
        if tag in tags and (at > version or (at != version and tag in lost))
    ]
    if history.kept and NEWEST in lost and history.kept[-1].version < version:
        taken.append((name, history.kept[-1].version))
    if taken:
        reference, at = taken[0]
        raise Conflict(
            f"{reference} went to v{at} after the push of these files as v{version} had begun, and "
            f"stays there; nothing was changed. To replace it on purpose, push with --anew"
        )
