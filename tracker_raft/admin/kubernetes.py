"""The commands of the chart's containers: ``python -m tracker_raft.admin.kubernetes``.

They are no public interface. But a chart also runs them in a newer image, so this path must stay.
:mod:`tracker_raft.fleet.kubernetes` does the work.
"""

from __future__ import annotations

import logging
import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, NoReturn

import click

from tracker_raft.cli.common import APP, Guarded
from tracker_raft.config import Address
from tracker_raft.errors import Conflict, LocalError, Unavailable
from tracker_raft.fleet.kubernetes import scaling
from tracker_raft.fleet.kubernetes.admission import admit_node, admit_tracker
from tracker_raft.fleet.kubernetes.api import KubernetesApi
from tracker_raft.fleet.kubernetes.keeper import Keeper, KeptIdentity
from tracker_raft.fleet.kubernetes.labels import copy_labels
from tracker_raft.fleet.kubernetes.servers import NodeServers, run_beside_server
from tracker_raft.identity import credentials
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.own_clusters import own_name
from tracker_raft.identity.principal import AccessRole
from tracker_raft.raft.startup.data_directory import cluster_in
from tracker_raft.settings import joined_identity, record_joined
from tracker_raft.support.output import log_format
from tracker_raft.support.system import entry, outputs
from tracker_raft.support.system.stopping import stopped_by_signals
from tracker_raft.support.system.this_machine import host_name
from tracker_raft.support.system.user_dirs import NO_HOME

log = logging.getLogger("tracker_raft.fleet.kubernetes")

RETRY_S: Final = 2.0
LOOK_S: Final = 5.0
LABELS_S: Final = 15.0
CLIENT_PORT: Final = 7000
RESTORE_PORT: Final = 7002
HTTP_PORT: Final = 7080

_own = click.option("--id", "own", envvar="P2P_NODE_ID", required=True)
_data_dir = click.option("--data-dir", envvar="P2P_NODE_DATA_DIR", type=Path, required=True)
_node = click.option("--node", envvar="P2P_HOST_NAME", required=True)
_pod_ip = click.option("--pod-ip", envvar="POD_IP", required=True)
_hosts = click.argument("hosts", nargs=-1, required=True)


@click.group(cls=Guarded)
def main() -> None:
    """The commands of the containers in deploy/chart."""


