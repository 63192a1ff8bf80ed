"""Assembles an agent's mirror of container registries from its parts."""

from __future__ import annotations

import logging
import socket
from collections.abc import Sequence
from contextlib import ExitStack

from peer.gateways.access import Access, local_address
from peer.gateways.http.responses import Responder
from peer.gateways.oci.api import LIMITS, OciApi
from peer.gateways.oci.callers import Callers
from peer.gateways.oci.catalog import Catalog
from peer.gateways.oci.options import OciOptions
from peer.gateways.oci.preheat import placed_images
from peer.gateways.pull_through.core import PullThrough
from peer.origins.oci.client import Registries
from peer.origins.oci.names import BadName, checked_prefix
from peer.support.http_thread import HttpThread
from peer.tasks import Scope
from tracker_raft.config import is_loopback
from tracker_raft.errors import BadRequest
from tracker_raft.support.http.messages import host_of

_log = logging.getLogger(__name__)


class OciMirror:
    """A running mirror of container registries, which listens until :meth:`close`. Closing it also
    closes ``scope``, in which ``core`` runs. ``origins`` is the agent's setting of that name. The
    constructor raises :class:`BadRequest` and :class:`~tracker_raft.errors.LocalError`."""

    def __init__(
        self,
        options: OciOptions,
        scope: Scope,
        *,
        core: PullThrough,
        responder: Responder,
        origins: Sequence[str],
    ) -> None:
        bind = self._address = options.bind
        try:
            self.shared = [checked_prefix(one) for one in options.shared]
        except BadName as error:
            raise BadRequest(f"shared: {error.message}") from None
        callers = Callers(options.callers)
        self._hosts = socket.gethostname().lower(), bind.host.lower()
        with ExitStack() as ends:
            self.registries = Registries(origins)
            ends.callback(self.registries.close)
            ends.callback(scope.close)  # all parts at once: they wait for each other
            self.catalog = Catalog(self.registries, core.answers, self.shared, scope, core.files)
            self.placed = placed_images(self.catalog, self.registries, core.answers, tuple(origins))
            access = Access(self._hosts, is_local=is_loopback(bind.host))
            api = OciApi(self.catalog, core.opener, responder, access, callers, self._is_own)
            port = HttpThread(scope, bind, responder.handler(api.answer), limits=LIMITS)
            ends.callback(port.close)
            self._address = local_address(bind.host, port.address.port)
            self.endpoint = f"http://{self._address}"
            """The mirror's URL, for the settings of container runtimes on this machine."""
            self._ends = ends.pop_all()
        if not (access.is_local or callers.are_limited):
            _log.warning(
                "the mirror of images listens on %s without TLS, so that network sees the tokens "
                "and passwords of its callers; name the callers with --oci-from",
                port.address,
            )

    def _is_own(self, registry: str) -> bool:
        """Return whether ``registry`` is this mirror's own address. A loop under another name goes
        undetected but still ends, because each round removes one component from the path."""
        host = host_of(registry)
        is_here = host in self._hosts or is_loopback(host)
        return is_here and registry.endswith(f":{self._address.port}")

    def close(self) -> None:
        """Close the port and stop the mirror's work. A second call does nothing."""
        self._ends.close()
