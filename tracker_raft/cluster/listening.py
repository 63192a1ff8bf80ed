"""Lets the trackers of ``up`` serve clients on other machines.

Only the ports for clients move to the network. The trackers talk to each other over loopback, and
keep their HTTP ports there.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from dataclasses import replace

from tracker_raft.cluster.state import NodePlace
from tracker_raft.config import Address, is_loopback
from tracker_raft.errors import BadRequest
from tracker_raft.support.net import nat, own_addresses


def checked_host(text: str, secure: bool | None) -> str:
    """Return the host in ``--listen``. Raises :class:`BadRequest` unless it clearly means loopback,
    or other machines can use it to reach this one and ``secure`` allows an identity."""
    host = text.strip()
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    if not own_addresses.number_of(host) and (":" in host or "/" in host or not host):
        raise BadRequest(
            f"--listen {text!r}: expected a host without a port{_such_as()}; nothing was started. "
            f"--base-port sets the ports"
        )
    host = own_addresses.number_of(host) or host
    if own_addresses.is_wildcard(host):
        raise BadRequest(
            f"--listen {text}: others cannot connect to a wildcard; nothing was started. Give the "
            f"address at which they reach this machine{_such_as()}"
        )
    if own_addresses.says_loopback(host):
        return host
    if secure is False:
        raise BadRequest(
            "--listen and --insecure cannot be combined: anybody on the network could change and "
            "remove everything; nothing was started"
        )
    Address.parse(str(Address(host, 1)))
    bound, hidden = own_addresses.listening_host(host, is_protected=True)
    if hidden:
        raise BadRequest(own_addresses.only_here(host, hidden, "--listen"))
    if bound == host and not own_addresses.is_here(host):
        raise BadRequest(
            f"--listen {text}: this machine has no such address; nothing was started. Give one of "
            f"its own{_such_as()}{f'. {nat.MIRRORED}' if nat.is_wsl() else ''}"
        )
    return host


def network_host(places: Sequence[NodePlace]) -> str | None:
    """Return the host at which these trackers serve other machines by ``--listen``, or None."""
    host = places[0].endpoint.host
    is_listening = is_loopback(places[0].raft.host) and not own_addresses.says_loopback(host)
    return host if is_listening else None


def at_host(places: Sequence[NodePlace], host: str | None) -> tuple[NodePlace, ...]:
    """Return ``places`` with their ports for clients at ``host``. None changes nothing. Pure."""
    return tuple(
        replace(one, endpoint=Address(host or one.endpoint.host, one.endpoint.port))
        for one in places
    )


def require_still_here(places: Sequence[NodePlace]) -> None:
    """Raise :class:`BadRequest` if the trackers have served an address that this machine lacks."""
    if (host := network_host(places)) is not None and not own_addresses.is_here(host):
        raise BadRequest(
            f"the cluster has served other machines at {host}, and this machine has no such "
            f"address now; nothing was started. Give --listen its present address{_such_as()}, or "
            f"127.0.0.1 to serve only this machine"
        )


def _such_as() -> str:
    import psutil  # it is slow, and only these errors need it

    addresses = (one for all_ in psutil.net_if_addrs().values() for one in all_)
    found = [one.address for one in addresses if one.family == socket.AF_INET]
    outside = [one for one in found if not is_loopback(one)]
    return f", such as {' or '.join(outside[:3])}" if outside else ""
