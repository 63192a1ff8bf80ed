"""A push without one of its safeguards. The simulation must catch each, for the right reason."""

from __future__ import annotations

import math
from unittest.mock import patch

from peer.fleet.pushing import decisions, restarts, run, staged
from peer.fleet.pushing.staged import Transaction
from tests.sim.fleet import push_stories as stories
from tests.sim.fleet.mutants import Mutant, returns
from tests.sim.fleet.promises import Promise
from tests.sim.fleet.pushes import PushFleet
from tracker_raft.errors import OutcomeUnknown
from tracker_raft.fleet.client.staging_client import StagingClient
from tracker_raft.fleet.machine import pushes
from tracker_raft.fleet.machine.copies.hosts_for import HostsFor
from tracker_raft.fleet.machine.copies.table import CopyTable
from tracker_raft.fleet.machine.pushes import PushTable


def publishes_first(real, transaction, file, *more):
    transaction._client.publish_many([file._replace(replace=True)])
    return real(transaction, file, *more)


def staging_trims(real, table, wanted, *more):
    """The staged version takes one of the places that retention keeps."""
    reply, registry = real(table, wanted, *more), table._registry
    if (history := registry.history(wanted.name)).kept:
        after = registry.retention.staying(wanted.name, history, reply["file"]["version"])
        registry._replace(wanted.name, history, history.highest, after)
    return reply


def moves_the_first_tag(real, table, name, version, tags, *more):
    return real(table, name, version, tags[:1], *more)


def doubt_is_failure(real, transaction):
    try:
        return real(transaction)
    except OutcomeUnknown:
        raise run.NotPushed(transaction.left) from None


def lease_goes_on(real, table, attempt, now_ms):
    if attempt.is_running:
        table._attempts.put(attempt._replace(until_ms=now_ms + attempt.lease_ms))
    else:
        real(table, attempt, now_ms)


def never_stages_again(real, transaction, now_s):
    StagingClient(transaction._client).renew_stage(transaction._staged)
    return real(transaction, now_s)


def forgets_earlier_copies(real, table, wanted, *more):
    """A second process remembers what the first one asked for, not what was kept before both."""
    present = table._attempts.get(wanted.name, wanted.content)
    if present is not None and present.is_running:
        table._attempts.put(present._replace(kept=table._copies.asked(present.versioned)))
    return real(table, wanted, *more)


def counts_no_hosts(real, push):
    with (
        patch.object(run, "too_few", returns("")),
        patch.object(HostsFor, "require", returns([])),
    ):
        return real(push)


# fmt: off
_BY_PROMISE = {
    Promise.STAGED: {
        "publishes-first": (
            staged.Transaction, "begin", publishes_first, stories.a_first_push_fails),
        "staged-versions-count": (
            PushTable, "stage", staging_trims, stories.failed_pushes_drop_no_version),
    },
    Promise.WHOLE: {
        "one-tag-moves": (
            PushTable, "publish", moves_the_first_tag, stories.a_push_moves_the_name_and_its_tags),
        "commit-without-copies": (
            CopyTable, "is_complete", returns(True), stories.a_copy_is_lost_before_the_commit),
    },
    Promise.ENDS_CLEAN: {
        "lease-never-ends": (
            PushTable, "_end", lease_goes_on, stories.a_repeat_resumes_after_the_lease),
        "fetches-go-on": (
            PushTable, "expire", returns(None), stories.a_publisher_dies_while_hosts_fetch),
        "staging-again-forgets-the-copies": (
            PushTable, "stage", forgets_earlier_copies,
            stories.two_aborted_pushes_leave_the_earlier_number_of_copies),
    },
    Promise.RESUMES: {
        "no-second-lease": (
            Transaction, "poll", never_stages_again, stories.a_push_outlasts_its_lease),
        "lease-never-renewed": (
            staged, "renewal_s", returns(math.inf),
            stories.a_healthy_push_that_lasts_several_leases_stages_once),
    },
    Promise.CONVERGES: {
        "never-chooses-again": (
            Transaction, "choose_again", returns(None),
            stories.a_default_push_makes_one_copy_if_one_of_two_agents_stops),
        "waits-for-no-restart": (
            restarts, "restarting", returns([]), stories.a_push_waits_for_an_agent_that_it_needs),
    },
    Promise.ORDER: {
        "any-push-takes-the-tag": (
            pushes, "_require_turn", returns(None), stories.a_push_is_overtaken_before_its_commit),
        "each-try-is-new": (
            PushTable, "_earlier", returns(None), stories.a_retry_comes_after_a_fix),
        "hashing-is-no-beginning": (
            Transaction, "check", returns(None), stories.a_push_is_overtaken_while_it_hashes),
    },
    Promise.BEFOREHAND: {
        "hosts-not-counted": (run.Push, "run", counts_no_hosts, stories.too_few_hosts_may_take_it),
    },
    Promise.TRUE: {
        "always-repeat": (
            decisions, "_cure_for", returns(decisions.REPEAT),
            stories.failed_pushes_drop_no_version),
        "doubt-is-failure": (
            Transaction, "commit", doubt_is_failure, stories.the_reply_to_a_commit_is_lost),
    },
}
# fmt: on
MUTANTS = {
    title: Mutant(owner, name, wrong, promise, caught_by, PushFleet)
    for promise, mutants in _BY_PROMISE.items()
    for title, (owner, name, wrong, caught_by) in mutants.items()
}
