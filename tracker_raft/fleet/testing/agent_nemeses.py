"""Faults of agents, each a context manager that waits at its end until all copies are back.

``who`` is an agent such as ``"a2"``, or ``"holder"``: the one that stores most. The cluster needs
agents: ``ChaosCluster.up(agents=3)``. At the end of the block all agents run, and each has on its
disk what is placed there; else :class:`~tracker_raft.errors.LocalError` says what is missing.
"""

from __future__ import annotations

import os
import secrets
import shutil
import stat
import tempfile
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.fleet.testing.agents import POLL_S, PUBLISHER, START_S, STORE_BYTES, Agents
from tracker_raft.support import arguments
from tracker_raft.support.system import real_time as time
from tracker_raft.support.unused import must_enter
from tracker_raft.testing.cluster import ChaosCluster, require_chaos

FILLER_SHARES = 2, 4, 8, 16, 32, 64
"""The divisors of the store's limit that give the sizes of the filler files: a half, a quarter and
so on."""

PAUSE_S, RUNS_S = 1.0, 0.01

Names = tuple[str, ...]


def _chosen(agents: Agents, who: str) -> str:
    if not agents.names:
        raise BadRequest("the cluster has no agents; start it with agents=3")
    if who == "holder":
        return max(agents.names, key=lambda name: len(_files(agents, name)))
    if who not in agents.names:
        raise BadRequest(f"no agent {who!r}; expected holder or one of {', '.join(agents.names)}")
    return who


def _files(agents: Agents, name: str) -> list[Path]:
    return [*agents.store(name).glob("files/*/*")]


@arguments.checked
@must_enter
def kill_agent(cluster: ChaosCluster, who: str = "holder") -> Iterator[Names]:
    """Kill an agent with SIGKILL, and restart it with its store after the block.

    Args:
        cluster: A :class:`ChaosCluster` with agents.
        who: An agent such as ``"a2"``, or ``"holder"`` for the agent that stores most.

    Returns:
        A context manager that gives the ids of the affected agents.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: Copies are still missing after the block.

    Example:
        >>> with kill_agent(cluster) as agents:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "kill_agent")
    name = _chosen(cluster.agents, who)
    cluster.agents.kill(name)
    try:
        yield (name,)
    finally:
        cluster.agents.wait_whole()


@arguments.checked
@must_enter
def freeze_agent(cluster: ChaosCluster, who: str = "holder") -> Iterator[Names]:
    """Stop an agent with SIGSTOP, and let it go on after the block. Its connections stay open.

    Args:
        cluster: A :class:`ChaosCluster` with agents.
        who: An agent such as ``"a2"``, or ``"holder"`` for the agent that stores most.

    Returns:
        A context manager that gives the ids of the affected agents.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: Copies are still missing after the block.

    Example:
        >>> with freeze_agent(cluster) as agents:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "freeze_agent")
    with _repeating(cluster.agents, who, lambda agents, name, over: agents.freeze(name)) as name:
        yield (name,)


@arguments.checked
@must_enter
def slow_agent(cluster: ChaosCluster, who: str = "holder") -> Iterator[Names]:
    """Let an agent run for only a hundredth of the time, as on an overloaded host.

    Args:
        cluster: A :class:`ChaosCluster` with agents.
        who: An agent such as ``"a2"``, or ``"holder"`` for the agent that stores most.

    Returns:
        A context manager that gives the ids of the affected agents.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: Copies are still missing after the block.

    Example:
        >>> with slow_agent(cluster) as agents:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "slow_agent")
    with _repeating(cluster.agents, who, _stutter) as name:
        yield (name,)


@arguments.checked
@must_enter
def crash_loop_agent(cluster: ChaosCluster, who: str = "holder") -> Iterator[Names]:
    """Kill an agent as soon as it has started, again and again, so that it keeps its lease.

    Args:
        cluster: A :class:`ChaosCluster` with agents.
        who: An agent such as ``"a2"``, or ``"holder"`` for the agent that stores most.

    Returns:
        A context manager that gives the ids of the affected agents.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: Copies are still missing after the block.

    Example:
        >>> with crash_loop_agent(cluster) as agents:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "crash_loop_agent")
    with _repeating(cluster.agents, who, _crash) as name:
        yield (name,)


def _stutter(agents: Agents, name: str, over: threading.Event) -> None:
    agents.thaw(name)
    over.wait(RUNS_S)
    agents.freeze(name)


def _crash(agents: Agents, name: str, over: threading.Event) -> None:
    if agents.is_running(name):
        agents.kill(name)
    elif not over.is_set():
        agents.start(name)
        agents.kill(name)


@contextmanager
def _repeating(
    agents: Agents, who: str, harm: Callable[[Agents, str, threading.Event], None]
) -> Iterator[str]:
    """Harm an agent before the block, and again after each pause during it."""
    name, over = _chosen(agents, who), threading.Event()

    def repeat() -> None:
        while not over.wait(PAUSE_S):
            harm(agents, name, over)

    harm(agents, name, over)
    try:
        with ThreadPoolExecutor(1, "sick-agent") as pool:
            repeated = pool.submit(repeat)
            try:
                yield name
            finally:
                over.set()
        repeated.result()
    finally:
        agents.thaw(name)
        agents.wait_whole()


