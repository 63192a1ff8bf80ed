"""Keeps the credentials of this tracker current while it runs, and logs whose they are."""

from __future__ import annotations

import asyncio
import datetime
import logging
import random
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress

from tracker_raft.errors import P2PError
from tracker_raft.identity.authority import date_problem
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.identity.renewal import renew_own, renewal_due
from tracker_raft.identity.validity import date_of
from tracker_raft.protocol.access import TRACKER_DAYS, RenewKey
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.operation_list import SINCE
from tracker_raft.raft.proposals.pending import Position, Reply
from tracker_raft.raft.replica import Replica
from tracker_raft.support.system import real_time, tasks

log = logging.getLogger(__name__)

RECORD_S = 86_400.0
"""How far the logged expiry of this tracker's certificate may lag behind the real one before the
key is logged again."""
SUBMIT_S = 10.0
LOOK_S = 1.0
"""The interval between checks of whether the certificate needs renewal. It is short because nobody
can connect between the correction of a wrong clock and the renewal."""
RETRY_S = 60.0
"""The pause after a renewal that has failed."""


ADDRESSES_S = 10.0
"""The interval between checks of whether the trackers' addresses have changed."""


def utc() -> datetime.datetime:
    return datetime.datetime.fromtimestamp(real_time.time(), datetime.UTC)


async def keep_valid(
    credentials: Credentials,
    now: Callable[[], datetime.datetime] = utc,
    look_s: float = LOOK_S,
    renew: Callable[[datetime.datetime], Awaitable[None]] | None = None,
) -> None:
    """Renew the certificate of ``credentials`` whenever that is due, until cancelled.

    A certificate that was issued in the future is renewed too: the clock was wrong then, and others
    do not accept it. ``renew`` does the renewal, given the time. None uses the authority in the
    same directory.
    """
    jitter = random.random()
    _check_authority(credentials, now())
    while True:
        ends, pause_s = credentials.expires, tasks.until_tick_s(look_s)
        issued = ends - datetime.timedelta(days=TRACKER_DAYS)
        if not issued <= (moment := now()) < renewal_due(ends, TRACKER_DAYS, jitter):
            if not credentials.validity.covers(moment.timestamp()):
                log.warning(
                    "the certificate of this tracker is valid from %s to %s, and this machine's "
                    "clock shows %s. If that is wrong, correct it",
                    *map(date_of, (*credentials.validity, moment.timestamp())),
                )
            await _renew(credentials, moment, renew)
            _check_authority(credentials, moment)
            pause_s = RETRY_S if credentials.expires == ends else look_s
        await asyncio.sleep(pause_s)


def _check_authority(credentials: Credentials, now: datetime.datetime) -> None:
    """Log an error if the trackers' authority is not valid. No renewal mends that."""
    with suppress(P2PError, OSError):  # a renewal reports it
        present = ssl.DER_cert_to_PEM_cert(credentials.authorities(Trust.TRACKERS)[0])
        if problem := date_problem(present.encode(), now):
            log.error("nobody can connect: %s", problem)


async def keep_addresses(
    credentials: Credentials, trackers: Callable[[], list[str]], look_s: float = ADDRESSES_S
) -> None:
    """Store the addresses of all trackers whenever they have changed, until cancelled. Commands on
    this machine then find the cluster while this tracker is down."""
    stored: list[str] = []
    while True:
        if (found := trackers()) != stored:
            try:
                await asyncio.to_thread(credentials.keep_trackers, found)
            except (OSError, P2PError) as error:
                log.warning("the addresses of the trackers were not stored: %s", error)
            stored = found
        await asyncio.sleep(tasks.until_tick_s(look_s))


async def _renew(
    credentials: Credentials,
    now: datetime.datetime,
    renew: Callable[[datetime.datetime], Awaitable[None]] | None,
) -> None:
    place = credentials.directory
    try:
        if renew is not None:
            await renew(now)
        else:
            await asyncio.to_thread(renew_own, place, place, credentials.principal, now)
            credentials.reload()
    except (OSError, P2PError) as error:
        ends = credentials.expires
        log.error("the certificate of this tracker ends at %s and was not renewed: %s", ends, error)
    else:
        log.info("renewed the certificate of this tracker; it ends at %s", credentials.expires)


class OwnKey:
    """Records this tracker's key in the log, so that operators can see and revoke it. A tracker
    renews its certificate without asking, so nothing else would record it."""

    def __init__(self, credentials: Credentials, replica: Replica) -> None:
        self._credentials = credentials
        self._replica = replica
        self._in_flight = False

    def record(self) -> bool:
        """Log the key if the log does not know of its newest certificate. Returns whether the log
        knows the key; call this again and again."""
        machine, owner = self._replica.machine, self._credentials.principal
        known_s = machine.key_left_ms(owner.key) / 1000
        if (
            not self._in_flight
            and self._replica.leader is not None
            and machine.version >= SINCE[RenewKey.op]
            and not machine.is_revoked(owner.key)
            and known_s + RECORD_S < self._credentials.left_s()
        ):
            operation = RenewKey(owner.key, str(owner.role), owner.name)
            deadline_s = asyncio.get_running_loop().time() + SUBMIT_S
            packed = pack_operation(0, 0, 0, operation.to_wire())
            self._replica.submit(packed, deadline_s, self._recorded, own=True, op=operation.op)
            self._in_flight = True
        return known_s > 0

    def _recorded(self, reply: Reply, at: Position) -> None:
        self._in_flight = False
