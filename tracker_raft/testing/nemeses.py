"""Faults to try on a cluster, each a context manager that heals what it broke.

::

    with isolate(cluster, "leader"):
        application.order("tea")        # a majority is left, so this must work

``who`` is a node, or ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or ``"all"``;
minority and majority include the leader. Each fault gives the nodes that it concerns. When the
block ends, however it does, the fault ends too, and every node runs and follows the leader before
the next line is reached; :class:`~tracker_raft.errors.LocalError` says which one does not.

No fault hits a member that the test has started itself. If such a guest leads, a fault that
includes the leader first moves the leadership to one of the cluster's own trackers.

Those of processes, files and members take any :class:`~tracker_raft.Cluster`; those of network,
disk and clock take a :class:`~tracker_raft.testing.ChaosCluster`. On a
:class:`~tracker_raft.testing.ServiceCluster` each hits whole instances, and ``drift`` raises.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from itertools import combinations
from pathlib import Path

from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.raft.log import head
from tracker_raft.raft.log.directory import Directory
from tracker_raft.raft.log.segments import Segment
from tracker_raft.support import arguments
from tracker_raft.support.arguments import Duration, in_seconds
from tracker_raft.support.system import real_time as time
from tracker_raft.support.unused import must_enter
from tracker_raft.testing.cluster import ChaosCluster, agent_faults, require_chaos
from tracker_raft.testing.conditions import CUT, Conditions
from tracker_raft.testing.network import CLIENTS, between
from tracker_raft.testing.service.cluster import ServiceCluster

READY_S = 60.0
"""The time limit for a cluster to recover after a fault. It is generous because machines that run
tests are busy, and it is not a promise."""
REFUSES_S = READY_S
POLL_S = 0.02

Nodes = tuple[str, ...]


def choose(cluster: Cluster, who: str) -> Nodes:
    """Return the nodes that a target such as ``"leader"`` or ``"majority"`` means now. The errors
    are those of :meth:`Cluster.pick <tracker_raft.Cluster>`."""
    groups = ("follower", "minority", "majority", "all")
    if who not in groups:
        return (cluster.pick(who, own=True),)
    nodes = cluster.nodes
    cluster.leader(deadline_s=READY_S)
    if who == "follower":
        return (cluster.pick(who),)
    if who == "all":
        return nodes
    first = nodes.index(cluster.pick("leader", own=True))
    from_leader = nodes[first:] + nodes[:first]
    guests = [report for report in cluster.reports() if report.is_guest]
    size = (len(nodes) + len(guests)) // 2 + 1
    spare = len(nodes) + sum(guest.alive for guest in guests) - size
    return from_leader[: size if who == "majority" else max(1, spare)]


@contextmanager
def healing(
    cluster: Cluster, restarted: Nodes = (), mend: Callable[[], object] = lambda: None
) -> Iterator[None]:
    """Heal the cluster after the block: call ``mend``, restart the nodes in ``restarted``, and wait
    until all are ready."""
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


@arguments.checked
@must_enter
def kill(cluster: Cluster, who: str = "leader") -> Iterator[Nodes]:
    """Kill trackers at the same moment with SIGKILL, and restart them after the block.

    Args:
        cluster: Any :class:`~tracker_raft.Cluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with kill(cluster, "leader") as trackers:
        ...     record = client.lookup("models/a")
    """
    nodes = choose(cluster, who)
    with healing(cluster, nodes):
        with ThreadPoolExecutor(len(nodes)) as pool:
            list(pool.map(cluster.kill, nodes))
        yield nodes


@arguments.checked
@must_enter
def pause(cluster: Cluster, who: str = "leader") -> Iterator[Nodes]:
    """Stop trackers with SIGSTOP during the block. They keep their connections and do not answer.

    Args:
        cluster: Any :class:`~tracker_raft.Cluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with pause(cluster, "leader") as trackers:
        ...     record = client.lookup("models/a")
    """
    nodes = choose(cluster, who)

    def resume() -> None:
        for node in nodes:
            with suppress(LocalError):  # it was killed meanwhile
                cluster.resume(node)

    with healing(cluster, mend=resume):
        for node in nodes:
            cluster.pause(node)
        yield nodes


@arguments.checked
@must_enter
def restart(cluster: Cluster, who: str = "leader") -> Iterator[Nodes]:
    """Stop trackers with SIGTERM, and start them again after the block.

    Args:
        cluster: Any :class:`~tracker_raft.Cluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with restart(cluster, "follower") as trackers:
        ...     record = client.lookup("models/a")
    """
    nodes = choose(cluster, who)
    with healing(cluster, nodes):
        for node in nodes:
            cluster.terminate(node)
        yield nodes


@arguments.checked
@must_enter
def rolling_restart(cluster: Cluster) -> Iterator[Nodes]:
    """Restart the trackers one by one, the leader last, before the block begins.

    Args:
        cluster: Any :class:`~tracker_raft.Cluster`.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with rolling_restart(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    leader = cluster.leader(deadline_s=READY_S)
    nodes = tuple(sorted(cluster.nodes, key=lambda node: node == leader))
    with healing(cluster):
        for node in nodes:
            cluster.terminate(node)
            cluster.restart(node, deadline_s=READY_S)
            cluster.wait_ready(deadline_s=READY_S)
        yield nodes


# -- the network ----------------------------------------------------------------------------------


@arguments.checked
@must_enter
def isolate(
    cluster: ChaosCluster, who: str = "leader", *, clients: bool = False
) -> Iterator[Nodes]:
    """Cut trackers off from the other trackers, in both directions, during the block.

    The chosen trackers stay connected with each other.

    Args:
        cluster: A :class:`ChaosCluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.
        clients: Cut them off from clients too. This works only in network namespaces.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with isolate(cluster, "minority") as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "isolate")
    nodes = choose(cluster, who)
    others = [node for node in cluster.nodes if node not in nodes] + [CLIENTS] * clients
    cuts = dict.fromkeys(between(nodes, others), CUT)
    with healing(cluster), cluster.network.changed(cuts):
        yield nodes


