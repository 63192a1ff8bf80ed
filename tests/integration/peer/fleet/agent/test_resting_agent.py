"""An agent rests while nothing changes, and still notices each change from outside.

Its safety polls come once an hour here, so only an event can wake it. A blind agent must poll.
"""

import math
import os
import shutil
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from fleet.agent_world import running_agent, said_by_agents, socket_directory
from fleet.content_store_driver import put, random_file
from machine_client import MachineClient
from peer_limits import be_patient
from peer_world import QUICK
from waiting import LIMIT_S, bytes_at, wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.fleet.agent import agent, copy_reports, labels_file, paths, signers, tending
from peer.fleet.agent_socket.connection import LocalAgent
from peer.fleet.store import watch
from peer.fleet.store.store import ContentStore
from peer.gateways.http import worker_routes
from peer.tasks import Cancel, Loop, Scope, path_watch
from tracker_raft.errors import Forbidden, LocalError
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.identity import signer_trust
from tracker_raft.support.system import inotify
from tracker_raft.support.system.bell import Bell

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")
HOUR_S = 3600.0


@pytest.fixture(autouse=True)
def _timing(monkeypatch):
    be_patient(monkeypatch.setattr)
    monkeypatch.setattr(path_watch, "SAFETY_S", HOUR_S)
    monkeypatch.setattr(copy_reports, "ROOM_S", HOUR_S)
    monkeypatch.setattr(worker_routes, "IDLE_S", HOUR_S)
    monkeypatch.setattr(agent, "WATCH_S", 0.01)
    for module in (labels_file, paths, signers, tending, watch):
        monkeypatch.setattr(module, "LOOK_S", 0.01)


@pytest.fixture(params=["sees", pytest.param("blind", marks=pytest.mark.full)])
def rest(request, monkeypatch):
    """A function that waits until the named loops of a scope rest, if they can."""
    if request.param == "blind":
        monkeypatch.setattr(inotify.Inotify, "open", lambda _: False)
        return lambda *_: None

    def until_at_rest(scope, *names):
        def rests():
            due_s = [one.due_s - scope.now_s() for one in loops_of(scope) if one.name in names]
            return len(due_s) == len(names) and all(LIMIT_S < one < math.inf for one in due_s)

        wait_until(rests, f"{names} rest")

    return until_at_rest


def loops_of(scope):
    yield from (one for one in [*scope._tasks] if isinstance(one, Loop))
    for child in [*scope._children]:
        yield from loops_of(child)


@pytest.fixture
def trackers():
    return MachineClient()


@pytest.fixture
def running(tmp_path, trackers):
    (labels := tmp_path / "labels").write_text("rack=1")
    with socket_directory() as directory:
        socket = directory / "agent.sock"
        with running_agent(tmp_path / "store", trackers, socket, labels_file=labels) as one:
            yield one


@pytest.fixture
def placed(tmp_path, trackers, running):
    """The link of a placed tree."""
    (tmp_path / "tree/in").mkdir(parents=True)
    (tmp_path / "tree/in/file").write_bytes(b"right")
    with Peer(client=trackers, limits=QUICK, agent=False) as giver:
        giver.share(tmp_path / "tree", "team/m")
        trackers.place("team/m")
        link = running.agent.paths.directory / "team/m@"
        wait_until(link.exists, "the name is placed")
        yield link


def remove_tree(top):
    """Move it away first, so that no repair meets a half-removed tree."""
    top.chmod(0o755)
    top.rename(top.with_name(f"{top.name}-gone"))


def replace_file(file):
    file.parent.chmod(0o755)
    (other := file.parents[4] / "other").write_bytes(b"wrong")
    other.replace(file)


def write_through_a_hard_link(file):
    os.link(file, other := file.parents[4] / "link")
    other.chmod(0o644)
    other.write_bytes(b"wrong")


def test_each_damage_to_a_placed_path_is_repaired(running, placed, rest):
    file = placed.resolve() / "in/file"
    for damage in (
        placed.unlink,
        lambda: remove_tree(placed.parent),
        lambda: replace_file(file),
        lambda: remove_tree(file.parent),
        lambda: remove_tree(running.agent.paths.directory),
        lambda: write_through_a_hard_link(file),
    ):
        rest(parts_of(running.peer).scope, "agent-paths", "store-watch")
        damage()
        wait_until(lambda: bytes_at(placed / "in/file") == b"right", "the path is repaired")


def test_too_many_paths_for_the_kernel_are_polled(monkeypatch, placed):
    monkeypatch.setattr(tending, "WATCHED_MAX", 0)
    for _ in range(3):
        placed.unlink()
        wait_until(placed.exists, "the link is back")


