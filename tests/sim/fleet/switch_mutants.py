"""A switch without one of its safeguards. The simulation must catch each, for the right reason."""

from __future__ import annotations

from contextlib import suppress

from peer.fleet.agent import switch_steps, switches
from peer.fleet.agent.reconciler import Reconciler
from peer.fleet.agent.switch_steps import SwitchSteps
from peer.fleet.agent.switches import Switches
from peer.fleet.agent.switching import Step
from peer.fleet.store.local.journal import Journal, Phase
from tests.sim.fleet import switch_stories as stories
from tests.sim.fleet.mutants import Mutant, returns
from tests.sim.fleet.promises import Promise
from tests.sim.fleet.servers import SwitchFleet
from tracker_raft.errors import LocalError
from tracker_raft.fleet.machine.rollouts.rollout import Rollout


def one_place_more(real, rollout):
    return 0 if rollout.is_halted else max(rollout.limit + 1 - rollout.busy, 0)


def ignores_failures(real, rollout):
    return max(rollout.limit - rollout.busy, 0)


def holds_nothing(real, step, *given):
    real(step, *given)
    step.held.clear()


def forgets_what_runs(real, step, *given):
    step._running.clear()
    real(step, *given)


def also_resumes(real, name):
    is_switching = name.entry is not None and name.entry.phase is Phase.SWITCHING
    return [Step.RESUME] if is_switching else real(name)


def stays(real, steps, entry):
    steps._end(entry._replace(phase=Phase.IDLE, runs_good=True))


def intent_is_success(real, journal, key):
    entry = real(journal, key)
    return switch_steps.after_command(entry, None) if entry.phase is Phase.SWITCHING else entry


def returns_without_command(real, steps, reference, record, *more):
    is_return = steps._journal.get(reference).phase is Phase.RETURNING
    return None if is_return else real(steps, reference, record, *more)


def fault_is_verdict(real, *given):
    with suppress(LocalError):
        return real(*given)
    return "it did not start"


def idle_after_a_fault(real, step, *given):
    real(step, *given)
    step.is_idle |= bool(step.reports)


# fmt: off
_BY_PROMISE = {
    Promise.PACED: {
        "one-place-more": (Rollout, "room", one_place_more, stories.leaders_die_during_a_rollout),
        "resumes-without-a-turn": (
            switches, "steps_for", also_resumes, stories.an_agent_dies_in_its_turn),
    },
    Promise.HALTS: {
        "failure-halts-nothing": (
            Rollout, "room", ignores_failures, stories.a_halt_comes_while_a_place_is_free),
    },
    Promise.WAITS: {
        "link-needs-no-turn": (
            Switches, "step", holds_nothing, stories.leaders_die_during_a_rollout),
    },
    Promise.RUNS: {
        "steps-overlap": (
            Switches, "step", forgets_what_runs, stories.the_tag_moves_back_during_a_switch),
        "failure-runs-nothing": (
            SwitchSteps, "_command", returns_without_command,
            stories.a_broken_version_stops_at_the_first_host),
    },
    Promise.SERVES: {
        "intent-is-success": (
            Journal, "_read", intent_is_success, stories.an_agent_dies_in_its_turn),
    },
    Promise.HAS: {
        "previous-not-protected": (
            Reconciler, "_protect", returns(None), stories.a_host_fails_without_trackers),
    },
    Promise.RETURNS: {
        "no-return": (
            SwitchSteps, "_return", stays, stories.a_host_fails_without_trackers),
    },
    Promise.BLAMES: {
        "fault-is-a-verdict": (
            SwitchSteps, "_command", fault_is_verdict, stories.a_host_cannot_switch),
    },
    Promise.FINISHES: {
        "idle-after-a-fault": (Switches, "step", idle_after_a_fault, stories.a_host_cannot_switch),
    },
}
# fmt: on
MUTANTS = {
    title: Mutant(owner, name, wrong, promise, caught_by, SwitchFleet)
    for promise, mutants in _BY_PROMISE.items()
    for title, (owner, name, wrong, caught_by) in mutants.items()
}