@arguments.checked
@must_enter
def partition(cluster: ChaosCluster, groups: Sequence[Sequence[str]]) -> Iterator[Nodes]:
    """Split the trackers into groups that cannot reach each other, during the block.

    Args:
        cluster: A :class:`ChaosCluster`.
        groups: Lists of ids, or of words such as ``"leader"``. The trackers that none names form
            one more group.

    Returns:
        A context manager that gives the ids of the named trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with partition(cluster, [["n1", "n2"], ["n3"]]) as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "partition")
    parts = [[node for who in group for node in choose(cluster, who)] for group in groups]
    named = tuple(node for part in parts for node in part)
    parts.append([node for node in cluster.nodes if node not in named])
    cuts = {link: CUT for one, other in combinations(parts, 2) for link in between(one, other)}
    if len({*named}) < len(named) or not cuts:
        raise BadRequest(
            f"the groups are {[*filter(None, parts)]}, expected at least two, and each tracker in "
            f"one; nothing was changed"
        )
    with healing(cluster), cluster.network.changed(cuts):
        yield named


@arguments.checked
@must_enter
def bridge(cluster: ChaosCluster, who: str = "follower") -> Iterator[Nodes]:
    """Split the other trackers into two halves that only the chosen tracker reaches.

    Args:
        cluster: A :class:`ChaosCluster`.
        who: A tracker's id, ``"leader"`` or ``"follower"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with bridge(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "bridge")
    nodes = choose(cluster, who)
    others = [node for node in cluster.nodes if node not in nodes]
    half = len(others) // 2
    cuts = dict.fromkeys(between(others[:half], others[half:]), CUT)
    with healing(cluster), cluster.network.changed(cuts):
        yield nodes


@arguments.checked
@must_enter
def mute(cluster: ChaosCluster, who: str = "leader") -> Iterator[Nodes]:
    """Drop what trackers send to the other trackers during the block. They still receive.

    Args:
        cluster: A :class:`ChaosCluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with mute(cluster, "leader") as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "mute")
    nodes = choose(cluster, who)
    others = [node for node in cluster.nodes if node not in nodes]
    cuts = {(node, other): CUT for node in nodes for other in others}
    with healing(cluster), cluster.network.changed(cuts):
        yield nodes


@arguments.checked
@must_enter
def slow_network(
    cluster: ChaosCluster, delay_s: Duration = 0.03, loss: float = 0.0
) -> Iterator[Nodes]:
    """Delay all traffic between the trackers during the block.

    Args:
        cluster: A :class:`ChaosCluster`.
        delay_s: The added delay in each direction.
        loss: The share of packets, from 0 to 1, that must be sent again at least 0.2 seconds later.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with slow_network(cluster, delay_s="30ms") as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "slow_network")
    conditions = Conditions(delay_s=in_seconds(delay_s), loss=loss)
    everywhere = dict.fromkeys(between(cluster.nodes, cluster.nodes), conditions)
    with healing(cluster), cluster.network.changed(everywhere):
        yield cluster.nodes


# -- disks ----------------------------------------------------------------------------------------


