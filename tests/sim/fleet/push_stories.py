"""What happens to pushes: stories, a sweep over their calls, and seeded races."""

from __future__ import annotations

import errno
from itertools import count
from random import Random
from unittest.mock import patch

from peer.fleet.pushing import run
from peer.fleet.pushing.decisions import MORE_HOSTS
from peer.fleet.pushing.restarts import RESTART_S
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.push_checks import BARE, NAME
from tests.sim.fleet.pushes import FAULTS, LEASE_S
from tests.sim.fleet.stories import join
from tests.sim.fleet.transfers import STALL_S
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import NotFound
from tracker_raft.fleet.client.agent_client import AgentClient

STORIES = {}
GOOD, OLD, FIX, LATER = range(4)
"""Numbers of :func:`~tests.sim.fleet.versions.version`."""
FOREVER_S = 10_000.0
RESTARTS = {
    f"{how}-{agents}-agents-{copies or 'default'}-copies": (how, agents, copies)
    for how in ("stop", "kill")
    for agents, copies in ((1, None), (2, None), (2, 2), (3, None), (3, 2))
}


def story(play):
    STORIES[play.__name__] = play
    return play


def _begin(fleet, *peers):
    """There is a release, and retention keeps one version."""
    hosts = join(fleet, *(peers or ["x1"]))
    fleet.set_own_retention(1)
    _succeeds(fleet.start(GOOD, tags=()).finish())
    return hosts


def _succeeds(push, promise=Promise.RESUMES):
    require(push.pushed, promise, f"{push} ended with: {push.error}")
    return push


def _is_released(push):
    found = push.fleet.names.seen.references
    is_there = all(found.get(one) == push.content for one in (BARE, *push.tags))
    require(is_there, Promise.WHOLE, f"{push} is not the release")


def _nothing_is_left(fleet):
    fleet.run(LEASE_S)
    fleet.run(10, lambda: not any(fleet.names.leftovers()))
    for left in fleet.names.leftovers():
        require(False, Promise.ENDS_CLEAN, f"a lease after the push, {left}")


def _dies_before_its_commit(fleet, number, **options):
    push = fleet.start(number, **options)
    push.fault = lambda operation: push.commits(operation) and "killed"
    return push.finish()


@story
def a_push_moves_the_name_and_its_tags(fleet):
    _begin(fleet, "x1", "y1")
    _is_released(_succeeds(fleet.start(FIX, tags=("stable", "1.0.3"), copies=2).finish()))


@story
def failed_pushes_drop_no_version(fleet):
    (host,) = _begin(fleet)
    host.disk.fail(errno.ENOSPC)
    for number in (OLD, FIX, LATER):
        push = fleet.start(number).finish()
        require(push.error, Promise.TRUE, f"{push} succeeded on a full disk")
        is_wrong = "Repeat the push" in str(push.error)
        require(not is_wrong, Promise.TRUE, f"on a full disk: {push.error}")
    fleet.heal()
    _nothing_is_left(fleet)


@story
def a_publisher_dies_while_hosts_fetch(fleet):
    _begin(fleet)
    push = fleet.start(OLD)
    fleet.run(10, lambda: push.content in fleet.hosts["x1"].transfers.fetching)
    push.kill()
    _nothing_is_left(fleet)


@story
def a_repeat_resumes_after_the_lease(fleet):
    (host,) = _begin(fleet)
    _dies_before_its_commit(fleet, OLD)
    _nothing_is_left(fleet)
    host.received.clear()
    _is_released(_succeeds(fleet.start(OLD).finish()))
    require(not host.received, Promise.RESUMES, f"the pieces {host.received} were sent again")


@story
def a_push_outlasts_its_lease(fleet):
    _begin(fleet)
    push = fleet.start(OLD)
    push.is_paused = push.commits
    fleet.run(2 * LEASE_S)
    push.is_paused = lambda operation: False
    _is_released(_succeeds(push.finish()))


@story
def a_healthy_push_that_lasts_several_leases_stages_once(fleet):
    _begin(fleet)
    push, began_s, piece_s = fleet.start(OLD), fleet.now_s(), 0.8 * STALL_S
    push.offers = lambda _, span=None: not span or fleet.now_s() >= began_s + span.piece * piece_s
    _is_released(_succeeds(push.finish()))
    assert fleet.now_s() - began_s > 2 * LEASE_S
    stages = push.writes.count("stage")
    require(stages == 1, Promise.RESUMES, f"{push} lost its lease, and staged {stages} times")


