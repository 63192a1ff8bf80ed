"""The command ``node``: one tracker in the foreground, for systemd, containers and ``up``."""

from __future__ import annotations

import logging
import os
import signal
import threading
import time
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import click

from tracker_raft.cli import listening, own_identity
from tracker_raft.cli.common import exit_status, given_path
from tracker_raft.cli.join import SelfAddition, addresses_of, ask_cluster, line_of, require_joined
from tracker_raft.cli.value_types import Duration, OrVariable
from tracker_raft.cluster.single_trackers import recorded
from tracker_raft.cluster.state import LAYOUT_NAME
from tracker_raft.config import DEFAULT_CLUSTER, Address, HttpConfig, Member, NodeConfig, RaftTiming
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_line import JoinLine
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.raft.startup.data_directory import cluster_in
from tracker_raft.support.net.own_addresses import is_wildcard
from tracker_raft.support.output import log_format as logs

log = logging.getLogger(__name__)

ORPHAN_GRACE_S = 5.0
"""Time for a clean stop after the parent process has ended."""


@click.command(
    short_help="Run one tracker in the foreground.",
    help="""\
    Run one tracker in the foreground. On SIGTERM or Ctrl-C it transfers leadership and stops.

    \b
    Examples:
      p2p-cluster node --id n1 --data-dir /var/lib/p2p/n1 \\
          --listen 127.0.0.1:7000 --member n1=127.0.0.1:7001 \\
          --member n2=127.0.0.1:7011 --member n3=127.0.0.1:7021

    \b
    systemd (deploy/systemd has complete units):
      [Service]
      ExecStart=/opt/p2p-cluster/bin/p2p-cluster node --id n1 --data-dir ...
      Restart=always
      RestartPreventExitStatus=3

    \b
    A cluster of several machines begins with one tracker, which others join:
      p2p-cluster node --id n1 --data-dir /var/lib/p2p/n1 --listen 10.0.0.1:7000
      p2p-cluster invite --as tracker --data-dir /var/lib/p2p/n1
      p2p-cluster node --id n2 --data-dir /var/lib/p2p/n2 --listen 10.0.0.2:7000 --join LINE

    \b
    Containers: listen on all addresses, advertise a name that others resolve:
      p2p-cluster node --id n1 --data-dir /data --insecure \\
          --listen 0.0.0.0:7000 --advertise tracker-1:7000 --raft-listen 0.0.0.0:7001 \\
          --member n1=tracker-1:7001 --member n2=tracker-2:7001 --member n3=tracker-3:7001
    """,
)
@click.option(
    "--id",
    "node",
    default="n1",
    show_default=True,
    cls=OrVariable,
    envvar="P2P_NODE_ID",
    metavar="ID",
    help="The tracker's id. It stays the same when the address changes.",
)
@click.option(
    "--data-dir",
    required=True,
    cls=OrVariable,
    envvar="P2P_NODE_DATA_DIR",
    type=given_path,
    metavar="DIR",
    help="Directory for the tracker's data.",
)
@click.option(
    "--listen",
    default="127.0.0.1:7000",
    show_default=True,
    cls=OrVariable,
    envvar="P2P_NODE_LISTEN",
    metavar="HOST:PORT",
    help="Address for clients.",
)
@click.option(
    "--raft-listen",
    cls=OrVariable,
    envvar="P2P_NODE_RAFT_LISTEN",
    metavar="HOST:PORT",
    help="Address for the other trackers. Default: its own --member address, or the port after "
    "that of --listen.",
)
@click.option(
    "--member",
    "members",
    multiple=True,
    cls=OrVariable,
    envvar="P2P_NODE_MEMBERS",
    metavar="ID=HOST:PORT",
    help="A voter, and the address where the other trackers reach it. Give it once for each "
    "member, including this node. In the environment, separate them by spaces. Default: a single "
    "node.",
)
@click.option(
    "--join",
    cls=OrVariable,
    envvar="P2P_NODE_JOIN",
    metavar="LINE|HOST:PORT,...",
    help="Join a cluster with a LINE from 'invite --as tracker'. For a cluster without identity, "
    "name its trackers, and add this node by 'add-node'. The data directory must be empty. Use "
    "--member only if the other trackers reach this node at another address.",
)
@click.option(
    "--advertise",
    cls=OrVariable,
    envvar="P2P_NODE_ADVERTISE",
    metavar="HOST:PORT",
    help="The client address announced to others. Default: the address of --listen.",
)
@click.option(
    "--cluster",
    cls=OrVariable,
    envvar="P2P_NODE_CLUSTER",
    metavar="NAME",
    help="Name of the cluster. Trackers of other clusters are refused. Default: the name in the "
    "data directory, or p2p.",
)
@click.option(
    "--insecure",
    is_flag=True,
    cls=OrVariable,
    envvar="P2P_NODE_INSECURE",
    help="Allow listening beyond loopback without an identity. Nobody is authenticated.",
)
@click.option(
    "--secure",
    is_flag=True,
    cls=OrVariable,
    envvar="P2P_NODE_SECURE",
    help="Give a new cluster an identity even on a loopback address. On other addresses, a new "
    "cluster gets an identity unless you pass --insecure.",
)
@own_identity.trust_option(
    "The option applies only at the first start of a cluster; 'trust' changes it later. "
    "Default: pinned."
)
@click.option(
    "--http",
    cls=OrVariable,
    envvar="P2P_NODE_HTTP",
    metavar="HOST:PORT|off",
    help="Address for health checks, metrics and the live page. Default: 127.0.0.1, with the port "
    "of --listen plus 80, or another one if that is in use; 'status' shows it. Beyond loopback, "
    "clients need a certificate of the cluster.",
)
@click.option(
    "--http-open",
    is_flag=True,
    cls=OrVariable,
    envvar="P2P_NODE_HTTP_OPEN",
    help="Serve the --http address to everybody, without a certificate.",
)
@click.option(
    "--http-cert",
    cls=OrVariable,
    envvar="P2P_NODE_HTTP_CERT",
    type=given_path,
    metavar="FILE",
    help="Your own HTTPS certificate for --http, with its chain (PEM). The tracker reloads the "
    "file when it changes. Default: a self-signed certificate, which browsers warn about.",
)
@click.option(
    "--http-key",
    cls=OrVariable,
    envvar="P2P_NODE_HTTP_KEY",
    type=given_path,
    metavar="FILE",
    help="The private key of --http-cert. Default: the key in the certificate's file.",
)
@click.option(
    "--election-timeout",
    "election_timeout_ms",
    type=Duration(unit="ms"),
    default=RaftTiming().election_timeout_s * 1000,
    show_default=True,
    cls=OrVariable,
    envvar="P2P_NODE_ELECTION_TIMEOUT",
    metavar="TIME",
    help="Replace a leader that is silent for this long. Use the same value on all trackers, well "
    "above the sum of their round trip and a disk sync. 50ms to 60s; a plain number is ms.",
)
@click.option(
    "--log-level",
    type=click.Choice(logs.LOG_LEVELS, case_sensitive=False),
    default="info",
    show_default=True,
    cls=OrVariable,
    envvar="P2P_NODE_LOG_LEVEL",
    help="Lowest level of messages on stderr.",
)
@click.option(
    "--log-format",
    type=click.Choice(logs.FORMATS, case_sensitive=False),
    default="text",
    show_default=True,
    cls=OrVariable,
    envvar="P2P_NODE_LOG_FORMAT",
    help="Text for people, or one JSON object per line.",
)
@click.option("--parent-pipe", type=int, hidden=True)
def node(
    node: str,
    data_dir: Path,
    listen: str,
    raft_listen: str | None,
    members: tuple[str, ...],
    join: str | None,
    advertise: str | None,
    cluster: str | None,
    insecure: bool,
    secure: bool,
    trust: str | None,
    http: str | None,
    http_open: bool,
    http_cert: Path | None,
    http_key: Path | None,
    election_timeout_ms: float,
    log_level: str,
    log_format: str,
    parent_pipe: int | None,
) -> None:
    try:
        line = line_of(join)
        if cluster is None:
            cluster = cluster_in(data_dir) or DEFAULT_CLUSTER
        config = node_config(
            node, data_dir, listen, raft_listen, members, advertise, cluster, insecure, secure, line
        )
        config = replace(
            config,
            timing=RaftTiming(election_timeout_s=election_timeout_ms / 1000),
            http=http_config(http, http_open, config.client_bind.port, http_cert, http_key),
        )
        trackers: Sequence[Address] = ()
        if join is not None:
            trackers = addresses_of(join) if line is None else line.trackers
        logs.set_up(log_level, log_format, config.node)
        config = listening.as_meant(config, trackers)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    if parent_pipe is not None:
        end_with_parent(parent_pipe)
    _run(config, trackers, line, log_format, None if trust is None else SignerTrust(trust))


