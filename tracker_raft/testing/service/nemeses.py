"""The faults that only a service can have, because only its peers are behind the test's network."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack

from tracker_raft.errors import BadRequest
from tracker_raft.support import arguments
from tracker_raft.support.arguments import Duration, in_seconds
from tracker_raft.support.system import real_time as time
from tracker_raft.support.unused import must_enter
from tracker_raft.testing.conditions import CUT
from tracker_raft.testing.nemeses import NEMESES, READY_S, Nodes, choose, healing
from tracker_raft.testing.network import between
from tracker_raft.testing.service.cluster import NEEDS_CHECK, NO_CLOCK, ServiceCluster
from tracker_raft.testing.service.proxy import PIECES


def require_service(cluster: object, fault: str) -> None:
    """Raise :class:`BadRequest` unless ``cluster`` is a :class:`ServiceCluster`."""
    if not isinstance(cluster, ServiceCluster):
        raise BadRequest(
            f"{fault} acts on the peers of a service, and found a {type(cluster).__name__}; use "
            f"the fixture tracker_service"
        )


def _without_pieces(service: ServiceCluster, nodes: Sequence[str]) -> AbstractContextManager[None]:
    links = between((one + PIECES for one in nodes), (one + PIECES for one in service.nodes))
    return service.network.changed(dict.fromkeys(links, CUT))


@arguments.checked
@must_enter
def cut_pieces(service: ServiceCluster, who: str = "follower") -> Iterator[Nodes]:
    """Cut the peers of instances off from those of all others, during the block.

    Raft and the calls of clients go on, so the trackers still list sources that nobody reaches.

    Args:
        service: A :class:`ServiceCluster`.
        who: An instance's id, ``"leader"``, ``"follower"``, ``"minority"``, ``"majority"`` or
            ``"all"``.

    Returns:
        A context manager that gives the ids of the affected instances.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The service did not recover after the block.

    Example:
        >>> with cut_pieces(service, "all"):
        ...     status = upload(service.address("n1"), b"report")
    """
    require_service(service, "cut_pieces")
    nodes = choose(service, who)
    with healing(service), _without_pieces(service, nodes):
        yield nodes


@arguments.checked
@must_enter
def cut_and_lose_disk(
    service: ServiceCluster, who: str = "follower", cut_s: Duration = 2.0
) -> Iterator[Nodes]:
    """Do as :func:`cut_pieces` for a moment, and then as :func:`lose_disk`.

    What an instance takes in that moment has no second copy. So this finds a service that
    acknowledges too early, which a sudden loss shows only by luck.

    Args:
        service: A :class:`ServiceCluster`.
        who: An instance's id, ``"leader"``, ``"follower"`` or ``"minority"``.
        cut_s: The time between the cut and the loss.

    Returns:
        A context manager that gives the ids of the affected instances.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The service did not recover after the block.

    Example:
        >>> with cut_and_lose_disk(service, "leader") as instances:
        ...     report = download(service.address("leader"))
    """
    require_service(service, "cut_and_lose_disk")
    service._wait_after_loss()
    nodes = choose(service, who)
    service._require_can_lose(nodes)
    with healing(service), ExitStack() as lost:
        with _without_pieces(service, nodes):
            time.sleep(in_seconds(cut_s))
            lost.enter_context(service._without_disks(nodes, READY_S))
        yield nodes


SERVICE_NEMESES: dict[str, Callable[[ServiceCluster], AbstractContextManager[Nodes]]] = {
    "cut-pieces": cut_pieces,
    "cut-and-lose-disk": cut_and_lose_disk,
}
"""The faults that only a service has, by name."""
LOST_DISKS = frozenset({"lose-disk", "cut-and-lose-disk"})
LOSSES = LOST_DISKS | {"add-member", "replace-member"}
"""The faults after which the files of an instance are gone."""
OF_ONE_INSTANCE = frozenset(
    {"kill-leader", "pause-leader", "restart-leader", "add-member", "replace-member"}
    | {"slow-disk", "hanging-disk", "full-disk", "failing-disk"}
)
"""The faults that need no second instance."""


def possible_on(service: ServiceCluster) -> tuple[str, ...]:
    """Return the names of all faults that ``service`` supports. Losses need the user's check."""
    names = [name for name in (*NEMESES, *SERVICE_NEMESES) if name != "drift"]
    if len(service.nodes) < 3:
        names = [name for name in names if name in OF_ONE_INSTANCE]
    return tuple(name for name in names if service.healed or name not in LOSSES)


def require_possible(service: ServiceCluster, name: str) -> None:
    """Raise :class:`BadRequest` if a schedule cannot repeat the built-in fault ``name``."""
    if name in LOST_DISKS and service.healed is None:
        raise BadRequest(f"the fault {name!r} must know when a loss has healed; {NEEDS_CHECK}")
    if name == "drift":
        raise BadRequest(NO_CLOCK)
    if name not in NEMESES and name not in SERVICE_NEMESES:
        raise BadRequest(f"the fault {name!r} acts on agents, and a service has none")
