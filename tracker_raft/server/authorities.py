"""Holds this tracker's certificate authorities, and replaces them when the cluster does.

Rules
-----
* Private keys of new authorities go from tracker to tracker, over their links, and nowhere else. A
  link proves which key the other tracker owns. The log says whose key that is; its certificate does
  not count, because a removed tracker could have issued it.
* What arrives is compared with the hashes in the log, so it does not matter who sent it.
* A step that fails is repeated a second later, by this run of the process or by the next.

:mod:`tracker_raft.machine.access.rollover` has the steps of all trackers together,
:mod:`tracker_raft.identity.rollover` those of one.
"""

from __future__ import annotations

import asyncio
import datetime
import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from tracker_raft.errors import BadRequest, Conflict, Damaged, LocalError, P2PError, Unavailable
from tracker_raft.identity import rollover
from tracker_raft.identity.credentials import Credentials, Trust, certificates_in
from tracker_raft.identity.issuer import Issuer
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.renewal import renew_own
from tracker_raft.identity.rollover import Ids, RolloverTask
from tracker_raft.machine.access.rollover import ACCEPTED_MS, Rollover
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.rollover import (
    AdvanceRollover,
    BeginRollover,
    RolloverStep,
    RotateMode,
)
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.proposals.pending import NOWHERE, ReplyCallback
from tracker_raft.raft.replica import Replica
from tracker_raft.raft.transport.links import TcpLinks
from tracker_raft.server.own_certificate import utc
from tracker_raft.support.system import tasks

log = logging.getLogger(__name__)

LOOK_S: Final = 1.0
"""The interval at which the tracker checks for its next step in replacing the authorities."""
SUBMIT_S: Final = 10.0


