"""Assembles an agent's mirror of the Hugging Face Hub from its parts."""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Final
from urllib.parse import urlsplit

from peer.files.source.scan import Scanned
from peer.fleet.agent.fetches import Fetches
from peer.fleet.store.store import ContentStore
from peer.gateways.access import Access, local_address
from peer.gateways.http.responses import Responder
from peer.gateways.hub.api import LIMITS, HubApi
from peer.gateways.hub.digests import Digests
from peer.gateways.hub.names import OwnNames
from peer.gateways.hub.namespaces import follow_namespaces
from peer.gateways.hub.options import MirrorOptions
from peer.gateways.hub.own_api import OwnApi
from peer.gateways.hub.preheat import placed_repositories
from peer.gateways.hub.upstream import Hub
from peer.gateways.pull_through.core import PullThrough
from peer.gateways.reader import AgentReader
from peer.origins.credentials import hub_endpoint
from peer.origins.urls import WEB
from peer.peer import Peer
from peer.support.http_thread import HttpThread
from peer.tasks import Scope
from tracker_raft.config import Address, is_loopback
from tracker_raft.errors import BadRequest

HUB: Final = "https://huggingface.co"


class Mirror:
    """A running mirror of the Hugging Face Hub, which listens until :meth:`close`. Closing it also
    closes ``scope``, in which ``core`` runs. The constructor raises :class:`BadRequest` and
    :class:`~tracker_raft.errors.LocalError`."""

    def __init__(
        self,
        options: MirrorOptions,
        scope: Scope,
        *,
        peer: Peer,
        store: ContentStore,
        core: PullThrough,
        fetches: Fetches,
        files: AgentReader,
        responder: Responder,
        on_event: Callable[[str], object],
    ) -> None:
        bind, opened = options.bind, options.names
        hosts = socket.gethostname().lower(), bind.host.lower()
        self.upstream = upstream_for(hub_endpoint(), bind, hosts)
        with ExitStack() as ends:
            answers = core.answers
            hub = Hub(self.upstream, answers, peer.id, scope)
            ends.callback(hub.close)
            ends.callback(scope.close)  # all parts at once: they wait for each other
            self.placed = placed_repositories(hub, peer)
            scope.every("hub-namespaces", partial(follow_namespaces, peer.client, answers))
            names = OwnNames(peer, files, answers)
            store_whole = partial(_store_whole, store, fetches)
            api = HubApi(
                hub,
                core,
                OwnApi(names, Digests(files, answers, scope), store_whole, responder),
                responder,
                Access(hosts, opened, is_loopback(bind.host)),
                own=peer.id,
            )
            port = HttpThread(scope, bind, responder.handler(api.answer), limits=LIMITS)
            ends.callback(port.close)
            at = local_address(bind.host, port.address.port)
            self.endpoint = f"http://{at}"
            """The mirror's URL, to which programs on this machine set ``HF_ENDPOINT``."""
            self._ends = ends.pop_all()

    def close(self) -> None:
        """Close the port and stop the mirror's work. A second call does nothing."""
        self._ends.close()


def upstream_for(endpoint: str, bind: Address, hosts: Sequence[str]) -> str:
    """Return the URL that the mirror reads from: ``endpoint``, or the public Hub if ``endpoint`` is
    this mirror. A shell profile may set ``HF_ENDPOINT`` for the agent too. An invalid URL raises
    :class:`BadRequest`."""
    try:
        parts = urlsplit(endpoint)
        host, port = parts.hostname, parts.port
    except ValueError:
        host = port = None
    if not endpoint.startswith(WEB) or not host:
        raise BadRequest("HF_ENDPOINT must be https://HOST or http://HOST; nothing was started")
    return HUB if port == bind.port and (host in hosts or is_loopback(host)) else endpoint


def _store_whole(store: ContentStore, fetches: Fetches, content: bytes, name: str) -> Scanned:
    if store.find(content) is None:
        fetch = fetches.join(content, name)
        try:
            fetch.done.result()
        finally:
            fetches.leave(fetch)
    with store.hold(content) as stored:
        return stored
