"""A rollout without one of its safeguards. The simulation must catch each, for the right reason."""

from __future__ import annotations

from peer.fleet.agent import assignments, courses, switch_steps, switches, switching
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent.switch_steps import SwitchSteps
from peer.following.version_choice import Course
from tests.sim.fleet import rollout_stories as stories
from tests.sim.fleet.mutants import Mutant, returns
from tests.sim.fleet.promises import Promise
from tests.sim.fleet.rollout_fleet import RolloutFleet
from tracker_raft.fleet.machine.rollouts import review, transitions
from tracker_raft.fleet.machine.rollouts.cluster import Rollouts
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.replies import RolloutReplies
from tracker_raft.fleet.machine.rollouts.review import Review
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import IDLE
from tracker_raft.fleet.machine.rollouts.table import RolloutTable


def only_turns_count(real, rollout):
    return 0 if rollout.is_halted else max(rollout.limit - rollout.busy, 0)


def down_hosts_always_count(real, rollout):
    return 0 if rollout.down else real(rollout)


def turn_ends_with_the_lease(real, table, peer):
    for row in table.stored.of_peer(peer):
        table._put(table.all[row.name], row.in_state(IDLE))
    real(table, peer)


def needs_no_margin(real, steps, until_s):
    return until_s is None or steps._scope.now_s() <= until_s


def forgets_the_turn(real, rollout, row):
    return row.in_state(IDLE)


def counts_no_interruption(real, rollout, row, run):
    return real(rollout, row._replace(interruptions=0), run)


def every_loss_halts(real, table, peer):
    for row in table.stored.of_peer(peer):
        if row.state != IDLE:
            table._put(table.all[row.name], row._replace(verdict=1))
    real(table, peer)


def only_a_skip_excuses(real, rollout, row):
    return row.is_skipped


def skip_lasts(real, judge, rollout, row, now_ms):
    found = real(judge, rollout, row, now_ms)
    return found and found._replace(is_skipped=row.is_skipped)


def needs_room(real, paths, reference, record, back=False):
    real(paths, reference, record)


def takes_the_newest(real, before, seen):
    return Course(seen.newest)


def ignores_the_floor(real, before, seen):
    return real(before, seen._replace(floor=0))


# fmt: off
_BY_PROMISE = {
    Promise.LIMIT: {
        "down-hosts-do-not-count": (
            Rollout, "room", only_turns_count,
            stories.each_broken_fix_goes_to_the_server_that_is_down),
        "restart-loses-the-turn": (
            RolloutTable, "agent_gone", turn_ends_with_the_lease,
            stories.an_agent_restarts_in_its_turn),
        "limit-ends-with-its-placement": (
            Rollouts, "placement_ended", returns(None),
            stories.no_selector_or_label_gets_around_the_limit),
        "no-margin-of-lease": (
            SwitchSteps, "_is_leased", needs_no_margin, stories.a_turn_is_granted_late_in_a_lease),
    },
    Promise.SILENCE: {
        "silence-is-no-failure": (
            transitions, "fell_silent", forgets_the_turn, stories.the_last_host_dies_in_its_turn),
        "interruptions-do-not-count": (
            transitions, "restarted", counts_no_interruption,
            stories.a_version_kills_its_agent_again_and_again),
        "every-loss-halts": (
            RolloutTable, "agent_gone", every_loss_halts, stories.a_host_is_lost_while_it_waits),
    },
    Promise.SICK: {
        "good-version-can-halt": (
            review, "_is_excused", only_a_skip_excuses, stories.a_new_server_is_sick),
        "no-retry": (
            review, "_with_back_off", lambda real, rollout, row, now_ms: row,
            stories.a_server_boots_late_after_a_rollout),
        "rollback-waits-for-the-sick": (
            Rollout, "room", down_hosts_always_count,
            stories.a_rollback_goes_past_a_crashed_server),
        "skip-lasts-for-ever": (
            Review, "row", skip_lasts, stories.an_operator_skips_a_sick_host_until_it_works),
    },
    Promise.ANSWER: {
        "jobs-get-the-tag": (PlacedPaths, "limit", returns(None), stories.hosts_join_during_a_halt),
        "no-fallback": (
            RolloutReplies, "fallback", returns(None), stories.hosts_join_during_a_halt),
    },
    Promise.STAYS: {
        "retention-spares-nothing": (
            RolloutTable, "uses", returns(()), stories.retention_meets_three_broken_releases),
        "rm-takes-the-link": (
            RolloutReplies, "held", returns([]), stories.the_running_version_is_removed),
        "copies-follow-the-files": (
            RolloutTable, "is_limited", returns(False),
            stories.other_hosts_get_the_copies_of_a_release),
        "drain-takes-the-link": (
            Review, "_awaits_successor", returns(False), stories.a_server_is_drained_during_a_halt),
    },
    Promise.BACK: {
        "return-needs-room": (
            PlacedPaths, "switch", needs_room, stories.a_host_returns_on_a_full_disk),
        "rollback-needs-room": (
            switch_steps, "goes_back", returns(False), stories.a_rollback_meets_a_full_disk),
        "link-stays-without-a-command": (
            SwitchSteps, "_undo", returns(None), stories.a_command_cannot_start),
        "rollback-waits-for-the-command": (
            switches, "is_superseded", returns(False), stories.a_rollback_ends_a_hanging_command),
        "return-is-not-repeated": (
            switching, "_must_recover", returns(False), stories.a_return_that_failed_is_repeated),
    },
    Promise.PROGRESS: {
        "fetches-are-dropped": (
            courses, "next_course", takes_the_newest, stories.releases_overtake_a_slow_fetch),
        "queued-rows-are-dropped": (
            courses, "next_course", takes_the_newest, stories.releases_overtake_the_queue),
        "no-floor": (
            courses, "next_course", ignores_the_floor, stories.a_lagging_host_misses_a_rollback),
    },
    Promise.KNOWN: {
        "first-host-completes-it": (
            Review, "_is_awaited", returns(False), stories.a_host_is_lost_while_it_waits),
    },
    Promise.PREHEAT: {
        "preheat-is-a-placement": (
            Members, "is_preheat", returns(False),
            stories.the_next_version_and_the_tag_are_preheated),
        "preheat-links-the-tag": (
            assignments, "_has_link", returns(True),
            stories.the_next_version_and_the_tag_are_preheated),
    },
}
# fmt: on
MUTANTS = {
    title: Mutant(owner, name, wrong, promise, caught_by, RolloutFleet)
    for promise, mutants in _BY_PROMISE.items()
    for title, (owner, name, wrong, caught_by) in mutants.items()
}
