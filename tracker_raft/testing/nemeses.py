"""Faults to try on a cluster, each a context manager that heals what it broke.

::

    with isolate(cluster, "leader"):
        application.order("tea")        # a majority is left, so this must work

``who`` is a node, or ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or ``"all"``;
minority and majority include the leader. Each fault gives the nodes that it concerns. When the
block ends, however it does, the fault ends too, and every node runs and follows the leader before
the next line is reached; :class:`~tracker_raft.errors.LocalError` says which one does not.

Those of processes and members take any :class:`~tracker_raft.Cluster`; those of network, disk and
clock take a :class:`~tracker_raft.testing.ChaosCluster`.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

from tracker_raft.cluster import Cluster
from tracker_raft.errors import LocalError
from tracker_raft.raft.log import head
from tracker_raft.raft.log.directory import Directory
from tracker_raft.raft.log.segments import Segment
from tracker_raft.testing.agent_nemeses import AGENT_NEMESES
from tracker_raft.testing.cluster import ChaosCluster
from tracker_raft.testing.conditions import CUT, Conditions
from tracker_raft.testing.network import CLIENTS, between

READY_S = 60.0
"""For a cluster to be whole again. Not a promise: machines that run tests are busy."""
REFUSES_S = READY_S
POLL_S = 0.02

Nodes = tuple[str, ...]


def choose(cluster: Cluster, who: str) -> Nodes:
    """The nodes that ``who`` means now. Raises as :meth:`Cluster.pick <tracker_raft.Cluster>`."""
    groups = ("follower", "minority", "majority", "all")
    if who not in groups:
        return (cluster.pick(who),)
    nodes = cluster.nodes
    first = nodes.index(cluster.leader(deadline_s=READY_S))
    from_leader = nodes[first:] + nodes[:first]
    size = len(nodes) // 2 + 1
    follower, minority = from_leader[1:2], from_leader[: max(1, len(nodes) - size)]
    return dict(zip(groups, (follower, minority, from_leader[:size], nodes), strict=True))[who]


@contextmanager
def _healing(
    cluster: Cluster, restarted: Nodes = (), mend: Callable[[], None] = lambda: None
) -> Iterator[None]:
    """Afterwards ``mend``, start the nodes ``restarted`` again, and wait for a whole cluster."""
    try:
        yield
    finally:
        mend()
        for node in restarted:
            cluster.restart(node, wait=False, deadline_s=READY_S)
        cluster.wait_ready(deadline_s=READY_S)
        gone = [node for node in restarted if cluster.pid(node) is None]
        if gone:
            raise LocalError(f"{', '.join(gone)} ended after the fault; the log says why")


# -- processes ------------------------------------------------------------------------------------


@contextmanager
def kill(cluster: Cluster, who: str = "leader") -> Iterator[Nodes]:
    """SIGKILL, all at the same moment; at the end they are started again with their data."""
    nodes = choose(cluster, who)
    with _healing(cluster, nodes):
        with ThreadPoolExecutor(len(nodes)) as pool:
            list(pool.map(cluster.kill, nodes))
        yield nodes


@contextmanager
def pause(cluster: Cluster, who: str = "leader") -> Iterator[Nodes]:
    """SIGSTOP: they keep their connections and do not answer, like a machine that hangs."""
    nodes = choose(cluster, who)

    def resume() -> None:
        for node in nodes:
            with suppress(LocalError):  # it was killed meanwhile
                cluster.resume(node)

    with _healing(cluster, mend=resume):
        for node in nodes:
            cluster.pause(node)
        yield nodes


@contextmanager
def restart(cluster: Cluster, who: str = "leader") -> Iterator[Nodes]:
    """SIGTERM, as an administrator does it; at the end they are started again."""
    nodes = choose(cluster, who)
    with _healing(cluster, nodes):
        for node in nodes:
            cluster.terminate(node)
        yield nodes


@contextmanager
def rolling_restart(cluster: Cluster) -> Iterator[Nodes]:
    """A rolling restart: one node after the other, the leader last. All run again before the block
    begins."""
    leader = cluster.leader(deadline_s=READY_S)
    nodes = (*(node for node in cluster.nodes if node != leader), leader)
    with _healing(cluster):
        for node in nodes:
            cluster.terminate(node)
            cluster.restart(node, deadline_s=READY_S)
            cluster.wait_ready(deadline_s=READY_S)
        yield nodes


# -- the network ----------------------------------------------------------------------------------


@contextmanager
def isolate(
    cluster: ChaosCluster, who: str = "leader", *, clients: bool = False
) -> Iterator[Nodes]:
    """Cut them off from all other nodes, both ways. Several stay connected with each other.

    ``clients``: from clients as well, like a machine that has lost its power. Only for a cluster in
    network namespaces; otherwise clients reach everyone."""
    nodes = choose(cluster, who)
    others = [node for node in cluster.nodes if node not in nodes] + [CLIENTS] * clients
    cuts = dict.fromkeys(between(nodes, others), CUT)
    with _healing(cluster), cluster.network.changed(cuts):
        yield nodes


@contextmanager
def bridge(cluster: ChaosCluster, who: str = "follower") -> Iterator[Nodes]:
    """Cut the others into two halves that only this one node reaches."""
    nodes = choose(cluster, who)
    others = [node for node in cluster.nodes if node not in nodes]
    half = len(others) // 2
    cuts = dict.fromkeys(between(others[:half], others[half:]), CUT)
    with _healing(cluster), cluster.network.changed(cuts):
        yield nodes


@contextmanager
def mute(cluster: ChaosCluster, who: str = "leader") -> Iterator[Nodes]:
    """A one-way cut: they hear the other nodes, and nothing that they send arrives."""
    nodes = choose(cluster, who)
    others = [node for node in cluster.nodes if node not in nodes]
    cuts = {(node, other): CUT for node in nodes for other in others}
    with _healing(cluster), cluster.network.changed(cuts):
        yield nodes


@contextmanager
def slow_network(
    cluster: ChaosCluster, delay_s: float = 0.03, loss: float = 0.0
) -> Iterator[Nodes]:
    """Everything between nodes takes ``delay_s`` longer, one way. ``loss``: the share of packets
    that must be sent again, 0.2 s later at least."""
    conditions = Conditions(delay_s=delay_s, loss=loss)
    everywhere = dict.fromkeys(between(cluster.nodes, cluster.nodes), conditions)
    with _healing(cluster), cluster.network.changed(everywhere):
        yield cluster.nodes


# -- disks ----------------------------------------------------------------------------------------


@contextmanager
def slow_disk(cluster: ChaosCluster, who: str = "leader", sync_s: float = 0.05) -> Iterator[Nodes]:
    """Every sync takes ``sync_s`` longer."""
    nodes = choose(cluster, who)
    with _healing(cluster), cluster.disturbed(nodes, sync_s=sync_s):
        yield nodes


@contextmanager
def full_disk(cluster: ChaosCluster, who: str = "leader") -> Iterator[Nodes]:
    """No file can be made. A node goes on until its log needs the next one, some hundred KiB
    later."""
    nodes = choose(cluster, who)
    with _healing(cluster), cluster.disturbed(nodes, full=True):
        yield nodes


@contextmanager
def failing_disk(cluster: ChaosCluster, who: str = "leader") -> Iterator[Nodes]:
    """Every sync fails, so the nodes stop with their next write; at the end they are started
    again."""
    nodes = choose(cluster, who)
    with _healing(cluster, nodes), cluster.disturbed(nodes, fails=True):
        yield nodes


def flip_bit(cluster: ChaosCluster, who: str = "follower") -> AbstractContextManager[Nodes]:
    """Kill them, flip a bit in the log of each and start them. They refuse to start, and stay away
    until the bit is flipped back.

    Raises :class:`AssertionError` if one starts with the damaged log.
    """
    return _refused(cluster, who, _flipped_bit)


def lose_file(cluster: ChaosCluster, who: str = "follower") -> AbstractContextManager[Nodes]:
    """Kill them, take away the newest file of the log of each and start them. They refuse to start,
    and stay away until the file is back.

    Raises :class:`AssertionError` if one starts without it.
    """
    return _refused(cluster, who, _lost_file)


@contextmanager
def _refused(
    cluster: ChaosCluster, who: str, damaged: Callable[[Path], AbstractContextManager[str]]
) -> Iterator[Nodes]:
    """``damaged``: damages a node's directory during a block, and says what it did."""
    nodes = choose(cluster, who)
    damages = ExitStack()

    def mend() -> None:
        for node in nodes:
            cluster.kill(node)
        damages.close()

    with _healing(cluster, nodes, mend):
        for node in nodes:
            cluster.kill(node)
            damage = damages.enter_context(damaged(cluster.data_dir / node))
            with suppress(LocalError):  # it ends before it is recognised
                cluster.restart(node, wait=False)
            until = time.monotonic() + REFUSES_S
            while cluster.pid(node) is not None:
                if time.monotonic() >= until:
                    raise AssertionError(f"{node} runs {damage}")
                time.sleep(POLL_S)
        yield nodes