def test_what_another_process_does_to_the_store_is_served_and_reported(
    tmp_path, trackers, running, rest
):
    def state():
        copies = AgentClient(trackers).held_copies(running.peer.id).contents
        return bool(trackers.peers(content).peers), content in copies

    wait_until(lambda: running.agent.agent.core.heartbeat.is_heard, "the agent is registered")
    rest(parts_of(running.peer).scope, "store-watch")
    other = ContentStore(running.store.directory)
    other.sync(content := put(other, random_file(tmp_path / "a"), "a"))
    wait_until(lambda: state() == (True, True), "the copy counts")
    rest(parts_of(running.peer).scope, "store-watch")
    other.remove(content)
    wait_until(lambda: state() == (False, False), "the copy is gone")


def test_new_labels_are_reported(tmp_path, trackers, running, rest):
    for text in ("rack=2", "rack=3"):
        rest(parts_of(running.peer).scope, "agent-labels")
        (tmp_path / "labels").write_text(text)
        wait_until(lambda: any(text in o.labels for o in said_by_agents(trackers)), text)  # noqa: B023


def test_a_new_rule_for_signers_is_reported(tmp_path, rest):
    class Identity:
        directory = tmp_path

        @property
        def signer_trust(self):
            is_wide = (tmp_path / signer_trust.FILE_NAME).exists()
            return signer_trust.SignerTrust("cluster" if is_wide else "pinned")

    said = []
    with Scope() as scope:
        signers.SignersLabel({}, Identity(), tmp_path / "state", said.append).follow(scope)
        rest(scope, "agent-signers")
        (tmp_path / "new").mkdir()
        (tmp_path / "new" / signers.FILE_NAME).touch(0o600)
        (tmp_path / "new" / signers.FILE_NAME).write_text("key team/\n")
        (tmp_path / "new").rename(tmp_path / "state")
        wait_until(lambda: said[-1] == {"signers": "own"}, "the admitted key counts")
        rest(scope, "agent-signers")
        (tmp_path / signer_trust.FILE_NAME).touch()
        wait_until(lambda: said[-1] == {"signers": "cluster"}, "the new rule counts")


def test_a_worker_hears_when_its_placement_ends_and_begins(trackers, running, placed, monkeypatch):
    def obey(order):
        if order.record is not None:  # a switch keeps the link until its workers have answered
            LocalAgent(running.socket).report(order, "")
        return order

    monkeypatch.setattr("peer.fleet.agent.workers.GATHER_S", 0.0)
    cancel, cluster = Cancel(), parts_of(running.peer).host.cluster()
    with ThreadPoolExecutor(1) as pool, ExitStack() as ends:
        orders = ends.enter_context(
            LocalAgent(running.socket).orders("team/m", cluster, {}, cancel)
        )
        ends.callback(cancel.set)
        wanted = (
            (lambda one: one.record is not None, trackers.unplace),
            (lambda one: not one.is_placed, trackers.place),
            (lambda one: one.is_placed, str),
        )
        for is_awaited, then in wanted:
            assert pool.submit(next, filter(is_awaited, map(obey, orders))).result(LIMIT_S)
            then("team/m")


def refuse(running):
    def step(_now_s):
        running.agent.agent.core.heartbeat.fatal = Forbidden("the trackers refuse this agent")

    running.agent.agent.scope.every("refusal", step)


@pytest.mark.parametrize(
    ("loss", "words"),
    [
        (lambda one: one.socket.unlink(), "has lost .*agent.sock"),
        (lambda one: shutil.rmtree(one.store.directory / "removed"), "has lost .*removed"),
        (lambda one: remove_tree(one.store.directory), "has lost .*store"),
        (
            lambda one: parts_of(one.peer).scope.child().spawn("http", int, lasting=True),
            "thread 'http'",
        ),
        (refuse, "refuse this agent"),
        (lambda one: one.agent.close(), "is closed"),
    ],
)
def test_a_loss_ends_the_agent(running, rest, monkeypatch, loss, words):
    is_waiting, wait = threading.Event(), Bell.wait
    monkeypatch.setattr(Bell, "wait", lambda *args: is_waiting.set() or wait(*args))
    with ThreadPoolExecutor(1) as pool, ExitStack() as ends:
        ends.callback(running.agent.close)
        ended = pool.submit(running.agent.wait)
        assert is_waiting.wait(LIMIT_S)
        loss(running)
        with pytest.raises((LocalError, Forbidden), match=words):
            ended.result(LIMIT_S)


def test_a_signal_that_another_thread_gets_ends_the_wait_of_the_main_thread():
    def signal_itself():
        signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)

    before = signal.signal(signal.SIGUSR1, lambda *_: None)
    try:
        with Bell() as bell, ThreadPoolExecutor(1) as pool:
            pool.submit(signal_itself)
            assert bell.wait(LIMIT_S)
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert signal.set_wakeup_fd(-1) == -1
