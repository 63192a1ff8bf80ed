"""Chooses the address of a sender, and starts its tracker and its peer there.

The tracker takes one port and the peer the next. The default ports are fixed as long as they are
free, so that one rule in a firewall serves every ``send``.
"""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

import psutil

from peer.peer import Peer
from peer.support.scratch import scratch_directory
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.node.tracker_node import TrackerNode
from tracker_raft.settings import NO_AGENT, Settings
from tracker_raft.support.net import own_addresses
from tracker_raft.support.net.dialling import route_to
from tracker_raft.support.system.native import waiting

PORTS: Final = range(7600, 7700, 2)
_FAR_AWAY: Final = Address("192.0.2.1", 9), Address("2001:db8::1", 9)
"""Addresses for documentation, which only the default route leads to. Nothing is sent there."""


def hosts_of_this_machine() -> list[str]:
    """Return the addresses at which other machines may reach this one, the likeliest first."""
    routed, others = [], []
    for place in _FAR_AWAY:
        with suppress(OSError):
            routed.append(route_to(place, 0.0))
    states = psutil.net_if_stats()
    for name, addresses in psutil.net_if_addrs().items():
        if name in states and states[name].isup:
            others += [
                x.address for x in addresses if x.family in (socket.AF_INET, socket.AF_INET6)
            ]
    numbers = map(ipaddress.ip_address, dict.fromkeys([*routed, *others]))
    usable = [x for x in numbers if not (x.is_loopback or (x.version == 6 and x.is_link_local))]
    usable.sort(key=lambda one: (str(one) not in routed, one.is_link_local, one.version))
    return [*map(str, usable)]


def places_for(listen: str | None) -> list[Address]:
    """Return the addresses to try for the tracker. ``listen`` is ``HOST``, ``HOST:PORT``, ``:PORT``
    or ``PORT``. Raises :class:`BadRequest`."""
    text = listen or ""
    host, _, port = text.rpartition(":")
    if text and not text.isdecimal() and (own_addresses.number_of(text) or not port.isdecimal()):
        host, port = text, ""
    host = host.removeprefix("[").removesuffix("]")
    if port and not 0 < int(port) < 65535:
        raise BadRequest(f"--listen: the port is {port}, expected 1 to 65534")
    if not host or own_addresses.is_wildcard(host):
        host = next(iter(hosts_of_this_machine()), own_addresses.loopback())
    elif not own_addresses.is_here(host):
        known = ", ".join(hosts_of_this_machine()) or own_addresses.loopback()
        raise BadRequest(f"--listen: {host} is no address of this machine, which has {known}")
    return [Address(host, one) for one in ([int(port)] if port else PORTS)]


@contextmanager
def station(places: list[Address], up_bytes_s: int | None) -> Iterator[tuple[TrackerNode, Peer]]:
    """Run a tracker and a peer at the first of ``places`` that is free. They read no settings, and
    nothing of them outlasts the block. Raises :class:`LocalError`."""
    for place in places:
        with ExitStack() as ends:
            try:
                started = _start(place, up_bytes_s, ends)
            except LocalError as error:
                if not _is_taken(error):
                    raise
                continue
            yield started
            return
    ports = f"{places[0].port} to {places[-1].port + 1}"
    raise LocalError(
        f"cannot listen on {places[0].host}: no two ports from {ports} are free; nothing was sent. "
        f"Choose others with --listen PORT"
    )


def _start(place: Address, up_bytes_s: int | None, ends: ExitStack) -> tuple[TrackerNode, Peer]:
    here = own_addresses.loopback()
    with socket.socket(socket.AF_INET6 if ":" in here else socket.AF_INET) as probe:
        probe.bind((here, 0))
        raft = Address(here, probe.getsockname()[1])
    data_dir = ends.enter_context(scratch_directory()) / "tracker"
    node = TrackerNode(data_dir=data_dir, listen=place, raft_listen=raft, secure=True, http="off")
    ends.enter_context(node).wait_ready()
    bind = str(Address(place.host, place.port + 1))
    settings = Settings(agent=NO_AGENT, bind=bind, up_bytes_s=up_bytes_s)
    peer = ends.enter_context(Peer(node, settings=settings))
    peer.listen()
    return node, peer


def _is_taken(error: BaseException | None) -> bool:
    while error is not None and not isinstance(error, OSError):
        error = error.__cause__
    return error is not None and error.errno in waiting.PORT_TAKEN