class Authorities:
    """The certificate authorities for trackers and for clients, with their private keys."""

    def __init__(self, credentials: Credentials, replica: Replica, links: TcpLinks) -> None:
        """Load the authorities from the directory of ``credentials``. Raises :class:`Damaged` or
        :class:`LocalError` if the keys cannot be used."""
        self._credentials = credentials
        self._directory = credentials.directory
        self._replica = replica
        self._links = links
        links.on_authorities = self._received
        self._next = rollover.load_next(self._directory)
        """The new authorities that are stored but do not issue certificates yet."""
        self._certified_by: Ids | None = None
        """The new authorities that have certified this tracker in this run."""
        self._changing = asyncio.Lock()
        """The lock that is held while the files of the credentials change."""
        self._making = asyncio.Lock()
        """The lock that is held while new authorities are made or stored."""
        self._beginning: set[asyncio.Task[None]] = set()
        self._arrived: Issuer | None = None
        """The new authorities that another tracker sent, until they are stored."""
        self.issuer = Issuer.load(self._directory)

    async def certify_self(self, now: datetime.datetime) -> None:
        """Renew the certificate of this tracker: by a new authority as soon as it is there. Raises
        ``OSError``, :class:`Damaged` or :class:`LocalError`."""
        async with self._changing:
            wanted, following = self._replica.machine.rollover.last, self._next
            place = self._directory
            if wanted and following and following.ids == wanted.authorities != self.issuer.ids:
                place /= rollover.NEXT
            own = self._directory, self._credentials.principal
            await asyncio.to_thread(renew_own, place, *own, now)
            self._credentials.reload()

    # -- what operators ask for -------------------------------------------------------------------

    def rotate(self, mode: str, deadline_s: float, answer: ReplyCallback) -> None:
        """Begin or finish replacing the authorities (:class:`RotateAuthorities`), and call
        ``answer`` once. Raises as :meth:`Replica.submit`, and then does not call it."""
        if mode == RotateMode.FINISH:
            last = self._replica.machine.rollover.last
            if last is None:
                raise Conflict("the authorities were never replaced; nothing was done")
            self._submit(
                AdvanceRollover(last.trackers, RolloverStep.FINISH.value), deadline_s, answer
            )
            return
        begin = self._begin(mode == RotateMode.NOW, deadline_s, answer)
        task = asyncio.get_running_loop().create_task(begin)
        self._beginning.add(task)
        task.add_done_callback(self._beginning.discard)

    async def _begin(self, urgent: bool, deadline_s: float, answer: ReplyCallback) -> None:
        try:
            async with self._making:
                # Otherwise a tracker that was just removed could still count as a member.
                await self._catch_up(deadline_s)
                last, ready = self._replica.machine.rollover.last, self._next
                begun = last and ready and ready.ids == last.authorities and not last.issued_ms
                if begun and not urgent:
                    answer({"ok": {}}, NOWHERE)  # the same request again: it is under way
                    return
                made = self.issuer.successor()
                # Stored before the log names them: nobody else has the keys yet.
                await asyncio.to_thread(rollover.store_next, self._directory, made)
                self._next = made
                wanted = BeginRollover(*made.ids, self._members(), urgent)
                # Until the log has decided, others must not take the place of these.
                logged = asyncio.get_running_loop().create_future()
                self._submit(wanted, deadline_s, lambda *reply: logged.set_result(reply))
                answer(*await logged)
        except P2PError as error:
            answer(error.to_wire(), NOWHERE)
        except OSError as error:
            why = f"the new authorities were not stored, nothing was done: {error}"
            answer(LocalError(why).to_wire(), NOWHERE)

    async def _catch_up(self, deadline_s: float) -> None:
        """Wait until this tracker knows all that was logged before. Raises :class:`P2PError`."""
        done: asyncio.Future[P2PError | None] = asyncio.get_running_loop().create_future()
        self._replica.read(Level.LINEARIZABLE, 0, deadline_s, done.set_result)
        if (error := await done) is not None:
            raise error

    def _members(self) -> tuple[str, ...]:
        return tuple(one.node for one in self._links.allowed.in_force.configuration.members)

    def _submit(
        self, operation: Operation, deadline_s: float, done: ReplyCallback = lambda reply, at: None
    ) -> None:
        packed = pack_operation(0, 0, 0, operation.to_wire())
        self._replica.submit(packed, deadline_s, done, own=True, op=operation.op)

    def require_ready(self, role: str) -> None:
        """Raise :class:`Unavailable` if nobody should get a certificate with ``role`` now: it would
        be one by the old authorities, and with their keys for a new tracker."""
        wanted = self._replica.machine.rollover.last
        if wanted is None or wanted.authorities == self.issuer.ids:
            return
        if wanted.issued_ms or role == AccessRole.TRACKER:
            raise Unavailable("the trackers are getting new authorities; nothing was issued yet")

    def status(self) -> dict[str, Any]:
        """Return the ``status`` fields on the trackers' authority and the progress of its
        replacement."""
        return {
            "id": self.issuer.trackers.id.hex(),
            "ends": self.issuer.trackers.expires.isoformat(),
            "earlier": len(certificates_in(self.issuer.accepted[Trust.TRACKERS])) - 1,
            "rollover": self._progress(),
        }

    def _progress(self) -> dict[str, Any] | None:
        """Return the progress of replacing the authorities, or None if no replacement is under
        way."""
        machine = self._replica.machine
        last = machine.rollover.last
        if last is None or last.is_finished(machine.time_ms):
            return None
        issued = bool(last.issued_ms)
        return {
            "id": last.trackers.hex(),
            "lacking": () if issued else machine.rollover.lacking(self._members()),
            "ends_ms": last.ends_ms - machine.time_ms if issued else None,
            "clients": machine.clients_issued_before(last.issued_ms) if issued else None,
        }

    # -- what the log asks for --------------------------------------------------------------------

    async def keep_current(self) -> None:
        """Do this tracker's steps in each replacement of the authorities, until cancelled."""
        while True:
            try:
                await self._keep_arrived()
                if (wanted := self._replica.machine.rollover.last) is not None:
                    await self._go_on(wanted)
            except (OSError, P2PError) as error:
                log.error("the new authorities are not in use yet: %s", error)
            await asyncio.sleep(tasks.until_tick_s(LOOK_S))

    async def _keep_arrived(self) -> None:
        """Store the authorities that another tracker sent, if the log still names them. The check
        matters, as they may overwrite the only copy of keys that were made here meanwhile."""
        arrived, self._arrived = self._arrived, None
        if arrived is None:
            return
        async with self._making:
            if self._next is not None and self._next.ids != self.issuer.ids:
                await self._catch_up(asyncio.get_running_loop().time() + SUBMIT_S)
            wanted = self._replica.machine.rollover.last
            if wanted is not None and wanted.authorities == arrived.ids:
                await asyncio.to_thread(rollover.store_next, self._directory, arrived)
                self._next = arrived

    async def _go_on(self, wanted: Rollover) -> None:
        machine = self._replica.machine
        if not wanted.issued_ms or wanted.ends_ms > machine.time_ms:
            self._hand_out(wanted)
        if (
            not wanted.issued_ms
            and self._replica.leads
            and not machine.rollover.lacking(self._members())
        ):
            self._advance(wanted, RolloverStep.ISSUE)
        own = self._credentials.principal
        match rollover.task_for(
            wanted.authorities,
            self.issuer,
            self._next,
            holds=own.key in wanted.holders.split(),
            issued=bool(wanted.issued_ms),
            finished=wanted.is_finished(machine.time_ms),
        ):
            case RolloverTask.HOLD:
                if self._certified_by != wanted.authorities:
                    await self.certify_self(utc())
                    self._certified_by = wanted.authorities
                self._advance(wanted, RolloverStep.HOLD, own.key)
            case RolloverTask.ISSUE:
                urgent = wanted.is_finished(machine.time_ms)
                await self._change(partial(rollover.issue_by_next, self._directory, alone=urgent))
                log.info("certificates are issued by the new authorities from now on")
            case RolloverTask.FORGET:
                # At the regular end no other certificate is valid any more.
                early = wanted.ends_ms < wanted.issued_ms + ACCEPTED_MS
                await self._change(partial(rollover.accept_own_only, self._directory), close=early)
                log.info("certificates by earlier authorities are no longer accepted")

    async def _change(self, work: Callable[[], None], *, close: bool = True) -> None:
        """Run ``work`` in a thread to change the credential files, and then reload them. ``close``
        is passed to :meth:`Credentials.reload`."""
        async with self._changing:
            await asyncio.to_thread(work)
            self._credentials.reload(close=close)
            self.issuer = Issuer.load(self._directory)

    def _advance(self, wanted: Rollover, step: RolloverStep, key: str = "") -> None:
        deadline_s = asyncio.get_running_loop().time() + SUBMIT_S
        self._submit(AdvanceRollover(wanted.trackers, step.value, key), deadline_s)

    # -- between trackers -------------------------------------------------------------------------

    def _hand_out(self, wanted: Rollover) -> None:
        """Send the keys of the new authorities to linked trackers that lack them."""
        both = self.issuer, self._next
        found = next((one for one in both if one and one.ids == wanted.authorities), None)
        if found is None:
            return
        machine = self._replica.machine
        files = Issuer.of(found.trackers, found.clients).files()
        for node in self._links.connected:
            key = self._links.key_of(node)  # a member with a new directory has a new key
            if key not in wanted.holders.split() and machine.rollover.may_hold(node, key):
                self._links.send(node, {"type": "authorities", "files": files})
        self._links.flush()

    def _received(self, message: Message) -> None:
        """Accept the authorities that another tracker sent, if they are the ones that the log
        names. Raises :class:`BadRequest`."""
        wanted = self._replica.machine.rollover.last
        try:
            found = Issuer.parse(
                {str(name): bytes(data) for name, data in message["files"].items()}
            )
        except (KeyError, TypeError, AttributeError, ValueError, Damaged) as error:
            raise BadRequest(f"invalid keys of authorities: {error}") from None
        known = {one.ids for one in (self.issuer, self._next) if one}
        if wanted is not None and found.ids == wanted.authorities and found.ids not in known:
            self._arrived = found