def _run(
    config: NodeConfig,
    trackers: Sequence[Address],
    line: JoinLine | None,
    log_format: str,
    trust: SignerTrust | None,
) -> None:
    # Imported here: it loads the consensus code, which other commands do not need.
    from tracker_raft.node import run
    from tracker_raft.raft.startup.data_directory import owned

    try:
        identity = None
        if config.identity is not None:
            with owned(config.data_dir):
                identity = own_identity.prepare(
                    config.identity, config.node, line, config.client_advertised
                )
                if trust is not None:
                    own_identity.choose_trust(identity, config.data_dir, trust, line)
        elif trust is SignerTrust.CLUSTER:
            log.warning("--trust has no effect: a cluster without identity signs nothing")
        if trackers:
            config = _joining(config, trackers, identity)
        elif identity is not None:
            require_joined(config, identity)
        addition = SelfAddition(config, trackers, identity)
        if line is not None:
            addition.start()
        of_up = (config.data_dir.parent / LAYOUT_NAME).exists()
        with nullcontext() if of_up else recorded(config.data_dir, str(config.client_advertised)):
            run(config)
        if addition.refusal is not None:
            raise addition.refusal
    except P2PError as error:
        if log_format == "text":
            raise
        log.critical("%s", error)
        raise SystemExit(exit_status(error)) from None


