"""Turns the settings of a tracker into its configuration, and refuses unsafe ones.

Messages name the options of the command ``node``. :func:`as_arguments` words them for a program.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Sequence
from copy import replace
from pathlib import Path
from typing import Final

from msgspec import Struct

from tracker_raft.config import DEFAULT_CLUSTER, Address, HttpConfig, Member, NodeConfig, RaftTiming
from tracker_raft.errors import BadRequest
from tracker_raft.identity import credentials
from tracker_raft.identity.join_token import SCHEME, JoinToken
from tracker_raft.identity.secret import FAMILY, ClusterSecret, read_secret
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.node import listening
from tracker_raft.node.first_identity import is_wanted
from tracker_raft.node.joining import addresses_of
from tracker_raft.raft.membership.configuration import CLUSTER_MEMBERS_MAX
from tracker_raft.raft.startup.data_directory import cluster_in
from tracker_raft.support.net.own_addresses import is_here, is_wildcard, says_loopback
from tracker_raft.support.system.user_dirs import APP

log = logging.getLogger(__name__)

_ARGUMENTS: Final = {
    "--advertise HOST:PORT": "advertise='HOST:PORT'",
    "--id": "the first argument",
    "--insecure": "insecure=True",
    "--no-found": "found=False",
    "--secure": "secure=True",
    "--member": "members=",
    "--secret-file": "secret=",
    "'add-node'": "add_node()",
    "'remove-node'": "remove_node()",
    "'replace-node'": "replace_node()",
    "'new-secret'": "new_secret()",
    "'invite --as tracker'": "invite('tracker')",
    "'p2p-cluster invite --as tracker' prints": "invite('tracker') returns",
}
_OPTION: Final = "|".join(
    [*_ARGUMENTS, "--(?:listen|raft-listen|advertise|join|data-dir|http[a-z-]*)"]
)
_COMMAND: Final = "'" + APP + " [^']*'"
"""A whole command in a message, whose options stay."""


class Start(Struct, frozen=True):
    """What a tracker starts with. ``trackers`` are those of the cluster that it joins."""

    config: NodeConfig
    trackers: Sequence[Address]
    line: JoinToken | None
    trust: SignerTrust | None
    secret: ClusterSecret | None = None

    def why_unreachable(self) -> str:
        """Say so if a new tracker would give a cluster on other machines a loopback address."""
        own, trackers = self.config.client_advertised, self.trackers
        if (
            not trackers
            or not says_loopback(own.host)
            or any(is_here(one.host) for one in trackers)
            or cluster_in(self.config.data_dir) is not None
        ):
            return ""
        return (
            f"the cluster at {trackers[0]} is on other machines, which cannot connect to {own}. "
            f"Set --listen to an address of this machine on their network"
        )


class NodeOptions(Struct, frozen=True):
    """The settings of one tracker, as :class:`~tracker_raft.TrackerNode` describes them."""

    node: str
    data_dir: Path
    listen: str
    raft_listen: str | None
    members: Sequence[str]
    join: str | None
    advertise: str | None
    cluster: str | None
    insecure: bool
    secure: bool
    trust: SignerTrust | None
    http: str | None
    http_open: bool
    http_cert: Path | None
    http_key: Path | None
    election_timeout_s: float
    secret: str | bytes | Path | None = None
    found: bool = True

    def resolve(self) -> Start:
        """Decide how the tracker starts. This reads the data directory and resolves host names, but
        writes nothing. Raises :class:`BadRequest`."""
        secret = self._read_secret()
        line = JoinToken.parse(self.join) if self.join and SCHEME in self.join else None
        cluster = self.cluster
        if cluster is None:
            cluster = cluster_in(self.data_dir) or DEFAULT_CLUSTER
        config = node_config(
            self.node,
            self.data_dir,
            self.listen,
            self.raft_listen,
            self.members,
            self.advertise,
            cluster,
            self.insecure,
            self.secure,
            line,
            by_secret=secret is not None,
        )
        if config.identity is None and (self.secure or line):
            log.warning(
                "this tracker gets no identity, because 'insecure' is set and overrides %s. To "
                "give it one, start it without that setting, in an empty directory",
                "its join token" if line else "'secure'",
            )
        port = config.client_bind.port
        http = http_config(self.http, self.http_open, port, self.http_cert, self.http_key)
        if http is not None and http.is_default and _overlap(config.raft_bind, http.bind):
            http = replace(http, bind=Address(http.bind.host, 0))  # HTTP would take the port first
        timing = RaftTiming(election_timeout_s=self.election_timeout_s)
        takes_name = config.by_secret and self.cluster is None
        config = replace(
            config, timing=timing, http=http, may_found=self.found, takes_name=takes_name
        )
        trackers: Sequence[Address] = ()
        if self.join is not None:
            trackers = addresses_of(self.join) if line is None else line.trackers
        if why := listening.records_number(config):
            log.warning("%s", why)
        return Start(listening.as_meant(config, trackers), trackers, line, self.trust, secret)

    def _read_secret(self) -> ClusterSecret | None:
        if self.join is not None and FAMILY in self.join:
            raise BadRequest("--join has the cluster's secret; give that to --secret-file instead")
        if self.secret is None:
            return None
        if self.join is not None:
            raise BadRequest(
                "a secret and --join cannot be combined; omit --join, and give --member instead"
            )
        if self.insecure:
            raise BadRequest("a secret and --insecure cannot be combined; omit one of them")
        return read_secret(self.secret)

    def __repr__(self) -> str:
        """Show no secret, which a traceback with local variables would print."""
        return f"<NodeOptions of {self.node}>"


def as_arguments(message: str) -> str:
    """Return ``message`` with the arguments of ``TrackerNode`` in place of options. Pure."""

    def argument(found: re.Match[str]) -> str:
        word = found[0]
        return _ARGUMENTS.get(word) or (
            f"{word[2:].replace('-', '_')}=" if word[0] == "-" else word
        )

    message = re.sub(r"--id (\S+) --cluster (\S+),", r"node='\1' and cluster='\2',", message)
    message = re.sub(r"with --join (\S+:\d+)\b", r"with join='\1'", message)
    message = re.sub(r"with --cluster (\S+) and", r"with cluster='\1' and", message)
    return re.sub(rf"(?<![\w/-])(?:{_OPTION}|{_COMMAND})(?![\w/-])", argument, message)


def node_config(
    node: str,
    data_dir: Path,
    listen: str,
    raft_listen: str | None,
    members: Sequence[str],
    advertise: str | None,
    cluster: str,
    insecure: bool,
    secure: bool = False,
    line: JoinToken | None = None,
    *,
    by_secret: bool = False,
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
    if len(voters) > CLUSTER_MEMBERS_MAX:
        raise BadRequest(
            f"--member lists {len(voters)} trackers, and a cluster has at most "
            f"{CLUSTER_MEMBERS_MAX}; nothing was started. Three or five are enough: other machines "
            f"use them as clients"
        )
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
    has_identity = credentials.are_in(place) or by_secret
    has_identity = has_identity or (
        not insecure and is_wanted(data_dir, line, (client_bind, raft_bind), len(voters), secure)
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
        by_secret=by_secret,
    )


def _overlap(raft: Address, http: Address) -> bool:
    is_same_host = raft.host in (http.host, "localhost") or is_wildcard(raft.host)
    return raft.port == http.port and is_same_host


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
