"""The keys of played hosts. Each joins the cluster as a real host does, so the trackers know it."""

from __future__ import annotations

import secrets
import ssl
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.config import MachineLimits
from tracker_raft.identity import authority
from tracker_raft.identity.credentials import client_context
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.protocol.access import Enroll
from tracker_raft.support.net.raft_port import RAFT_PROTOCOL

USES = MachineLimits().token_uses_max
AT_ONCE = 16
PATIENCE_S = 60.0
PEERS = "peers"
"""The file with the hosts' peer ids. It is written last."""


class Key(NamedTuple):
    host: str
    peer: str
    file: Path

    def context(self) -> ssl.SSLContext:
        context = client_context()
        context.verify_mode = ssl.CERT_NONE  # these are our own trackers, and the driver saves time
        context.set_alpn_protocols([RAFT_PROTOCOL])
        context.load_cert_chain(self.file)
        return context


def load(folder: Path) -> Sequence[Key]:
    """Return the keys that :func:`enrol` has put into ``folder``, if any."""
    peers = (folder / PEERS).read_text().split() if (folder / PEERS).exists() else []
    return [Key(_name(n), peer, folder / f"{n}.pem") for n, peer in enumerate(peers)]


def enrol(operator: TrackerClient, folder: Path, hosts: int) -> None:
    folder.mkdir(0o700, parents=True, exist_ok=True)
    lines = [JoinToken.parse(operator.join_line(uses=USES)) for _ in range(0, hosts, USES)]

    def join(number: int) -> str:
        key, name = authority.new_key(), _name(number)
        request = authority.request_for(key)
        enroll = Enroll(lines[number // USES].secret, request, name)
        certificate = operator.call(enroll, deadline_s=PATIENCE_S).body["certificate"]
        (folder / f"{number}.pem").write_bytes(key + certificate)
        owner = Principal(AccessRole.READER, name, authority.key_id(request))
        return f"{name}-{secrets.token_hex(4)}{owner.peer_suffix}"

    with ThreadPoolExecutor(AT_ONCE) as pool:
        (folder / PEERS).write_text("\n".join(pool.map(join, range(hosts))))


def _name(number: int) -> str:
    return f"host-{number}"
