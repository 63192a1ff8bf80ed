"""Makes a tracker listen where its operator meant, or says why other machines cannot reach it."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from copy import replace

from tracker_raft.cluster.raft_names import by_name
from tracker_raft.config import Address, NodeConfig
from tracker_raft.errors import BadRequest
from tracker_raft.support.net import own_addresses

log = logging.getLogger(__name__)


def as_meant(config: NodeConfig, joined: Sequence[Address]) -> NodeConfig:
    """Return ``config`` with the addresses to listen on. ``joined``: the trackers of ``--join``.

    A name that stays on loopback gets a warning, because the cluster may have one machine. Raises
    :class:`BadRequest` if other trackers are known to be on the network.
    """
    others = [*joined, *(one.raft for one in config.members if one.node != config.node)]
    is_protected = config.identity is not None
    client = _place(config.client_bind, "--listen", is_protected, others)
    raft = _place(config.raft_bind, "--raft-listen", is_protected, others)
    http = config.http
    if http is not None:
        bind = _place(http.bind, "--http", is_protected and not http.is_open, ())
        http = replace(http, bind=bind)
    return replace(config, client_bind=client, raft_bind=raft, http=http)


def records_number(config: NodeConfig) -> str:
    """Return a warning if the tracker advertises a name to clients, but gives the other trackers a
    numeric address. Its operator probably expects the name to count for both. Pure."""
    raft = next(one.raft for one in config.members if one.node == config.node)
    if (named := by_name(config.client_advertised, raft)) is None:
        return ""
    return (
        f"this tracker advertises {config.client_advertised.host} to clients, but the other "
        f"trackers record {raft} for it. If all trackers restart with new addresses, they elect no "
        f"leader. To record the name, start it with --member {config.node}={named}"
    )


def _place(given: Address, option: str, is_protected: bool, others: Sequence[Address]) -> Address:
    host, hidden = own_addresses.listening_host(given.host, is_protected=is_protected)
    if hidden:
        why = own_addresses.only_here(given.host, hidden, option)
        if not all(own_addresses.leads_to_loopback(one.host) for one in others):
            raise BadRequest(f"{why}. Nothing was started")
        log.warning("%s", why)
    elif host != given.host:
        log.info("%s is a loopback address here, so %s listens on %s", given.host, option, host)
    return Address(own_addresses.number_of(host) or host, given.port)
