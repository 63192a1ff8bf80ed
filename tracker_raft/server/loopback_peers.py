"""Keeps loopback addresses from callers on other machines, while any peer is on the network.

A loopback address is right for a cluster on one machine, and useless once it has other hosts.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from itertools import islice
from typing import Any, Final

from tracker_raft.config import Address
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.support.net import own_addresses

HOSTS_MAX: Final = 64
"""The most peer hosts that are examined in the search for another machine. One machine has fewer
addresses than this."""


@lru_cache(maxsize=16_384)  # each reply names up to 200 addresses
def is_on_loopback(address: str) -> bool:
    return own_addresses.says_loopback(Address.logged(address).host)


def network_hosts(machine: TrackerMachine) -> Iterator[str]:
    """Iterate over the peers' hosts that are not loopback. Callers stop at the first host that
    decides. Peers choose their addresses, so the search has a limit too."""
    hosts = islice(machine.overview().hosts(), HOSTS_MAX)
    return (one for one in hosts if not own_addresses.says_loopback(one))


def reachable(found: dict[str, Any], machine: TrackerMachine, is_near: bool) -> dict[str, Any]:
    """Return the reply to ``peers`` without loopback addresses, if the caller is remote and any
    peer is on the network. ``is_near`` says whether the request came from the tracker's machine."""
    if is_near or not any(network_hosts(machine)):
        return found
    peers = [one for one in found["peers"] if not is_on_loopback(one["address"])]
    return found | {"peers": peers, "total": found["total"] - len(found["peers"]) + len(peers)}
