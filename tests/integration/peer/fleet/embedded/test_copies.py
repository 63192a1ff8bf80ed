"""Copies are replaced, drained and freed, and stay within their store."""

import os
import threading
from functools import partial
from pathlib import Path

import psutil
import pytest
from fleet.agent_world import running_agent, socket_directory
from fleet.store_world import live_ids
from waiting import LIMIT_S, wait_until

from peer import NotPushed, Peer, Store, TooFewCopies
from peer.fleet.embedded import exchange, instance, membership, parcels
from peer.fleet.embedded.connections import Target
from peer.fleet.embedded.sweeper import Sweeper
from peer.tasks import Cancel
from peer.transfer.protocol.messages import Answered
from tracker_raft import Conflict, Forbidden, LocalError, NotFound
from tracker_raft.fleet.protocol.stores import OpenInstance

pytestmark = pytest.mark.full
OWN_PLACES = "P2P_STATE", "XDG_"


def fill(store, count=6):
    return [store.put(f"n{number}", b"data %d" % number) for number in range(count)]


def settle(world, records):
    """Wait until the running instances have two copies of each version, and nothing else."""

    def is_exact():
        running = ({*world.holders(one)} & world.running.keys() for one in records)
        files = sum(len(world.files(one)) for one in world.running)
        return all(len(some) == 2 for some in running) and files == 2 * len(records)

    next(iter(world.running.values())).wait_for_copies(deadline_s=LIMIT_S)
    wait_until(is_exact, "only the copies take space")


def test_copies_go_to_different_machines_without_any_zone(world, monkeypatch):
    for machine in "abc", "d":
        monkeypatch.setattr(instance, "boot_id", machine.encode)
        world.open(machine)
    for record in fill(world.running["a"], 12) + fill(world.running["d"], 3):
        assert "d" in world.holders(record)


def test_an_instance_that_returns_empty_counts_for_nothing_and_gets_copies(world):
    a, b, _ = world.open("abc")
    records = fill(a)
    for one in "ac":
        world.lose(one)
        world.open(one)
        b.wait_for_copies(deadline_s=LIMIT_S)
        assert all(len(world.holders(record)) >= 2 for record in records)
    settle(world, records)


def test_the_wait_counts_no_instance_that_does_not_answer(world):
    a, _ = world.open("ab")
    fill(a)
    a.wait_for_copies(deadline_s=LIMIT_S)
    world.kill("b")
    assert a.status().lacking == 6
    with pytest.raises(TooFewCopies, match=r"6 of 6 versions .* do not answer: b\."):
        a.wait_for_copies(deadline_s=2)
    world.open("b")
    a.wait_for_copies(deadline_s=LIMIT_S)


def test_a_restart_or_a_new_instance_moves_nothing(world):
    a, _, _ = world.open("abc")
    before = [*map(world.holders, records := fill(a))]
    world.close("a")
    world.open("da")
    settle(world, records)
    assert [*map(world.holders, records)] == before


def test_a_drained_instance_can_leave_and_returns_empty_without_its_drain(world):
    a, b, _ = world.open("abc")
    records = fill(a)
    a.drain(deadline_s=LIMIT_S)
    records.append(a.put("later", iter([os.urandom(2 << 20)])))
    assert all({*"bc"} <= {*world.holders(one)} for one in records)
    with pytest.raises(TooFewCopies, match="has 1 besides 'b'; nothing was changed"):
        b.drain()
    with pytest.raises(NotFound, match="It has: a, b, c"):
        b.drain("x")
    wait_until(lambda: not world.files("a"), "its files go")
    world.close("a")
    world.open("a")
    assert [one.id for one in b.status().instances if one.is_draining] == ["a"]
    world.lose("a")
    world.open("a")
    assert not any(one.is_draining for one in b.status().instances)


def test_a_dead_instance_can_be_drained(world):
    a, b, _ = world.open("abc")
    records = fill(a)
    world.lose("a")
    b.drain("a", deadline_s=LIMIT_S)
    assert {*map(world.holders, records)} == {"bc"}
    b.undrain("a")
    assert not any(one.is_draining for one in b.status().instances)


def test_dropped_and_removed_versions_are_freed_also_where_an_instance_was_away(world):
    a, _ = world.open("ab")
    fill(a)
    shared = a.put("twin", b"data 0")
    a.put("kept", b"tagged", tag="t")
    dropped = a.put("kept", b"dropped")
    a.backup(world.top / "saved")
    world.kill("b")
    world.open("c")
    newest = a.put("kept", b"newest", keep=1)
    for number in range(6):
        a.remove(f"n{number}")
    world.open("b")
    settle(world, [shared, newest, world.client.lookup("kept@t")])
    assert world.holders(dropped) == ""
    assert [store.status().unknown for store in world.running.values()] == [0, 0, 0]


