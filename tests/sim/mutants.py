"""Canaries, the test of the test: the code with one of its mends taken out.

Each mutant names the rule that it must break, and some seed must catch it at that. One that is not
caught shows that the simulation does not look there. An exception is never what a mutant is for: it
shows that the mutant itself is broken. ``python -m tests.sim --mutant NAME`` looks for the first
seed that catches one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from tests.sim.faults import draw
from tests.sim.mutations import consensus, identity, members, serving
from tests.sim.run import FAULTY_S, Outcome, ids_of, run
from tests.sim.violations import Rule

Patch = Callable[[ExitStack], None]


@dataclass(frozen=True, slots=True)
class Mutant:
    """One mend taken out, and what it takes to show."""

    make: Patch
    causes: Rule
    """What it breaks: caught is who breaks that."""
    also: tuple[Rule, ...] = ()
    """What else may come of it. Seeds that show only that are passed over."""
    damage: bool = False
    """Bits flip on disks."""
    weights: dict[str, int] | None = None
    """Faults that show it; None: those of the seed."""
    members: bool = False
    """Nodes are added and removed meanwhile."""
    identity: bool = False
    """Clients have certificates, which are issued and revoked meanwhile."""
    seed: int = 0
    """It caught the mutant when that was hunted. Each change of the code changes the order of
    events, so another one may do so by now."""


MUTANTS: dict[str, Mutant] = {
    "the library as published": Mutant(consensus.stock, Rule.COMMITTED_BY_FEW, seed=17),
    "no trim (S1)": Mutant(
        consensus.no_trim,
        Rule.APPLIED_UNCOMMITTED,
        # The follower may cut what it has acknowledged, before the leader counts that.
        also=(Rule.LOG_TOO_SHORT, Rule.COMMITTED_TWICE, Rule.COMMITTED_BY_FEW),
        seed=7,
    ),
    "snapshot installed unverified (S3)": Mutant(consensus.unverified_snapshot, Rule.OTHER_STATE),
    "no sync before a promise (S4)": Mutant(
        consensus.no_sync,
        Rule.COMMITTED_BY_FEW,
        weights={"power": 6, "power all": 4, "slow disk": 3, "leader": 2},
        seed=23,
    ),
    "compaction before the snapshot is durable (S6)": Mutant(
        consensus.compacts_too_early, Rule.DAMAGE, seed=1
    ),
    "no checksum (S7)": Mutant(consensus.no_checksum, Rule.COMMITTED_TWICE, damage=True, seed=17),
    "reply table dropped": Mutant(
        serving.replies_forgotten, Rule.RAN_TWICE, also=(Rule.OTHER_STATE,), seed=11
    ),
    "a second change before the first is committed (S14)": Mutant(
        members.second_change, Rule.TWO_OPEN_CHANGES, members=True, seed=33
    ),
    "members change at the commit only (S14)": Mutant(
        members.old_members_decide,
        Rule.COMMITTED_BY_FEW,
        also=(Rule.NO_PROGRESS, Rule.LEADS_WITHOUT_VOTE),
        members=True,
        seed=9,
    ),
    "a snapshot without its members (S14)": Mutant(
        members.snapshot_without_members, Rule.OTHER_MEMBERS, members=True, seed=117
    ),
    "a leader counts itself before its disk (S5)": Mutant(
        consensus.leader_uncounted_disk, Rule.COMMITTED_BY_FEW, seed=1
    ),
    "a cut log without a snapshot starts empty (S8)": Mutant(
        consensus.cut_log_without_snapshot,
        Rule.OTHER_STATE,
        damage=True,
        weights={"lose": 8},
        seed=7,
    ),
    "replies trimmed early": Mutant(
        serving.replies_trimmed_early, Rule.RAN_TWICE, also=(Rule.OTHER_STATE,), seed=11
    ),
    "unknown told as 'it did not happen'": Mutant(
        serving.unknown_told_as_not_run,
        Rule.RAN_THOUGH_REFUSED,
        weights={"isolate leader": 8, "slow disks": 2},
        seed=5,
    ),
    "leases that never end": Mutant(serving.leases_never_end, Rule.OTHER_STATE),
    "leases by the wall clock": Mutant(
        serving.leases_by_the_wall_clock,
        Rule.EXPIRED,
        also=(Rule.TIME,),
        weights={"clock jump": 4, "leader": 4},
    ),
    "a look-up of an older version": Mutant(serving.wrong_look_up, Rule.OTHER_RESULT),
    "any directory in a member's name": Mutant(
        members.any_directory, Rule.RUNS_ON, members=True, seed=1
    ),
    "a revoked key is refused only where it asks": Mutant(
        identity.revoked_only_where_asked,
        Rule.REVOKED_WRITES,
        also=(Rule.OTHER_STATE, Rule.OTHER_REPLY),  # it may be refused for another reason
        identity=True,
        seed=8,
    ),
    "join lines are counted only where they are used": Mutant(
        identity.lines_counted_where_asked, Rule.TOKEN_OVERUSED, identity=True, seed=1
    ),
    "the last owner leaves": Mutant(
        identity.last_owner_leaves, Rule.NO_OWNER, identity=True, seed=2
    ),
    "a repeated note is another change": Mutant(identity.notes_repeated, Rule.AUDIT, identity=True),
    "new authorities before all trackers have them": Mutant(
        identity.issued_before_all_have_them, Rule.ISSUED_EARLY, identity=True
    ),
}
"""By name. That an acknowledgement of another term counts (S2) takes a history of its own:
:mod:`tests.sim.stale_acknowledgements`."""

STORIES: dict[str, Mutant] = {
    "no stickiness": Mutant(consensus.not_sticky, Rule.DEPOSED),
    "a slow disk is taken for death": Mutant(consensus.disk_is_life, Rule.DEPOSED),
    "no clamp (S16)": Mutant(consensus.no_clamp, Rule.COMMITTED_TWICE),
    "a commit index told by anyone": Mutant(consensus.commit_told_by_anyone, Rule.COMMITTED_BY_FEW),
    "a commit index of another term": Mutant(consensus.commit_of_any_term, Rule.COMMITTED_TWICE),
    "what was applied is truncated (S10)": Mutant(
        consensus.truncates_applied, Rule.APPLIED_UNCOMMITTED
    ),
    "a forced vote given twice": Mutant(consensus.forced_vote_twice, Rule.TWO_VOTES),
    "a truncation is durable at once": Mutant(
        consensus.truncation_durable_at_once, Rule.DURABLE_LOST
    ),
    "an older snapshot is installed": Mutant(consensus.older_snapshot_installed, Rule.WENT_BACK),
    "reads on the leader's word alone": Mutant(serving.reads_unconfirmed, Rule.STALE_READ),
    "reads before their index is applied": Mutant(serving.reads_at_once, Rule.STALE_READ),
    "reads confirmed in any term": Mutant(serving.probes_of_any_term, Rule.STALE_READ),
    "a watch skips what came with a snapshot": Mutant(serving.watches_skip_snapshots, Rule.WATCH),
}
"""Hardly any seed comes to these; :mod:`tests.sim.test_rare_stories` tells how they show."""
LEARNERS_VOTE = Mutant(members.learners_vote, Rule.NO_PROGRESS, members=True)
"""It takes a learner that is away for good while a voter is dead: a story of its own, too, in
:mod:`tests.sim.test_member_stories`."""
KEPT_WHEN_CUT = Mutant(members.kept_when_cut, Rule.TWO_OPEN_CHANGES, members=True)
"""It takes a leader that is cut off with a change that nobody else has: told there as well."""
NO_TERM = Mutant(consensus.no_term, Rule.COMMITTED_BY_FEW)
VOTE_FORGOTTEN = Mutant(consensus.vote_forgotten, Rule.TWO_VOTES)
"""Two candidates of one term are rare since there are pre-votes: a story of its own as well, in
:mod:`tests.sim.test_elections`."""


ALL = {
    **MUTANTS,
    **STORIES,
    "learners vote": LEARNERS_VOTE,
    "a truncated change stays in force (S14)": KEPT_WHEN_CUT,
    "acknowledgements of any term (S2)": NO_TERM,
    "the vote forgotten": VOTE_FORGOTTEN,
}


@contextmanager
def mutated(mutant: Mutant) -> Iterator[None]:
    """The code as that mutant, while the context lasts."""
    with ExitStack() as stack:
        mutant.make(stack)
        yield


class WrongViolation(AssertionError):
    """A mutant broke something else than what it is for: the mutant is broken, or its entry."""


FURTHER = range(40)
"""Tried when a mutant's own seed does not catch it any more."""


def hunt(mutant: Mutant, seeds: Iterable[int] = FURTHER) -> Outcome | None:
    """The first seed that catches the mutant, its own before the others; None: it gets away. Raises
    :class:`WrongViolation`."""
    for seed in (mutant.seed, *seeds):
        faults = draw(
            seed,
            ids_of(seed),
            FAULTY_S,
            damage=mutant.damage,
            weights=mutant.weights,
            members=mutant.members,
        )
        outcome = run(
            seed,
            faults,
            damage=mutant.damage,
            members=mutant.members,
            identity=mutant.identity,
            mutated=mutated(mutant),
        )
        if outcome.rule is mutant.causes:
            return outcome
        if outcome.rule is not None and outcome.rule not in mutant.also:
            raise WrongViolation(
                f"seed {seed} breaks {outcome.rule.value!r}, expected {mutant.causes.value!r}: "
                f"{outcome.violation}\n{outcome.details}"
            )
    return None
