"""What hardly any seed comes to, as stories. Each holds, and its canary breaks its rule."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from tests.sim.cluster import CLUSTER, SimNode
from tests.sim.mutants import STORIES, mutated
from tests.sim.network import SimLinks
from tests.sim.run import library_globals
from tests.sim.scenes import Scene
from tests.sim.steadiness import SETTLED_S
from tests.sim.violations import Violation
from tests.sim.watchers import SimWatcher
from tests.sim.workload import SimClient
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.sessions import OpenSession
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.snapshot import file

Story = Callable[[], None]


@contextmanager
def scene(nodes: int = 3, seed: int = 1) -> Iterator[Scene]:
    """A cluster with clients at work, judged at the end."""
    with library_globals():
        it = Scene(seed, nodes)
        yield it
        it.cluster.heal()
        for client in it.clients:
            client.stop_s = 0.0
        it.wait(2.0)
        it.watch.check_history()


def with_several_seeds(story):
    """For a story whose canary shows only if messages arrive in a certain order."""
    return lambda: [story(seed) for seed in range(1, 9)]


def do(node: SimNode, work: Callable[..., object], *args: object) -> None:
    """One event of ``node``, and what must hold after it."""
    assert node.process is not None
    node.process.run(work, *args)
    node.cluster.world.after_event()


def tell(node: SimNode, sender: SimNode, message: Message) -> None:
    """``node`` gets this message from ``sender``, whoever would send it."""
    assert node.replica is not None
    do(node, node.replica.link_message, sender.node, message)


def write(node: SimNode) -> None:
    """The leader ``node`` gets something to log, whatever clients do."""
    assert node.replica is not None and node.process is not None
    packed = pack_operation(0, 0, 0, OpenSession().to_wire())
    do(node, node.replica.submit, packed, node.process.time() + 1.0, lambda reply, at: None)


def cut_off(it: Scene, node: SimNode, *, but: tuple[SimNode, ...] = ()) -> None:
    for other in it.cluster.nodes.values():
        if other is not node and other not in but:
            it.cut(node, other)


def lose_links(it: Scene, node: SimNode) -> None:
    """And what is under way over them."""
    assert node.links is not None
    for connection in list(node.links.live.values()):
        it.cluster.network.break_link(connection)


def a_leader_logs_what_only_one_follower_gets(it: Scene) -> tuple[SimNode, SimNode, int]:
    """The leader of five, that follower, and the newest entry there, which is not committed."""
    leader = it.begin()
    follower = it.followers()[0]
    cut_off(it, leader, but=(follower,))
    cut_off(it, follower, but=(leader,))
    assert leader.replica is not None and follower.replica is not None
    journal, commit = follower.replica.journal, leader.replica.engine.raftCommitIndex
    for least in (commit + 1, commit + 2):
        write(leader)  # all clients may wait for an answer by now
        assert it.until(lambda least=least: journal.last_index >= least, limit_s=0.1)
    return leader, follower, journal.last_index


def a_follower_that_does_not_hear_the_leader() -> None:
    with scene() as it:
        leader = it.begin()
        for client in it.clients:  # nobody votes for a log that is behind
            client.stop_s = 0.0
        it.wait(SETTLED_S)
        it.cut(leader, it.followers()[0])
        it.wait(3.0)


def a_leader_with_a_slow_disk() -> None:
    with scene() as it:
        leader = it.begin()
        it.wait(SETTLED_S)
        leader.disk.latency_s = (0.3, 0.33)  # even behind two other jobs, no sync seems to hang
        it.wait(5.0)


def an_answer_of_one_that_does_not_lead() -> None:
    with scene(5) as it:
        _, follower, index = a_leader_logs_what_only_one_follower_gets(it)
        (other, *_) = [node for node in it.followers() if node is not follower]
        answered = {"type": "answered", "batch": 10**6, "runs": [(index, (0,), ({"ok": {}},))]}
        tell(follower, other, answered)


@contextmanager
def another_leader_has_other_entries() -> Iterator[tuple[SimNode, SimNode, int]]:
    """A follower that knows the new leader by a heartbeat alone, that leader, and an index at which
    the leader committed an entry and the follower has another one."""
    with scene(5) as it:
        old, follower, index = a_leader_logs_what_only_one_follower_gets(it)
        old.kill()
        assert follower.replica is not None
        assert it.until(lambda: it.leader() not in (None, old))
        leader = it.led()
        assert leader.replica is not None
        replica = leader.replica
        assert it.until(lambda: replica.engine.raftCommitIndex >= index)
        heartbeat = {"type": "append_entries", "term": replica.term, "commit_index": 0}
        tell(follower, leader, heartbeat)
        assert follower.replica.engine.leader == leader.node
        yield follower, leader, index


def an_answer_ahead_of_the_append() -> None:
    with another_leader_has_other_entries() as (follower, leader, index):
        answered = {"type": "answered", "batch": 10**6, "runs": [(index, (0,), ({"ok": {}},))]}
        tell(follower, leader, answered)


def a_heartbeat_that_proves_nothing_of_the_log() -> None:
    with another_leader_has_other_entries() as (follower, leader, index):
        assert leader.replica is not None
        heartbeat = {"type": "append_entries", "term": leader.replica.term, "commit_index": index}
        tell(follower, leader, heartbeat)


def a_leader_that_contradicts_what_was_applied() -> None:
    with scene() as it, patch.object(SimLinks, "report_problem", lambda *_: None):
        leader = it.begin()
        follower = it.followers()[0]
        assert leader.replica is not None and follower.replica is not None
        journal, term = follower.replica.journal, leader.replica.term + 1
        before = follower.replica.machine.applied - 3
        append = {
            "type": "append_entries",
            "term": term,
            "commit_index": before,
            "prevLogIdx": before,
            "prevLogTerm": journal.term_at(before),
            "entries": [(b"\x01", before + 1, term)],
        }
        tell(follower, leader, append)


def two_candidates_of_one_term_that_are_not_to_be_held() -> None:
    # Who speaks through the test alone was not linked again, so the links have to vouch for it.
    with scene() as it, patch.object(SimLinks, "may_campaign", lambda *_: True):
        it.begin()
        voter = it.cluster.nodes["n3"]
        others = [it.cluster.nodes[name] for name in ("n1", "n2")]
        for other in others:
            other.kill()
        for other in others:
            ask = {"type": "request_vote", "term": 50, "forced": True}
            tell(voter, other, ask | {"last_log_term": 49, "last_log_index": 10_000})
            it.wait(0.005)


@with_several_seeds
def a_truncation_while_a_sync_is_under_way(seed: int) -> None:
    with scene(seed=seed) as it:
        old = it.begin()
        cut_off(it, old)
        lose_links(it, old)
        assert old.replica is not None
        journal = old.replica.journal
        for latency_s in 0.001, 1.0:  # the slow sync holds an entry that only this leader has
            it.wait(0.02)
            old.disk.latency_s = (latency_s, latency_s)
            write(old)
        assert it.until(lambda: it.leader() not in (None, old))
        assert journal.writing
        last, durable = journal.last_index, journal.durable
        term = journal.term_at(last)
        it.cluster.heal_all_but({old.node})
        assert it.until(lambda: journal.last_index > last and journal.term_at(last) != term)
        assert journal.durable == durable, "the truncation came after the sync"
        assert it.until(lambda: journal.durable > durable)
        old.power_loss()
        old.start()


def a_snapshot_that_comes_late() -> None:
    with scene() as it:
        it.begin()
        follower = it.followers()[0]
        assert it.until(lambda: file.NAME in follower.disk.names())
        found = file.load(follower.disk, CLUSTER)
        assert found is not None and follower.replica is not None
        it.wait(0.5)
        assert follower.replica.machine.applied > found[0].index
        do(follower, follower.replica.install, *found, it.led().node)


def a_read_at_a_leader_that_was_replaced_while_it_stood_still() -> None:
    with scene() as it:
        old = it.begin()
        assert old.process is not None and old.replica is not None
        old.process.paused = True
        cut_off(it, old)
        assert it.until(lambda: it.leader() not in (None, old))
        new = it.led()
        (voter,) = [node for node in it.followers() if node is not old]
        before = it.acknowledged()
        assert it.until(lambda: it.acknowledged() > before + 5)
        for pair in ((old.node, voter.node), (voter.node, old.node)):
            it.cluster.network.heal(pair)
        assert (old.node, new.node) in it.cluster.network.cut
        voter.disk.latency_s = (0.3, 0.3)  # it tells nobody of its term before that is on disk
        it.wait(0.05)
        reader = SimClient(it.cluster, it.watch, "reader", 0.0)
        reader.read(old, Level.LINEARIZABLE, Lookup("c0/newest"))
        it.wait(0.001)
        old.process.resume()
        it.wait(0.5)


@with_several_seeds
def reads_at_a_follower_that_comes_back(seed: int) -> None:
    with scene(seed=seed) as it:
        it.begin()
        away = it.followers()[0]
        lose_links(it, away)
        cut_off(it, away)
        reader = SimClient(it.cluster, it.watch, "reader", 0.0)
        it.wait(0.3)
        for _ in range(100):
            reader.read(away, Level.LINEARIZABLE, Lookup("c0/newest"))
            it.wait(0.002)
        it.cluster.heal()
        it.wait(0.5)


def a_watch_at_a_node_that_gets_a_snapshot() -> None:
    with scene() as it:
        it.begin()
        away = it.followers()[0]
        assert away.replica is not None
        watcher = SimWatcher(it.cluster, "watcher", at=away.node, patience_s=4.0)
        it.watch.history.watchers.append(watcher)
        lose_links(it, away)
        cut_off(it, away)
        replica, leader = away.replica, it.led().replica
        assert leader is not None
        assert it.until(lambda: leader.journal.first_index > replica.journal.last_index)
        assert it.until(lambda: len(away.watches or ()) == 1)
        before = replica.machine
        it.cluster.heal()
        assert it.until(lambda: replica.machine is not before), "it needed no snapshot"
        end = leader.journal.last_index, 0
        assert it.until(lambda: watcher.place > end)


TOLD: dict[str, Story] = {
    "no stickiness": a_follower_that_does_not_hear_the_leader,
    "a slow disk is taken for death": a_leader_with_a_slow_disk,
    "no clamp (S16)": a_heartbeat_that_proves_nothing_of_the_log,
    "a commit index told by anyone": an_answer_of_one_that_does_not_lead,
    "a commit index of another term": an_answer_ahead_of_the_append,
    "what was applied is truncated (S10)": a_leader_that_contradicts_what_was_applied,
    "a forced vote given twice": two_candidates_of_one_term_that_are_not_to_be_held,
    "a truncation is durable at once": a_truncation_while_a_sync_is_under_way,
    "an older snapshot is installed": a_snapshot_that_comes_late,
    "reads on the leader's word alone": (a_read_at_a_leader_that_was_replaced_while_it_stood_still),
    "reads before their index is applied": reads_at_a_follower_that_comes_back,
    "reads confirmed in any term": a_read_at_a_leader_that_was_replaced_while_it_stood_still,
    "a watch skips what came with a snapshot": a_watch_at_a_node_that_gets_a_snapshot,
}


@pytest.mark.full
@pytest.mark.parametrize("name", STORIES)
def test_a_rare_story_holds_and_its_canary_does_not(name: str) -> None:
    """Broken: the defect that the story is about; or the story does not get to the point."""
    TOLD[name]()
    with mutated(STORIES[name]), pytest.raises(Violation) as caught:
        TOLD[name]()
    assert caught.value.rule is STORIES[name].causes, caught.value