def test_stores_and_agents_take_nothing_of_each_other(world):
    a, _ = world.open("ab")
    x, _ = world.open("xy", name="other")
    assert (world.holders(a.put("n", b"ours")), world.holders(x.put("m", b"theirs"))) == (
        "ab",
        "xy",
    )
    (source := world.top / "model").write_text("weights")
    with Peer(world.node) as peer:
        peer.share(source, "model")
        assert world.client.place("model").hosts == 0
        assert world.client.place("model", on="host=files:a", copies=1).hosts == 0
        world.client.keep("model", copies=2)
        assert world.client.copies("model").hosts == ()
        with pytest.raises(NotPushed, match="no agent can keep"):
            peer.push(source, "pushed", copies=1, deadline_s=LIMIT_S)
        assert a.read("model") == b"weights"
    assert len(world.files("a")) == 1


def test_no_call_of_the_fleet_takes_a_version_out_of_its_store(world):
    a, b, c = world.open("abc")
    (source := world.top / "model").write_text("weights")
    record = a.put("n", source)
    for copies in (0, 3):
        with pytest.raises(Conflict, match="the store 'files' keeps 'n@v1'"):
            world.client.keep("n", copies=copies)
    with (
        socket_directory() as sockets,
        running_agent(world.top / "agent", world.client, sockets / "agent"),
        Peer(world.node, agent=False) as peer,
    ):
        wait_until(lambda: len([*world.client.agents()]) == 4, "the agent is listed")
        with pytest.raises((Conflict, NotPushed), match="the store 'files' keeps 'n@v1'"):
            peer.push(source, "n@v1", copies=1, deadline_s=LIMIT_S)
        assert peer.push(source, "n", copies=1, deadline_s=LIMIT_S).record.version == 2
    assert (c.status().versions, b.read("n@v1")) == (1, b"weights")
    settle(world, [record])


def test_a_placement_that_no_agent_takes_pins_no_spare_copy(world):
    a, _, _ = world.open("abc")
    record = a.put("n", b"data")
    world.client.place("n", copies=1)
    a.drain(drained := world.holders(record)[0], deadline_s=LIMIT_S)
    wait_until(lambda: not world.files(drained), "its copy is freed")


def test_an_instance_is_opened_once_although_its_status_is_read_at_its_start(world, monkeypatch):
    ask, unknown, opened, is_read = membership.ask, Sweeper.unknown, [], threading.Event()

    def slow(client, operation, *more):
        if isinstance(operation, OpenInstance):
            opened.append(operation)
            is_read.wait(LIMIT_S)
        return ask(client, operation, *more)

    monkeypatch.setattr(membership, "ask", slow)
    monkeypatch.setattr(Sweeper, "unknown", lambda sweeper: is_read.set() or unknown(sweeper))
    world.open("a")
    assert len(opened) == 1


def test_the_last_start_has_the_id_and_the_earlier_one_keeps_its_files(world):
    a, b = world.open("ab")
    fill(a)
    with Store(world.node, world.top / "z", name="files", id="a", reserve=0):
        wait_until(lambda: len(world.files("z")) == 6, "the later one gets the copies")
        wait_until(lambda: a._instance._problem, "the earlier one notices")
        with pytest.raises(LocalError, match="Give each running instance an id"):
            a.put("n", b"more")
        assert (len(world.files("a")), live_ids(b)) == (6, {"a", "b"})


def test_a_reader_cannot_be_an_instance_nor_a_stranger_send_files(world):
    a, _ = world.open("ab")
    (x,) = world.open("x", name="other")
    target = Target(a._instance.member.peer, str(a._instance.peer.address))
    talk = partial(exchange.send, "files", "n", parcels.of_bytes(b"data"), lambda: None)
    with pytest.raises(Answered, match="does not know the sender"):
        x._instance.connections.use(target, talk, Cancel())
    world.join("reader")
    with Store(world.node, world.top / "r", name="files", id="r", **world.options) as reader:
        with pytest.raises(Forbidden):
            reader.put("n", b"data")
        assert live_ids(a) == {"a", "b"}


def test_a_store_leaves_the_process_and_the_machine_as_they_were(world):
    def state():
        places = (Path(value) for name, value in os.environ.items() if name.startswith(OWN_PLACES))
        return {path for place in places if place.is_dir() for path in place.rglob("*")}

    process = psutil.Process()
    world.open("ab")
    world.close("ab")
    threads, files, descriptors = {*threading.enumerate()}, state(), process.num_fds()
    a, _ = world.open("ab")
    a.put("n", iter([os.urandom(2 << 20)]))
    assert a.read("n")
    assert state() == files
    world.close("ab")
    wait_until(lambda: {*threading.enumerate()} <= threads, "its threads end")
    wait_until(lambda: process.num_fds() <= descriptors, "its files are closed")