@contextmanager
def _flipped_bit(directory: Path) -> Iterator[str]:
    log = min(directory.glob("log-*"))
    _flip(log)
    yield f"with a flipped bit in {log}"
    _flip(log)


def _flip(log: Path) -> None:
    """One bit, in the first quarter of what was written: a torn end is cut off, not refused."""
    with log.open("r+b") as file:
        used = len(file.read().rstrip(b"\0"))
        file.seek(used // 4)
        (byte,) = file.read(1)
        file.seek(used // 4)
        file.write(bytes([byte ^ 1]))


@contextmanager
def _lost_file(directory: Path) -> Iterator[str]:
    """Without the file that the head names. A newer one holds nothing that was promised, and nobody
    misses it."""
    newest = head.read(Directory(directory))
    assert newest is not None, f"{directory} has no {head.NAME}"
    log = directory / Segment(newest.segment).name
    lost = log.rename(directory.with_name(f"{directory.name}.lost"))
    yield f"without {log}"
    lost.rename(log)


@contextmanager
def lose_disk(cluster: ChaosCluster, who: str = "follower") -> Iterator[Nodes]:
    """Kill them and start them with empty directories. The others refuse them, as they may have
    voted; at the end they get their data back."""
    nodes = choose(cluster, who)
    aside = {node: cluster.data_dir / f"{node}.lost" for node in nodes}

    def find_again() -> None:
        for node, lost in aside.items():
            cluster.kill(node)
            if lost.exists():
                shutil.rmtree(cluster.data_dir / node, ignore_errors=True)
                lost.rename(cluster.data_dir / node)

    with _healing(cluster, nodes, find_again):
        for node, lost in aside.items():
            cluster.kill(node)
            (cluster.data_dir / node).rename(lost)
            cluster.restart(node, wait=False)
        yield nodes


# -- clocks ---------------------------------------------------------------------------------------


@contextmanager
def drift(cluster: ChaosCluster, who: str = "leader", rate: float = 2.0) -> Iterator[Nodes]:
    """Their clocks run at ``rate`` times the speed of the others."""
    nodes = choose(cluster, who)
    with _healing(cluster), cluster.disturbed(nodes, clock_rate=rate):
        yield nodes


# -- members --------------------------------------------------------------------------------------


@contextmanager
def add_member(cluster: Cluster) -> Iterator[Nodes]:
    """One node more, which votes when the block begins; removed at the end."""
    node = cluster.add_node(deadline_s=READY_S)
    with _healing(cluster, mend=partial(cluster.remove_node, node, deadline_s=READY_S)):
        yield (node,)


@contextmanager
def replace_member(cluster: Cluster, who: str = "leader") -> Iterator[Nodes]:
    """Another node in the place of one; it stays."""
    (node,) = choose(cluster, who)
    with _healing(cluster):
        yield (cluster.replace_node(node, deadline_s=READY_S),)


# -- by name, for schedules -----------------------------------------------------------------------


Nemesis = Callable[[ChaosCluster], AbstractContextManager[Nodes]]

NEMESES: dict[str, Nemesis] = {
    "kill-leader": kill,
    "kill-follower": partial(kill, who="follower"),
    "kill-majority": partial(kill, who="majority"),
    "kill-all": partial(kill, who="all"),
    "pause-leader": pause,
    "pause-majority": partial(pause, who="majority"),
    "restart-leader": restart,
    "rolling-restart": rolling_restart,
    "isolate-leader": isolate,
    "isolate-majority": partial(isolate, who="majority"),
    "bridge": bridge,
    "mute-leader": mute,
    "delay": slow_network,
    "loss": partial(slow_network, delay_s=0.0, loss=0.05),
    "slow-disk": slow_disk,
    "full-disk": full_disk,
    "failing-disk": failing_disk,
    "flip-bit": flip_bit,
    "lose-file": lose_file,
    "lose-disk": lose_disk,
    "drift": drift,
    "add-member": add_member,
    "replace-member": replace_member,
}
"""What a schedule chooses from. Those in :data:`~tracker_raft.testing.schedule.STOPPING` stop
all writes."""


def by_name() -> dict[str, Nemesis]:
    """The faults of trackers, and those of agents."""
    return {**NEMESES, **AGENT_NEMESES}


def checked(names: tuple[str, ...]) -> tuple[str, ...]:
    """The same names. Raises :class:`ValueError` for one that is not in :func:`by_name`."""
    for name in names:
        if name not in by_name():
            raise ValueError(f"no fault is named {name!r}; expected one of {', '.join(by_name())}")
    return names


def possible(cluster: ChaosCluster) -> tuple[str, ...]:
    """All that can happen to ``cluster``."""
    names = by_name() if cluster.agents.names else NEMESES
    return tuple(name for name in names if name != "delay" or cluster.network.delays)
