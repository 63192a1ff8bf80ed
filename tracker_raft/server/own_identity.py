"""The identity of this tracker: keeps it valid, and gets one while the tracker runs."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any, Final

from tracker_raft.client.trust.joining import join_as_tracker
from tracker_raft.errors import Conflict, LocalError, P2PError
from tracker_raft.identity import known_founding, protection
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.issuer import found_identity
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.protection import Protection
from tracker_raft.protocol.access import IdentityMode, SetIdentity
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.raft.proposals.pending import NOWHERE, ReplyCallback
from tracker_raft.raft.replica import Replica
from tracker_raft.raft.transport.links import TcpLinks
from tracker_raft.server.authorities import Authorities
from tracker_raft.server.own_certificate import OwnKey, keep_addresses, keep_valid
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.system import tasks

log = logging.getLogger(__name__)

LOOK_S: Final = 1.0
FIRST_LOOK_S: Final = 0.05
"""The short interval at which the log is checked until it has this tracker's key and identity is
required. Peers refuse the tickets of a tracker whose key is not in the log yet. And a tracker that
only offers identity admits everybody until it sees that the log requires it."""
JOIN_S: Final = 20.0


class OwnIdentity:
    """Obtains this tracker's credentials, and keeps them valid. ``directory`` stores them. ``own``
    protects the tracker's ports, with or without credentials."""

    def __init__(
        self,
        directory: Path,
        own: Protection,
        replica: Replica,
        links: TcpLinks,
        boundary: Boundary,
    ) -> None:
        self.protection = own
        self.authorities: Authorities | None = None
        """The certificate authorities, or None if the cluster has no identity."""
        self._directory = directory
        self._replica = replica
        self._links = links
        self._boundary = boundary
        self._loop = asyncio.get_running_loop()
        self._obtaining = asyncio.Lock()
        self._kept_founding = 0
        self._tasks: set[asyncio.Task[None]] = set()
        if own.credentials is not None:
            self._make_authorities(own.credentials)

    @property
    def mode(self) -> IdentityMode:
        """Whether certificates are off, offered or required at this tracker."""
        if self.protection.credentials is None:
            return IdentityMode.OFF
        return IdentityMode.OFFERED if self.protection.offered else IdentityMode.REQUIRED

    def status(self) -> dict[str, Any]:
        """Return the ``status`` fields on this tracker's identity, certificate and authorities."""
        own, authorities = self.protection.credentials, self.authorities
        return {
            "identity": str(self.mode),
            "certificate_ends": own and own.expires.isoformat(),
            "certificate_key": own and own.principal.key,
            "authorities": authorities and authorities.status(),
        }

    def _make_authorities(self, credentials: Credentials) -> None:
        self.authorities = Authorities(credentials, self._replica, self._links)

    def start(self) -> None:
        """Keep the credentials current from now on, if there are any."""
        credentials, authorities = self.protection.credentials, self.authorities
        if credentials is None or authorities is None:
            return
        renewing = partial(keep_valid, credentials, renew=authorities.certify_self)
        self._run("certificate", renewing)
        self._run("addresses", partial(keep_addresses, credentials, lambda: self._links.trackers))
        self._run("authorities", authorities.keep_current)
        self._run("own key", partial(self._follow_log, credentials))

    def _run(self, where: str, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._keep(tasks.lasting(self._loop, self._boundary, where, work))

    def _keep(self, task: asyncio.Task[None]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _follow_log(self, credentials: Credentials) -> None:
        own_key = OwnKey(credentials, self._replica)
        while True:
            is_known = own_key.record()
            await self._keep_founding(credentials)
            if (
                self.protection.offered
                and self._replica.machine.settings.identity is IdentityMode.REQUIRED
            ):
                self.protection.require()
                log.info("connections without a certificate are refused from now on")
            is_settled = is_known and not self.protection.offered
            await asyncio.sleep(tasks.until_tick_s(LOOK_S) if is_settled else FIRST_LOOK_S)

    async def _keep_founding(self, credentials: Credentials) -> None:
        """Store the founding for those who use this tracker's key."""
        founding = self._replica.machine.founding
        if founding is None or founding.id == self._kept_founding:
            return
        self._kept_founding = founding.id
        try:
            await asyncio.to_thread(known_founding.keep, credentials, founding.id)
        except (OSError, P2PError) as error:
            log.warning("the founding of the cluster was not stored: %s", error)

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()

    # -- while the tracker runs --------------------------------------------------------------------

    def set_mode(self, mode: str, deadline_s: float, answer: ReplyCallback) -> None:
        """Log a change of the cluster's identity mode (:class:`SetIdentity`), if the trackers are
        ready for it."""
        if self.mode is IdentityMode.REQUIRED:
            raise Conflict("this cluster requires certificates already; nothing was done")
        if mode == IdentityMode.REQUIRED:
            self._require_ready()
        packed = pack_operation(0, 0, 0, SetIdentity(mode).to_wire())
        self._replica.submit(packed, deadline_s, answer, op=SetIdentity.op)

    def _require_ready(self) -> None:
        """Raise :class:`Conflict` if requiring certificates would cut a member off from the
        others."""
        machine = self._replica.machine
        nodes = [one.node for one in self._links.allowed.in_force.configuration.members]
        for node in nodes:
            if not machine.has_certificate(node):
                raise Conflict(f"tracker {node} has no certificate; nothing was changed")
        own = self._links.config.node
        for node in nodes:
            if node not in (own, *self._links.secure):
                raise Conflict(
                    f"tracker {own} has no TLS connection to {node}; nothing was changed"
                )

    def obtain(self, line: str, answer: ReplyCallback) -> None:
        """Get credentials, and use them from now on: :class:`ObtainIdentity`. ``answer`` is called
        once."""
        if self._replica.machine.settings.identity is IdentityMode.OFF:
            raise Conflict("identity is not offered in this cluster; nothing was done")
        parsed = JoinToken.parse(line) if line else None
        self._keep(self._loop.create_task(self._obtain(parsed, answer)))

    async def _obtain(self, line: JoinToken | None, answer: ReplyCallback) -> None:
        try:
            async with self._obtaining:
                if self.protection.credentials is None:
                    made = await asyncio.to_thread(_obtain, self._directory, self._links, line)
                    self._make_authorities(made)
                    self.protection.use(made)
                    self.start()
                    log.info("accepts connections with and without a certificate from now on")
            answer({"ok": {}}, NOWHERE)
        except P2PError as error:
            answer(error.to_wire(), NOWHERE)
        except OSError as error:
            answer(LocalError(f"the certificate was not stored: {error}").to_wire(), NOWHERE)


def _obtain(directory: Path, links: TcpLinks, line: JoinToken | None) -> Credentials:
    """Return this tracker's credentials: stored ones, new ones from joining with ``line``, or those
    of a new identity. Run it in a thread, as it blocks and its imports are slow."""

    node = links.config.node
    if (found := Credentials.found(directory)) is not None:  # by an interrupted attempt
        return found
    protection.offer(directory)
    if line is None:
        found_identity(directory, node)
        return Credentials(directory)
    return join_as_tracker(line, directory, node, JOIN_S)