@story
def two_aborted_pushes_leave_the_earlier_number_of_copies(fleet):
    join(fleet, "x1", "x2", "y1")
    versioned = _succeeds(fleet.start(GOOD, copies=3).finish()).pushed.record.versioned
    pushes = [fleet.start(GOOD, copies=1), fleet.start(GOOD, copies=1)]
    for push in pushes:
        push.is_paused = push.commits
        push.fault = lambda operation, push=push: push.commits(operation) and "unsent"
    assert fleet.run(10, lambda: all(push.is_waiting for push in pushes))
    for push in pushes:
        push.is_paused = lambda operation: False
        assert push.finish().writes[-1] == "end_stage"
    wanted = fleet.operator.copies(versioned).wanted
    require(wanted == 3, Promise.ENDS_CLEAN, f"{wanted} copies are wanted, and 3 were before")


def _push_as_an_agent_stops(fleet, *peers, down_s, **wish):
    """The trackers choose an agent in the last second of its lease."""
    _begin(fleet, *peers)
    fleet.hosts[min(fleet.counted(NAME))].stop(down_s)
    return fleet.start(OLD, **wish).finish()


@story
def a_push_replaces_an_agent_that_has_just_stopped(fleet):
    push = _push_as_an_agent_stops(fleet, "x1", "x2", "x3", down_s=FOREVER_S, copies=None)
    holders = _succeeds(push, Promise.CONVERGES).pushed.holders
    require(len(holders) == 2, Promise.WHOLE, f"only {holders} have it")


@story
def a_default_push_makes_one_copy_if_one_of_two_agents_stops(fleet):
    push = _push_as_an_agent_stops(fleet, "x1", "x2", down_s=FOREVER_S, copies=None)
    _is_released(_succeeds(push, Promise.CONVERGES))


@story
def a_push_waits_for_an_agent_that_it_needs(fleet):
    push = _push_as_an_agent_stops(fleet, "x1", "x2", down_s=RESTART_S - 5, copies=2)
    _is_released(_succeeds(push, Promise.CONVERGES))


@story
def a_push_of_an_existing_version_outlasts_a_stopped_agent(fleet):
    _begin(fleet, "x1", "x2")
    (without,) = fleet.hosts.keys() - fleet.counted(NAME)
    fleet.hosts[without].stop(FOREVER_S)
    push = fleet.start(GOOD, tags=(), copies=None, name=f"{NAME}@v1").finish()
    assert _succeeds(push, Promise.CONVERGES).writes.count("keep") == 2


@story
def a_push_gives_up_on_an_agent_that_does_not_return(fleet):
    push = _push_as_an_agent_stops(fleet, "x1", "x2", down_s=FOREVER_S, copies=2)
    require(MORE_HOSTS in str(push.error), Promise.TRUE, f"{push} ended with: {push.error}")
    waited_s = fleet.now_s() - push.began_s
    require(waited_s < RESTART_S + 5, Promise.BEFOREHAND, f"it failed after {waited_s} s")


@story
def a_push_that_chose_again_and_failed_leaves_no_lease(fleet):
    full, stopped = _begin(fleet, "x1", "x2")
    stopped.stop(FOREVER_S)
    push = fleet.start(OLD, copies=None)
    push.offers = lambda *_: False
    assert fleet.run(10, lambda: push.writes.count("stage") == 2)
    full.disk.fail(errno.ENOSPC)
    del push.offers
    assert push.finish().error
    for one in AgentClient(fleet.operator).assignments(full.peer, None, 0).kept:
        require(one.record.content != push.content, Promise.ENDS_CLEAN, "it is still assigned")


@story
def a_push_does_not_wait_for_an_agent_that_cannot_help(fleet):
    _begin(fleet, "x1", "y1")[1].stop(FOREVER_S)
    fleet.run(2)
    for wish in ({"copies": 3}, {"copies": 2, "on": "zone=x"}):
        began_s = fleet.now_s()
        with patch.object(run, "STARTING_S", 0):
            push = fleet.start(OLD, **wish).finish()
        is_prompt = push.error and fleet.now_s() == began_s
        require(is_prompt, Promise.BEFOREHAND, f"{wish} was not refused at once")


