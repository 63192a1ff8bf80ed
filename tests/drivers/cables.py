"""Connects network namespaces of tests with each other, and with nothing else."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from tracker_raft.testing.namespaces import Namespace


@contextmanager
def bridge() -> Iterator[Namespace]:
    """A namespace with a bridge, to :func:`plug_in` others."""
    hub = Namespace()
    try:
        hub.ip("link set lo up", "link add hub type bridge", "link set hub up")
        yield hub
    finally:
        hub.close()


def plug_in(space: Namespace, address: str, hub: Namespace) -> None:
    """Connect ``space`` to a bridge, as ``address`` of a /24, or of a /64 with IPv6."""
    end = f"at-{address.replace(':', '.').rpartition('.')[2]}"
    own = f"{address}/64 dev eth0 nodad" if ":" in address else f"{address}/24 dev eth0"
    hub.ip(
        f"link add {end} type veth peer name eth0 netns {space.pid}",
        f"link set {end} master hub up",
    )
    space.ip("link set lo up", f"addr add {own}", "link set eth0 up")