@arguments.checked
@must_enter
def slow_disk(
    cluster: ChaosCluster, who: str = "leader", sync_s: Duration = 0.05
) -> Iterator[Nodes]:
    """Slow down every disk sync of trackers during the block.

    Args:
        cluster: A :class:`ChaosCluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.
        sync_s: The time that each sync takes longer.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with slow_disk(cluster, sync_s="50ms") as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "slow_disk")
    nodes = choose(cluster, who)
    with healing(cluster), cluster.disturbed(nodes, sync_s=sync_s):
        yield nodes


@arguments.checked
@must_enter
def hanging_disk(cluster: ChaosCluster, who: str = "leader") -> Iterator[Nodes]:
    """Make every disk sync of trackers wait until the block ends.

    The trackers keep running, and notice the fault at the next write.

    Args:
        cluster: A :class:`ChaosCluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with hanging_disk(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "hanging_disk")
    nodes = choose(cluster, who)
    with healing(cluster), cluster.disturbed(nodes, hangs=True):
        yield nodes


@arguments.checked
@must_enter
def full_disk(cluster: ChaosCluster, who: str = "leader") -> Iterator[Nodes]:
    """Keep trackers from creating files during the block.

    A tracker continues until its log needs a new file, a few hundred KiB later.

    Args:
        cluster: A :class:`ChaosCluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with full_disk(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "full_disk")
    nodes = choose(cluster, who)
    with healing(cluster), cluster.disturbed(nodes, full=True):
        yield nodes


