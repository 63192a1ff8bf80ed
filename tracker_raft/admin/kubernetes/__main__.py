"""The commands of the chart's containers."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NoReturn

import click

from tracker_raft.admin.kubernetes.admission import admit_node, admit_tracker
from tracker_raft.admin.kubernetes.api import KubernetesApi
from tracker_raft.admin.kubernetes.keeper import Keeper, KeptIdentity
from tracker_raft.cli.common import APP, Guarded
from tracker_raft.cli.selection import remember_cluster
from tracker_raft.config import Address
from tracker_raft.errors import Conflict, LocalError, Unavailable
from tracker_raft.identity import credentials
from tracker_raft.identity.join_line import JoinLine
from tracker_raft.identity.own_clusters import own_name
from tracker_raft.identity.principal import AccessRole
from tracker_raft.settings import joined_identity
from tracker_raft.support.output import log_format
from tracker_raft.support.system.stopping import stopped_by_signals
from tracker_raft.support.system.this_machine import host_name
from tracker_raft.support.system.user_dirs import NO_HOME

log = logging.getLogger("tracker_raft.admin.kubernetes")

RETRY_S: Final = 2.0
LOOK_S: Final = 5.0
CLIENT_PORT: Final = 7000
HTTP_PORT: Final = 7080

_own = click.option("--id", "own", envvar="P2P_NODE_ID", required=True)
_data_dir = click.option("--data-dir", envvar="P2P_NODE_DATA_DIR", type=Path, required=True)
_pod_ip = click.option("--pod-ip", envvar="POD_IP", required=True)
_hosts = click.argument("hosts", nargs=-1, required=True)


@click.group(cls=Guarded)
def main() -> None:
    """The commands of the containers in deploy/chart."""


@main.command()
@_own
@_data_dir
@_pod_ip
@_hosts
def tracker(own: str, data_dir: Path, pod_ip: str, hosts: tuple[str, ...]) -> None:
    """Wait until this tracker may start, and run it. HOSTS are the DNS names of all trackers."""
    log_format.set_up("info", "json", own)
    api, said = KubernetesApi.of_this_pod(), ""
    try:
        with stopped_by_signals():
            while True:
                try:
                    line = admit_tracker(
                        api, own, [*_by_id(hosts)], data_dir / credentials.DIRECTORY
                    )
                    break
                except (Unavailable, Conflict) as error:
                    if str(error) != said:
                        log.info("%s", said := str(error))
                time.sleep(RETRY_S)
    except KeyboardInterrupt:
        return
    if line is not None:
        os.environ["P2P_NODE_JOIN"] = str(line)
    everywhere = "::" if ":" in pod_ip else "0.0.0.0"
    listen, http = Address(everywhere, CLIENT_PORT), Address(everywhere, HTTP_PORT)
    _become("node", f"--listen={listen}", f"--http={http}")


@main.command()
@_own
@_data_dir
@_pod_ip
@click.option(
    "--identity",
    "identities",
    multiple=True,
    type=(str, click.Choice([role.value for role in AccessRole if role is not AccessRole.TRACKER])),
    metavar="SECRET ROLE",
)
@_hosts
def keeper(
    own: str,
    data_dir: Path,
    pod_ip: str,
    identities: tuple[tuple[str, str], ...],
    hosts: tuple[str, ...],
) -> None:
    """Keep the Secrets valid while the tracker of this pod leads."""
    log_format.set_up("info", "json", own)
    work = Keeper(
        KubernetesApi.of_this_pod(),
        Address("::1" if ":" in pod_ip else "127.0.0.1", CLIENT_PORT),
        data_dir / credentials.DIRECTORY,
        _by_id(hosts),
        [KeptIdentity(secret, AccessRole(role)) for secret, role in identities],
    )
    known: list[str] = []
    with suppress(KeyboardInterrupt), stopped_by_signals():
        while True:
            problems = work.look()
            for problem in problems:
                if problem not in known:
                    log.warning("%s", problem)
            known = problems
            time.sleep(LOOK_S)


@main.command()
@click.option("--line", envvar="P2P_JOIN", required=True)
@click.option("--authorities", envvar="P2P_JOIN_AUTHORITIES", default="")
def join(line: str, authorities: str) -> None:
    """Give this node a certificate of the cluster."""
    log_format.set_up("info", "text", host_name())
    place = joined_identity()
    if place is None:
        raise LocalError(f"{NO_HOME}; nothing was done")
    hashes = [*map(bytes.fromhex, authorities.split())]
    joined = admit_node(JoinLine.parse(line), hashes, place, own_name())
    remember_cluster(None)
    log.info("this node is %s", joined.principal)


@main.command()
@click.option("--node-label", "labels", multiple=True, type=(str, str), metavar="KEY NODE_LABEL")
@click.option("--node", envvar="P2P_HOST_NAME", required=True)
@click.argument("arguments", nargs=-1)
def labelled(labels: tuple[tuple[str, str], ...], node: str, arguments: tuple[str, ...]) -> None:
    """Run p2p-cluster with ARGUMENTS, and a --label for each of these labels that the node has."""
    found = KubernetesApi.of_this_pod().node_labels(node)
    _become(
        *arguments, *(f"--label={key}={found[name]}" for key, name in labels if found.get(name))
    )


def _by_id(hosts: Sequence[str]) -> dict[str, Address]:
    """A tracker's id is the name of its pod, with which its DNS name begins."""
    return {host.partition(".")[0]: Address(host, CLIENT_PORT) for host in hosts}


def _become(*arguments: str) -> NoReturn:
    os.execvp(APP, [APP, *arguments])


if __name__ == "__main__":
    main()