@arguments.checked
@must_enter
def rot_store(cluster: ChaosCluster, who: str = "holder") -> Iterator[Names]:
    """Flip a bit in each file that an agent stores, and keep the times of the files.

    After the block, ``store verify`` runs there instead of the agent's monthly check.

    Args:
        cluster: A :class:`ChaosCluster` with agents.
        who: An agent such as ``"a2"``, or ``"holder"`` for the agent that stores most.

    Returns:
        A context manager that gives the ids of the affected agents.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: Copies are still missing after the block.

    Example:
        >>> with rot_store(cluster) as agents:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "rot_store")
    agents = cluster.agents
    name = _chosen(agents, who)
    for file in _files(agents, name):
        with suppress(FileNotFoundError):  # it was evicted meanwhile
            _rot(file)
    try:
        yield (name,)
    finally:
        with agents.run(name, "store", "verify", "--store", agents.store(name)) as verify:
            try:
                verify.wait(START_S)
            except LocalError:
                if verify.exit_status != 1:  # that is its status when it finds damage
                    raise
        agents.wait_whole()


def _rot(file: Path) -> None:
    before = file.stat()
    if not before.st_size:
        return
    file.chmod(0o600)
    with file.open("r+b", buffering=0) as opened:
        (byte,) = os.pread(opened.fileno(), 1, before.st_size // 2)
        os.pwrite(opened.fileno(), bytes([byte ^ 1]), before.st_size // 2)
    file.chmod(stat.S_IMODE(before.st_mode))
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


@arguments.checked
@must_enter
def wipe_store(cluster: ChaosCluster, who: str = "holder") -> Iterator[Names]:
    """Delete the store of a running agent. If the agent exits, restart it after the block.

    Args:
        cluster: A :class:`ChaosCluster` with agents.
        who: An agent such as ``"a2"``, or ``"holder"`` for the agent that stores most.

    Returns:
        A context manager that gives the ids of the affected agents.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: Copies are still missing after the block.

    Example:
        >>> with wipe_store(cluster) as agents:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "wipe_store")
    name = _chosen(cluster.agents, who)
    store = cluster.agents.store(name)
    shutil.rmtree(store.rename(store.with_name(f"wiped-{secrets.token_hex(4)}")), True)
    try:
        yield (name,)
    finally:
        cluster.agents.wait_whole()


@arguments.checked
@must_enter
def fill_store(cluster: ChaosCluster, who: str = "holder") -> Iterator[Names]:
    """Place filler files on an agent until its store is full and evicts all that it may.

    The filler files are removed after the block.

    Args:
        cluster: A :class:`ChaosCluster` with agents.
        who: An agent such as ``"a2"``, or ``"holder"`` for the agent that stores most.

    Returns:
        A context manager that gives the ids of the affected agents.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: Copies are still missing after the block.

    Example:
        >>> with fill_store(cluster) as agents:
        ...     record = client.lookup("models/a")
    """
    require_chaos(cluster, "fill_store")
    agents = cluster.agents
    name, prefix = _chosen(agents, who), f"filler-{secrets.token_hex(4)}/"
    with ExitStack() as ends:
        ends.callback(agents.wait_whole)
        client = ends.enter_context(TrackerClient(cluster.endpoints, identity=cluster.identity))
        directory = Path(ends.enter_context(tempfile.TemporaryDirectory()))
        for share in FILLER_SHARES:
            (directory / str(share)).write_bytes(secrets.token_bytes(STORE_BYTES // share))
        words = "share", directory, "--each", "--prefix", prefix, "--json"
        seeder = ends.enter_context(agents.run(PUBLISHER, *words))
        seeder.answer(START_S)  # all are published by one operation
        for filler in (f"{prefix}{share}" for share in FILLER_SHARES):
            ends.callback(client.remove, filler)
            client.place(filler, f"host={name}")
            ends.callback(client.unplace, filler)
            _wait_stored_or_refused(client, filler)
        yield (name,)


def _wait_stored_or_refused(client: TrackerClient, filler: str) -> None:
    until = time.monotonic() + START_S
    while not (found := client.rollout(filler)).is_complete and not found.obstacle:
        if time.monotonic() >= until:
            raise LocalError(f"{filler} was neither stored nor refused within {START_S:g} s")
        time.sleep(POLL_S)


AGENT_NEMESES: dict[str, Callable[[ChaosCluster], AbstractContextManager[Names]]] = {
    "kill-agent": kill_agent,
    "rot-store": rot_store,
    "wipe-store": wipe_store,
    "fill-store": fill_store,
    "freeze-agent": freeze_agent,
    "slow-agent": slow_agent,
    "crash-loop-agent": crash_loop_agent,
}
"""The faults of agents, by name. A schedule also chooses from them if the cluster has agents."""