@story
def a_copy_is_lost_before_the_commit(fleet):
    (host,) = _begin(fleet)
    push = fleet.start(OLD)
    push.is_paused = push.commits
    fleet.run(10, lambda: push.is_waiting)
    fleet.operator.drain(host.peer)
    fleet.lose(host)
    SwarmClient(fleet.operator).leave(host.peer)
    push.is_paused = lambda operation: False
    join(fleet, "y1")
    _is_released(_succeeds(push.finish()))


@story
def the_reply_to_a_commit_is_lost(fleet):
    _begin(fleet)
    push = fleet.start(OLD)
    push.fault = lambda operation: push.commits(operation) and "unanswered"
    push.finish()
    _is_released(_succeeds(fleet.start(OLD).finish()))


@story
def the_first_answer_to_each_kind_of_call_is_lost(fleet):
    _begin(fleet)
    push = fleet.start(OLD)
    push.fault = lambda operation: operation.op not in {o.op for o in push.sent} and "unanswered"
    _is_released(_succeeds(push.finish()))


@story
def a_push_is_overtaken_after_a_commit_without_a_reply(fleet):
    """Its second commit is refused, and it must not say that nothing was changed."""
    _begin(fleet)
    slow = fleet.start(OLD)
    slow.fault = lambda one: slow.commits(one) and one.op not in slow.writes and "unanswered"
    slow.is_paused = lambda one: slow.commits(one) and one.op in slow.writes
    fleet.run(10, lambda: slow.is_waiting)
    fix = _succeeds(fleet.start(FIX).finish())
    slow.is_paused = lambda operation: False
    require(slow.finish().error, Promise.ORDER, f"{slow} took the tag back")
    _is_released(fix)


def _overtaken(fleet, slow):
    fix = _succeeds(fleet.start(FIX).finish(), Promise.ORDER)
    slow.is_paused = lambda operation: False
    slow.finish()
    _is_released(fix)
    is_wrong = "Repeat the push" in str(slow.error)
    require(not is_wrong, Promise.TRUE, f"though it was overtaken: {slow.error}")


@story
def a_push_is_overtaken_before_its_commit(fleet):
    _begin(fleet)
    slow = fleet.start(OLD)
    slow.is_paused = slow.commits
    fleet.run(10, lambda: slow.is_waiting)
    _overtaken(fleet, slow)


@story
def a_push_is_overtaken_while_it_hashes(fleet):
    _begin(fleet)
    slow = fleet.start(OLD)
    slow.is_paused = lambda operation: operation == "hash"
    fleet.run(2)
    _overtaken(fleet, slow)


@story
def a_push_that_was_overtaken_while_it_hashed_is_retried(fleet):
    a_push_is_overtaken_while_it_hashes(fleet)
    before = fleet.names.seen.references
    fleet.start(OLD).finish()
    require(fleet.names.seen.references == before, Promise.ORDER, "the retry replaced the fix")


@story
def a_retry_comes_after_a_fix(fleet):
    _begin(fleet)
    _dies_before_its_commit(fleet, OLD)
    fix = _succeeds(fleet.start(FIX).finish())
    for _ in range(2):  # within the lease, and after it
        fleet.start(OLD).finish()
        _is_released(fix)
        _nothing_is_left(fleet)
    _is_released(_succeeds(fleet.start(OLD, anew=True).finish()))


@story
def a_retry_does_not_know_of_its_commit(fleet):
    _begin(fleet)
    push = fleet.start(OLD, tags=("stable", "old"))
    push.fault = lambda operation: push.commits(operation) and "killed-after"
    push.finish()
    fix = _succeeds(fleet.start(FIX).finish())
    fleet.start(OLD, tags=("stable", "old")).finish()
    _is_released(fix)


@story
def a_first_push_fails(fleet):
    join(fleet, "x1")
    _dies_before_its_commit(fleet, OLD)
    listed = [one.name for one in fleet.operator.files()]
    require(NAME not in listed, Promise.STAGED, "the name is listed")
    try:
        fleet.operator.lookup(NAME)
    except NotFound:
        _nothing_is_left(fleet)
    else:
        require(False, Promise.STAGED, "the name is found")