@main.command()
@_own
@_data_dir
@_pod_ip
@click.option("--takes-backups", is_flag=True)
@_hosts
def tracker(
    own: str, data_dir: Path, pod_ip: str, takes_backups: bool, hosts: tuple[str, ...]
) -> None:
    """Wait until this tracker may start, and run it. HOSTS name the first three trackers."""
    log_format.set_up("info", "json", own)
    api, said = KubernetesApi.of_this_pod(), ""
    try:
        with stopped_by_signals():
            while True:
                try:
                    line = admit_tracker(
                        api,
                        own,
                        [*_by_id(hosts)],
                        data_dir / credentials.DIRECTORY,
                        takes_backups=takes_backups,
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
    if cluster := cluster_in(data_dir):  # A restore outdates a name in trackers.env.
        os.environ["P2P_NODE_CLUSTER"] = cluster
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
@click.option("--volume", "volumes", multiple=True)
@click.option("--authorities", default="", metavar="SECRET")
@_hosts
def keeper(
    own: str,
    data_dir: Path,
    pod_ip: str,
    identities: tuple[tuple[str, str], ...],
    volumes: tuple[str, ...],
    authorities: str,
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
        volumes,
        authorities,
    )
    _keep_looking(work.look, LOOK_S)


@main.command()
@_pod_ip
@click.option("--from", "name", default="")
@click.option("--cluster", default="")
@click.option("--new-authorities", is_flag=True)
@click.argument("directory", type=Path)
def restore(pod_ip: str, name: str, cluster: str, new_authorities: bool, directory: Path) -> None:
    """Tell the trackers about the backups in DIRECTORY, and offer one when they need it."""
    # Imported here: it loads the consensus code, which the other commands do not need.
    from tracker_raft.fleet.kubernetes.restoring.source import BackupOffer, Wish

    log_format.set_up("info", "text", host_name())
    wish = Wish(name, cluster, new_authorities) if name else None
    listen = Address(pod_ip, RESTORE_PORT)
    with closing(BackupOffer(KubernetesApi.of_this_pod(), directory, listen, wish)) as source:
        _keep_looking(source.look, RETRY_S)


@main.command()
@click.option("--file", "files", multiple=True, type=Path)
@click.argument("arguments", nargs=-1)
def mounted(files: tuple[Path, ...], arguments: tuple[str, ...]) -> None:
    """Run p2p-cluster with ARGUMENTS, once the kubelet has brought these files of Secrets."""
    log_format.set_up("info", "text", host_name())
    log.info("waiting until the trackers have written %s", ", ".join(map(str, files)))
    try:
        with stopped_by_signals():
            while not all(one.exists() for one in files):
                time.sleep(RETRY_S)
    except KeyboardInterrupt:
        return
    _become(*arguments)


def _keep_looking(look: Callable[[], list[str]], pause_s: float) -> None:
    """Call ``look`` until the container stops, and log each new problem."""
    known: list[str] = []
    with suppress(KeyboardInterrupt), stopped_by_signals():
        while True:
            problems = look()
            for problem in problems:
                if problem not in known:
                    log.warning("%s", problem)
            known = problems
            time.sleep(pause_s)


@main.command()
@_own
@_data_dir
def leave(own: str, data_dir: Path) -> None:
    """Remove this tracker from the cluster if the StatefulSet has given up its pod."""
    log_format.set_up("info", "text", own)
    scaling.leave(KubernetesApi.of_this_pod(), own, data_dir)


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
    joined = admit_node(JoinToken.parse(line), hashes, place, own_name())
    record_joined()
    log.info("this node is %s", joined.principal)


@main.command()
@click.argument("file", type=Path)
@click.option("--node-label", "wanted", multiple=True, type=(str, str), metavar="KEY NODE_LABEL")
@click.option("--once", is_flag=True, help="End when FILE is written.")
@_node
def labels(file: Path, wanted: tuple[tuple[str, str], ...], once: bool, node: str) -> None:
    """Keep these labels of the node in FILE, for 'agent --labels-file'."""
    log_format.set_up("info", "text", node)
    api, said = KubernetesApi.of_this_pod(), ""
    with suppress(KeyboardInterrupt), stopped_by_signals():
        while True:
            try:
                copy_labels(api, node, dict(wanted), file)
            except (Unavailable, LocalError) as error:
                if str(error) != said:
                    log.warning("the labels stay as they are: %s", said := str(error))
            else:
                if once:
                    return
                said = ""
            time.sleep(LABELS_S if file.exists() else RETRY_S)


@main.command("beside-server")
@click.argument("service", metavar="NAMESPACE/SERVICE")
@click.argument("command")
@_node
def beside_server(service: str, command: str, node: str) -> NoReturn:
    """Run the switch command COMMAND, unless this node has no pod of the Service."""
    namespace, _, name = service.partition("/")
    servers = NodeServers(KubernetesApi.of_this_pod(), namespace, name, node)
    sys.exit(run_beside_server(servers, command))


def _by_id(hosts: Sequence[str]) -> dict[str, Address]:
    """Return the trackers' addresses by their ids. An id is the name of the pod, with which its DNS
    name begins."""
    return {host.partition(".")[0]: Address(host, CLIENT_PORT) for host in hosts}


def _become(*arguments: str) -> NoReturn:
    outputs.drain()
    os.execvp(APP, [APP, *arguments])


if __name__ == "__main__":
    entry.run(lambda: main, "python -m tracker_raft.admin.kubernetes")
