"""Cuts and delays the library's connections between the instances of a service."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from tracker_raft.cluster.state import NodePlace
from tracker_raft.errors import BadRequest
from tracker_raft.testing.conditions import Conditions
from tracker_raft.testing.network import CLIENTS, Direction, ProxyNetwork
from tracker_raft.testing.proxy_socket import request
from tracker_raft.testing.service.family import VARIABLE
from tracker_raft.testing.service.proxy import PIECES


class ServiceNetwork(ProxyNetwork):
    """The network between instances. It carries Raft, the calls of their clients, and their piece
    exchange. The test's own clients and peers are not behind it."""

    program = "tracker_raft.testing.service.proxy"

    def __init__(self, directory: Path, note: Callable[[str], object]) -> None:
        """Start the proxy. ``note`` gets a line for each change. Raises :class:`LocalError`."""
        super().__init__(directory)
        self._note = note
        self._instances: set[str] = set()
        self._answered: set[str] = set()

    def add(self, place: NodePlace) -> None:
        """Put a new instance behind the proxy, before it starts."""
        ports = place.endpoint.port, place.raft.port
        request(self.path, {"instance": place.node, "tracker": ports})
        self._instances.add(place.node)

    def has_answered(self, node: str) -> None:
        """Record that the tracker of ``node`` has run. From then on, the proxy must know it."""
        self._answered.add(node)

    def require_reach(self, nodes: Iterable[str]) -> None:
        """Raise :class:`BadRequest` unless the library in each of ``nodes`` obeys the test."""
        obeying = request(self.path, {"obeying": None})["instances"]
        if deaf := sorted(self._answered.intersection(nodes).difference(obeying)):
            raise BadRequest(
                f"this fault cannot reach {', '.join(deaf)}, so nothing was changed. The process "
                f"that runs the tracker must inherit the variable {VARIABLE}, and import the same "
                f"release of this library as the test"
            )

    def _checked(self, conditions: Mapping[Direction, Conditions]) -> dict[Direction, Conditions]:
        links = {(one, other): how for (one, other), how in conditions.items() if one != other}
        ends = {end.removesuffix(PIECES) for link in links for end in link}
        if CLIENTS in ends:
            raise BadRequest(
                "the test's own clients are not behind the proxy, so nothing was changed. Omit "
                "clients=True: the clients in the instances are cut off anyway"
            )
        if unknown := sorted(ends - self._instances):
            known = ", ".join(sorted(self._instances))
            raise BadRequest(f"no instance {unknown[0]!r}; the instances are {known}")
        if not links:
            raise BadRequest(
                "this fault has no link to act on, because no other instance is on its far side; "
                "start more instances, or choose fewer"
            )
        self.require_reach(ends)
        return links

    def _set(self, faults: dict[object, Mapping[Direction, Conditions]]) -> None:
        before = self._conditions
        super()._set(faults)
        if self._conditions != before:
            self._note(_in_words(self._conditions))


def _in_words(conditions: Mapping[Direction, Conditions]) -> str:
    links: dict[str, list[str]] = {}
    for (source, target), how in conditions.items():
        what = "piece exchange" if source.endswith(PIECES) else "links"
        link = f"{source}>{target}".replace(PIECES, "")
        links.setdefault(f"{'cut' if how.cut else 'slow'} {what}", []).append(link)
    said = (f"{what}: {' '.join(sorted(found))}" for what, found in links.items())
    return "; ".join(said) or "the network is whole"