@story
def too_few_hosts_may_take_it(fleet):
    _begin(fleet, "x1", "x2", "y1")
    fleet.operator.drain("x2")
    for wish in ({"copies": 4}, {"copies": 3}, {"on": "zone=z"}, {"copies": 2, "on": "zone=x"}):
        push = fleet.start(OLD, **wish).finish()
        require(push.error, Promise.BEFOREHAND, f"{wish} succeeded")
        require(not push.writes, Promise.BEFOREHAND, f"{wish} was refused after {push.writes}")


def sweep(fleet, fault, at):
    """A push meets ``fault`` at its call number ``at``. Then it is repeated: in turn at once, after
    its lease, and after a fix. Returns that call; nothing if there are fewer."""
    join(fleet, "x1")
    fleet.set_own_retention(1)
    _succeeds(fleet.start(GOOD).finish())
    hits = []
    for number, then in enumerate(("at once", "lease", "fix"), start=LATER):
        push = fleet.start(number, tags=("stable", f"n{number}"))
        push.fail_at(at, fault)
        push.finish()
        hits += push.hits
        if not fault.startswith("killed"):
            _succeeds(push)  # the trackers have only delayed it
        if then == "lease":
            fleet.trackers.deliver()
            _nothing_is_left(fleet)
        fix = _succeeds(fleet.start(FIX).finish()) if then == "fix" else None
        retry = fleet.start(number, tags=push.tags).finish()
        fleet.trackers.deliver()
        if fix is None:
            _is_released(_succeeds(retry))
            same = [*fleet.names.seen.versions.values()].count(push.content)
            require(same == 1, Promise.RESUMES, f"{push} made {same} versions")
    fleet.trackers.load_snapshot()
    return hits and hits[0]


def restart(fleet, scene, at):
    """An agent that gets a copy restarts before call number ``at`` of a push, which must succeed.
    The push stands still until the lease of a stopped agent has ended. Returns that call; nothing
    if there are fewer."""
    how, agents, copies = RESTARTS[scene]
    _begin(fleet, *("x1", "x2", "x3")[:agents])
    host = fleet.hosts[min(fleet.counted(NAME))]
    push, numbers = fleet.start(OLD, copies=copies), count()
    push.is_paused = lambda _: push.is_waiting or next(numbers) == at
    fleet.run(10, lambda: push.is_waiting or push.has_ended)
    if push.has_ended:
        return None
    if how == "stop":
        host.stop(down_s=8)
    else:
        host.crash(None, down_s=8)
    fleet.run(1.5)
    number, push.is_paused = len(push.sent), lambda _: False
    _is_released(_succeeds(push.finish(), Promise.CONVERGES))
    return push.sent[number].op


def race(fleet, seed):
    """Publishers start, pause, fail and retry as a seed draws it. Then a last push must succeed."""
    random = Random(seed)
    hosts = join(fleet, "x1", "y1")
    fleet.set_own_retention(random.choice((1, 3)))
    fresh = 0
    for _ in range(12):
        ended = [one for one in fleet.pushes if one.has_ended and not one.pushed]
        if ended and random.random() < 0.4:
            failed = random.choice(ended)
            push = fleet.start(failed.number, tags=failed.tags, copies=failed.copies)
        else:
            tags = random.sample(("stable", "canary"), random.randint(0, 2))
            push = fleet.start(fresh := fresh + 1, tags=tags, copies=random.randint(1, 2))
        push.is_paused = lambda operation: random.random() < 0.2
        if random.random() < 0.6:
            push.fail_at(random.randrange(12), random.choice(FAULTS))
        others = fleet.trackers.deliver, fleet.trackers.load_snapshot, random.choice(hosts).stop
        random.choice(others)()
        fleet.run(random.choice((0, 0.5, 1, 2, 2, 4, 4, LEASE_S + 5)))
    for push in fleet.pushes:
        push.finish()
    fleet.heal()
    _nothing_is_left(fleet)
    _is_released(_succeeds(fleet.start(fresh + 1, copies=2).finish()))
