"""The agent of a host with its gateways: the composition root of ``p2p-cluster agent``.

::

    store = ContentStore(Path("/srv/store"), limit_bytes=200 * 10**9)
    with (
        owned(store.directory) as peer_id,
        Peer(trackers, peer_id=peer_id, agent=False) as peer,
        listening(None) as (_, listener),
        HostAgent(store, peer, peer.client, listener, labels={"gpu": "h200"}),
    ):
        ...                                                     # until the end of the block
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn, Self

from peer.assembly.fetching_peer import parts_of
from peer.fleet.agent.agent import Agent
from peer.fleet.agent.bound import BoundNames
from peer.fleet.agent.origin_peer import OriginPeer
from peer.fleet.agent.ownership import listening_for_servers
from peer.fleet.agent.shared_layers import warn_of_sharing
from peer.fleet.agent.shell_commands import check_commands, shell_commands
from peer.fleet.agent_socket.location import WORKERS_SOCKET
from peer.fleet.store.local.directory import Readers, with_servers
from peer.fleet.store.store import ContentStore
from peer.gateways.http.health_route import HealthRoute
from peer.gateways.http.interface import Interface
from peer.gateways.http.worker_routes import with_workers
from peer.gateways.hub.options import MirrorOptions
from peer.gateways.oci.options import OciOptions
from peer.gateways.reader import AgentReader
from peer.gateways.s3.gateway import S3Gateway
from peer.gateways.s3.options import S3Options
from peer.peer import Peer
from peer.support.http_thread import HttpThread
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.fleet.switch_settings import (
    command_and_limit,
    command_of,
    name_commands_of,
    timeout_of,
)
from tracker_raft.support.http.port import DATA
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from peer.gateways.hub.mirror import Mirror
    from peer.gateways.oci.mirror import OciMirror
    from peer.gateways.pull_through.preheat import Preheat

_log = logging.getLogger(__name__)


class HostAgent:
    """A context manager that runs an agent with its gateways, from its creation until
    :meth:`close`.

    The agent must be the only owner of ``store`` and ``peer``
    (:func:`~peer.fleet.agent.ownership.owned`), and the caller closes ``peer`` after it. Programs
    of this user send requests to ``listener``, or to the HTTP port of ``peer`` if it has one.
    Placements select the host by ``labels``, and by those in ``labels_file``, which may change.
    ``on_event`` receives log lines. ``paths`` is the directory of the placed names; None puts it in
    the store. ``readers`` says who else may read that directory. The subscribers of the Unix group
    ``server_group`` may take part in rollouts, and must be among those readers.

    The label ``zone`` and the zone of ``peer`` default to each other. If both are given, the label
    selects the host and spreads copies, and the peer's zone steers transfers.

    ``mirror`` adds a mirror of the Hugging Face Hub, ``oci`` a mirror of container registries, and
    ``s3`` an S3 gateway.

    ``on_switch`` is the shell command for switches, and ``switch_timeout_s`` is its time limit.
    ``switch`` sets both for single names, as ``{"m@stable": {"command": "./reload", "timeout":
    60}}``. Each of the three replaces that setting of ``peer``. An invalid value raises
    :class:`~tracker_raft.errors.BadRequest`.
    """

    mirror: Mirror | None = None
    s3: S3Gateway | None = None
    _preheat: Preheat | None = None
    oci: OciMirror | None = None

    def __init__(
        self,
        store: ContentStore,
        peer: Peer,
        trackers: TrackerClient,
        listener: socket.socket,
        *,
        labels: Mapping[str, str] | None = None,
        on_event: Callable[[str], object] = _log.info,
        paths: Path | None = None,
        readers: Readers | None = None,
        mirror: MirrorOptions | None = None,
        s3: S3Options | None = None,
        oci: OciOptions | None = None,
        on_switch: str | None = None,
        switch_timeout_s: float | None = None,
        switch: Mapping[str, Mapping[str, object]] | None = None,
        labels_file: Path | None = None,
        server_group: int | None = None,
    ) -> None:
        parts = parts_of(peer)
        settings = parts.settings.but(
            on_switch=None if on_switch is None else command_of(on_switch),
            switch_timeout_s=None if switch_timeout_s is None else timeout_of(switch_timeout_s),
            switch=None if switch is None else name_commands_of(switch),
        )
        check_commands(settings, store.directory, paths)
        readers = with_servers(readers, server_group, paths)
        place = Path(listener.getsockname().removesuffix(".new"))  # it was renamed since
        fetcher, limits = parts.fetcher, (settings.switch, None, settings.switch_timeout_s)
        with ExitStack() as ends:
            self.agent = agent = Agent(
                store,
                peer,
                trackers,
                place,
                labels=labels,
                labels_file=labels_file,
                on_event=on_event,
                paths=paths,
                readers=readers,
                commands=shell_commands(settings, store.directory, on_event),
                switch_limit_s=lambda name: command_and_limit(name, *limits)[1],
            )
            ends.callback(agent.close)
            self.paths, core = agent.paths, agent.core
            # The ports close first. Then the handlers are woken, and the agent ends with them.
            scope = agent.scope.child()
            ends.callback(scope.cancel.set)
            bound = BoundNames(
                store,
                OriginPeer(parts),
                scope,
                on_event,
                wakeups=core.wakeups,
                unfinished=agent.unfinished,
            )
            ends.callback(bound.close)
            self._reader = reader = AgentReader(
                fetcher, parts.local, scope, store, core.fetches, bound.first
            )
            interface = Interface(peer, store, core.fetches, bound, reader, scope)
            if mirror is not None or oci is not None:
                # Imported here: the mirrors load urllib3, which other agents may never need.
                with LATE_IMPORT:
                    from peer.gateways.pull_through.core import PullThrough
                    from peer.gateways.pull_through.preheat import Preheat
                pulling = ends.enter_context(scope.child())
                pull_through = PullThrough(
                    pulling, fetcher=fetcher, store=store, serving=core.serving, on_event=on_event
                )
            if mirror is not None:
                with LATE_IMPORT:
                    from peer.gateways.hub.mirror import Mirror
                self.mirror = Mirror(
                    mirror,
                    pulling,
                    peer=peer,
                    store=store,
                    core=pull_through,
                    fetches=core.fetches,
                    files=reader,
                    responder=interface.responder,
                    on_event=on_event,
                )
                ends.callback(self.mirror.close)
            if oci is not None:
                with LATE_IMPORT:
                    from peer.gateways.oci.mirror import OciMirror
                self.oci = OciMirror(
                    oci,
                    pulling,
                    core=pull_through,
                    responder=interface.responder,
                    origins=settings.origins,
                )
                ends.callback(self.oci.close)
                if oci.shared:
                    core.serving.share(self.oci.shared)
                    pulling.every("oci-share", partial(warn_of_sharing, trackers))
            if mirror is not None or oci is not None:
                self._preheat = Preheat(
                    pull_through.files,
                    pulling,
                    on_event,
                    wakeups=core.wakeups,
                    hub=self.mirror.placed if self.mirror else None,
                    images=self.oci.placed if self.oci else None,
                )
                pull_through.private.watch_removals(self._preheat.removed)
            if s3 is not None:
                self.s3 = S3Gateway(s3, scope, reader, peer.client, interface.responder)
                ends.callback(self.s3.close)
            store.watch_removals(self._removed)
            agent.start(bound=bound, repos=self._preheat)
            answer = with_workers(interface.answer, agent.workers, parts.host.cluster)
            answer = HealthRoute(answer, store, scope)
            ends.callback(HttpThread(scope, listener, answer, limits=DATA).close)
            if server_group is not None:
                shared = ends.enter_context(
                    listening_for_servers(self.paths.directory, server_group)
                )
                agent.watchdog.watch(self.paths.directory / WORKERS_SOCKET)
                answer = with_workers(None, agent.workers, parts.host.cluster)
                ends.callback(HttpThread(scope, shared, answer, limits=DATA).close)
            ends.callback(agent.workers.close)
            parts.add_pages(interface.answer_web)
            self._ends = ends.pop_all()

    def wait(self) -> NoReturn:
        """Block while the agent runs, and raise the error that ends it
        (:meth:`peer.fleet.agent.agent.Agent.wait`)."""
        self.agent.wait()

    def _removed(self, content: bytes) -> None:
        """Notify the gateways that ``content`` has left the store. The store is locked during the
        call, so nothing here may use it."""
        self._reader.removed(content)
        if self._preheat is not None:
            self._preheat.removed(content)

    def close(self) -> None:
        """Stop fetching, tell the trackers, and end every thread. What has arrived is kept.
        Idempotent."""
        self._ends.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