@arguments.checked
@must_enter
def failing_disk(cluster: ChaosCluster, who: str = "leader") -> Iterator[Nodes]:
    """Fail every disk sync of trackers, so that they stop at their next write.

    The trackers start again after the block.

    Args:
        cluster: A :class:`ChaosCluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with failing_disk(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "failing_disk")
    nodes = choose(cluster, who)
    with cluster._may_end(nodes), healing(cluster, nodes), cluster.disturbed(nodes, fails=True):
        yield nodes


@arguments.checked
@must_enter
def flip_bit(cluster: Cluster, who: str = "follower") -> Iterator[Nodes]:
    """Kill trackers, flip a bit in the log of each, and check that they refuse to start.

    After the block, the bit is restored and the trackers start again.

    Args:
        cluster: Any :class:`~tracker_raft.Cluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.
        AssertionError: A tracker started with the damaged log.

    Example:
        >>> with flip_bit(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    with _refused(cluster, who, _flipped_bit) as nodes:
        yield nodes


@arguments.checked
@must_enter
def lose_file(cluster: Cluster, who: str = "follower") -> Iterator[Nodes]:
    """Kill trackers, take away their newest log file, and check that they refuse to start.

    After the block, the file is restored and the trackers start again.

    Args:
        cluster: Any :class:`~tracker_raft.Cluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.
        AssertionError: A tracker started without the file.

    Example:
        >>> with lose_file(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    with _refused(cluster, who, _lost_file) as nodes:
        yield nodes


@contextmanager
def _refused(
    cluster: Cluster, who: str, damaged: Callable[[Path], AbstractContextManager[str]]
) -> Iterator[Nodes]:
    """Kill trackers, damage their data, and check that they refuse to start. Repair them after the
    block. ``damaged`` damages a node's directory during a block, and says what it did."""
    nodes = choose(cluster, who)
    damages = ExitStack()

    def mend() -> None:
        for node in nodes:
            cluster._processes.kill(node)
        damages.close()

    with cluster._may_end(nodes), healing(cluster, nodes, mend):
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
    """Flip one bit a quarter of the way into the written part of ``log``. Damage at the end would
    count as a torn write, which is cut off and not refused."""
    with log.open("r+b") as file:
        used = len(file.read().rstrip(b"\0"))
        file.seek(used // 4)
        (byte,) = file.read(1)
        file.seek(used // 4)
        file.write(bytes([byte ^ 1]))


@contextmanager
def _lost_file(directory: Path) -> Iterator[str]:
    """Move away, during the block, the log segment that the journal names as the newest. A newer
    segment holds nothing that was acknowledged, so its loss would go unnoticed."""
    newest = head.read(Directory(directory))
    assert newest is not None, f"{directory} has no {head.NAME}"
    log = directory / Segment(newest.segment).name
    lost = log.rename(directory.with_name(f"{directory.name}.lost"))
    yield f"without {log}"
    lost.rename(log)


@arguments.checked
@must_enter
def lose_disk(cluster: Cluster, who: str = "follower") -> Iterator[Nodes]:
    """Kill trackers, and start them with empty directories.

    The other trackers refuse them, because they may have voted before. They get their data back
    after the block.

    An instance of a :class:`ServiceCluster` loses its whole directory for good, and its tracker is
    replaced after the block. That needs a majority of other instances. A second loss first waits
    for the service's check ``healed``.

    Args:
        cluster: Any :class:`~tracker_raft.Cluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with lose_disk(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    if isinstance(cluster, ServiceCluster):
        cluster._wait_after_loss()
        nodes = choose(cluster, who)
        with healing(cluster), cluster._without_disks(nodes, READY_S):
            yield nodes
        return
    nodes = choose(cluster, who)
    aside = {node: cluster.data_dir / f"{node}.lost" for node in nodes}

    def find_again() -> None:
        for node, lost in aside.items():
            cluster.kill(node)
            if lost.exists():
                shutil.rmtree(cluster.data_dir / node, ignore_errors=True)
                lost.rename(cluster.data_dir / node)

    with healing(cluster, nodes, find_again):
        for node, lost in aside.items():
            cluster.kill(node)
            (cluster.data_dir / node).rename(lost)
            cluster.restart(node, wait=False)
        yield nodes


# -- clocks ---------------------------------------------------------------------------------------


@arguments.checked
@must_enter
def drift(cluster: ChaosCluster, who: str = "leader", rate: float = 2.0) -> Iterator[Nodes]:
    """Change the speed of the clocks of trackers during the block.

    Args:
        cluster: A :class:`ChaosCluster`.
        who: A tracker's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.
        rate: The speed, as a multiple of the normal speed.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with drift(cluster, rate=2.0) as trackers:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "drift")
    nodes = choose(cluster, who)
    with healing(cluster), cluster.disturbed(nodes, clock_rate=rate):
        yield nodes


# -- members --------------------------------------------------------------------------------------


@arguments.checked
@must_enter
def add_member(cluster: Cluster) -> Iterator[Nodes]:
    """Add a voting tracker before the block, and remove it after the block.

    Args:
        cluster: Any :class:`~tracker_raft.Cluster`.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with add_member(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    node = cluster.add_node(deadline_s=READY_S)
    with healing(cluster, mend=partial(cluster.remove_node, node, deadline_s=READY_S)):
        yield (node,)


@arguments.checked
@must_enter
def replace_member(cluster: Cluster, who: str = "leader") -> Iterator[Nodes]:
    """Replace one tracker with a new one, which stays after the block.

    Args:
        cluster: Any :class:`~tracker_raft.Cluster`.
        who: A tracker's id, ``"leader"`` or ``"follower"``.

    Returns:
        A context manager that gives the ids of the affected trackers.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The cluster did not recover after the block.

    Example:
        >>> with replace_member(cluster) as trackers:
        ...     record = client.lookup("models/a")
    """
    (node,) = choose(cluster, who)
    with healing(cluster):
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
    "hanging-disk": hanging_disk,
    "full-disk": full_disk,
    "failing-disk": failing_disk,
    "flip-bit": flip_bit,
    "lose-file": lose_file,
    "lose-disk": lose_disk,
    "drift": drift,
    "add-member": add_member,
    "replace-member": replace_member,
}
"""The faults of trackers by name, from which a schedule chooses. Those in
:data:`~tracker_raft.testing.schedule.STOPPING` stop all writes."""
ON_ANY_CLUSTER = frozenset(
    {"kill-leader", "kill-follower", "kill-majority", "kill-all", "pause-leader", "pause-majority"}
    | {"restart-leader", "rolling-restart", "flip-bit", "lose-file", "lose-disk"}
    | {"add-member", "replace-member"}
)
"""The faults that work on a plain cluster. The others need a :class:`ChaosCluster`."""
OF_A_FOLLOWER = frozenset({"kill-follower", "bridge", "flip-bit", "lose-file", "lose-disk"})
"""The faults that need a follower, so that a cluster of one tracker cannot have them."""


def by_name() -> dict[str, Nemesis]:
    """Return all faults of trackers and of agents, by name."""
    return {**NEMESES, **agent_faults()}


def checked(names: tuple[str, ...], known: Collection[str] = ()) -> tuple[str, ...]:
    """Return ``names`` unchanged, or raise :class:`ValueError` if one of them names no fault.
    ``known`` defaults to those of :func:`by_name`."""
    known = known or by_name()
    for name in names:
        if name not in known:
            raise ValueError(f"no fault is named {name!r}; expected one of {', '.join(known)}")
    return names


def name_of(fault: Callable[..., object], known: Mapping[str, object]) -> str:
    """Return the name under which a schedule lists a context manager such as :func:`kill`.
    ``known`` has the faults that have a name."""
    if isinstance(fault, partial):
        given = [*map(repr, fault.args), *(f"{key}={one!r}" for key, one in fault.keywords.items())]
        return f"{name_of(fault.func, known)}({', '.join(given)})"
    names = (name for name, one in known.items() if one is fault)
    return next(names, getattr(fault, "__name__", repr(fault)))


def possible(cluster: Cluster) -> tuple[str, ...]:
    """Return the names of all faults that ``cluster`` supports."""
    if isinstance(cluster, ChaosCluster):
        known = by_name() if cluster.agents.names else NEMESES
        names = [name for name in known if name != "delay" or cluster.network.delays]
    else:
        names = [name for name in NEMESES if name in ON_ANY_CLUSTER]
    return tuple(name for name in names if len(cluster.nodes) > 1 or name not in OF_A_FOLLOWER)