def _joining(
    config: NodeConfig, trackers: Sequence[Address], identity: Credentials | None
) -> NodeConfig:
    """The configuration of a node that waits to join the cluster of ``trackers``."""
    name, others = ask_cluster(trackers, config.data_dir, identity)
    others = tuple(member for member in others if member.node != config.node)
    return replace(config, joining=True, cluster=name, members=(*config.members, *others))


def node_config(
    node: str,
    data_dir: Path,
    listen: str,
    raft_listen: str | None,
    members: tuple[str, ...],
    advertise: str | None,
    cluster: str,
    insecure: bool,
    secure: bool = False,
    line: JoinLine | None = None,
) -> NodeConfig:
    """Build a tracker's configuration from the options of ``node``. Raises :class:`BadRequest`."""
    client_bind = Address.parse(listen)
    advertised = client_bind
    if advertise:
        # Not refused: the tracker can still vote when clients cannot resolve its name.
        advertised = Address.logged(advertise)
        try:
            Address.parse(advertise)
        except BadRequest as error:
            log.warning("--advertise: %s; clients cannot connect to this address", error)
    if is_wildcard(advertised.host):
        raise BadRequest(f"others cannot connect to {advertised}: set --advertise HOST:PORT")
    raft_bind = Address.parse(raft_listen) if raft_listen else None
    voters = tuple(Member.parse(text) for text in members)
    if not voters:
        behind = str(Address(client_bind.host, client_bind.port + 1))
        raft_bind = raft_bind or Address.parse(behind)
        host = advertised.host if is_wildcard(raft_bind.host) else raft_bind.host
        voters = (Member(node, Address(host, raft_bind.port)),)
    nowhere = next((voter for voter in voters if is_wildcard(voter.raft.host)), None)
    if nowhere is not None:
        raise BadRequest(
            f"others cannot connect to {nowhere.raft}: set --member {nowhere.node}= to an address "
            f"that they reach, and --raft-listen to the one to listen on"
        )
    raft_bind = raft_bind or next((voter.raft for voter in voters if voter.node == node), None)
    if raft_bind is None:
        ids = ", ".join(voter.node for voter in voters)
        raise BadRequest(f"members {ids}: this node, {node!r}, is not among them")
    place = data_dir.absolute() / credentials.DIRECTORY
    has_identity = credentials.are_in(place) or (
        not insecure
        and own_identity.is_wanted(data_dir, line, (client_bind, raft_bind), len(voters), secure)
    )
    return NodeConfig(
        node=node,
        data_dir=data_dir.absolute(),
        members=voters,
        client_bind=client_bind,
        raft_bind=raft_bind,
        client_advertised=advertised,
        cluster=cluster,
        insecure=insecure,
        identity=place if has_identity else None,
    )


def http_config(
    address: str | None,
    is_open: bool,
    client_port: int,
    certificate: Path | None = None,
    key: Path | None = None,
) -> HttpConfig | None:
    """Build the configuration of the HTTP port from the options, or return None if it is off.
    Raises :class:`BadRequest`."""
    if address == "off":
        return None
    if key is not None and certificate is None:
        raise BadRequest("--http-key needs --http-cert")
    found = HttpConfig(Address.parse(address)) if address else HttpConfig.default(client_port)
    return replace(found, is_open=is_open, certificate=certificate, key=key)


def end_with_parent(pipe: int) -> None:
    """Stop this process when the other end of ``pipe``, a file descriptor, is closed.

    Sends SIGTERM, and exits at once if that takes longer than :data:`ORPHAN_GRACE_S`.
    """

    def watch() -> None:
        while os.read(pipe, 1):
            pass
        os.kill(os.getpid(), signal.SIGTERM)
        time.sleep(ORPHAN_GRACE_S)
        os._exit(1)

    try:
        os.set_inheritable(pipe, False)
    except OSError as error:
        raise click.UsageError(f"--parent-pipe {pipe}: {error.strerror}") from None
    threading.Thread(target=watch, name="parent-pipe", daemon=True).start()
