"""Renews the certificate of a client while it is used.

Trackers say in their hello which authorities count. A client that knows others renews its
certificate soon, and gets theirs with it. If it comes too late, the trackers refuse its
certificate. Then it connects without one: they know its key, and the request for a certificate
proves that it owns that key.

A certificate from a tracker whose clock was wrong is renewed in the same way (:func:`redate`).
Peers refuse it even while a connection to a tracker lasts, so each call looks at its dates.
"""

from __future__ import annotations

import logging
import random
import threading
from collections.abc import Mapping, Sequence
from typing import Any

from tracker_raft.client.decoding import decode_key, read_reply
from tracker_raft.client.transport import interruption
from tracker_raft.client.transport.clocks import read_clocks
from tracker_raft.client.transport.deadline import Clock, Deadline
from tracker_raft.client.transport.dial import PinnedTls, TlsClient
from tracker_raft.client.transport.requester import Requester
from tracker_raft.client.trust.addresses import after_renewal
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import Busy, OutcomeUnknown, P2PError, Unavailable
from tracker_raft.identity import credentials, own_clusters
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.renewal import renewal_due
from tracker_raft.identity.validity import SET_CLOCK, date_of
from tracker_raft.protocol.access import RenewCertificate
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.late_imports import LATE_IMPORT

log = logging.getLogger(__name__)

LOOK_S = 600.0
"""The time between two checks whether the certificate needs renewal."""
RENEW_S = 5.0
"""The time allowed for renewing the certificate, which delays one call."""
REDATE_S = 5.0
"""The time between two attempts to replace a certificate that is not valid by this clock."""


class CertificateRenewal:
    """Renews a client's certificate when that is due. It does so after a successful call, so the
    trackers are known to answer, and even a short command renews.

    It is thread-safe. Trackers renew their certificates by themselves.
    """

    def __init__(
        self, own: Credentials, requester: Requester, config: ClientConfig, clock: Clock
    ) -> None:
        self._own = own
        self._requester = requester
        self._config = config
        self._clock = clock
        self._look_s = self._redate_s = clock()
        self._has_warned = False
        self._busy = threading.RLock()
        """The lock that is held during a renewal. It is reentrant, because the request of a renewal
        may itself be refused."""
        self._announced = b""
        """The value by which a tracker's hello last identified the valid certificate authorities. A
        renewal is due if this client knows others."""
        requester.rotation.on_hello = self._greeted
        requester.renew = self._refused

    def _greeted(self, hello: Mapping[str, Any]) -> None:
        """Check the certificate after the next call if a tracker's ``hello`` announces other
        authorities."""
        found = hello.get("authorities")
        if type(found) is bytes and found != self._announced:
            self._announced, self._look_s = found, self._clock()

    def after_call(self) -> None:
        """Renew the certificate if that is due. This never raises, because the call has
        succeeded."""
        if not self._own.is_valid():
            self._redate()
        if self._clock() < self._look_s or not self._busy.acquire(blocking=False):
            return
        try:
            self._look_s = self._clock() + LOOK_S
            if self._is_due():
                self._own.reload()  # another process may have renewed it
            if self._is_due():
                _renew(self._own, self._requester, Deadline(RENEW_S))
        except (P2PError, OSError) as error:
            if interruption.is_interrupted():
                self._look_s = self._clock()  # the next call renews
                return
            ends = self._own.expires
            log.warning("the certificate ends at %s and was not renewed: %s", ends, error)
        finally:
            self._busy.release()

    def _redate(self) -> None:
        """Replace a certificate that is not valid by this machine's clock, or warn once."""
        if self._clock() < self._redate_s or not self._busy.acquire(blocking=False):
            return
        try:
            self._own.reload()  # another process may have renewed it
            why = redate(self._own, self._requester.rotation.addresses, Deadline(RENEW_S))
        except (P2PError, OSError) as error:
            why = f"{invalid(self._own)}, and was not renewed: {error}"
        finally:
            self._redate_s = self._clock() + REDATE_S
            self._busy.release()
        if why and not self._has_warned:
            log.warning("%s", why)
        self._has_warned = bool(why)

    def _is_due(self) -> bool:
        owner = self._own.principal
        if self._announced and self._announced != self._own.trusted:
            return True
        if owner.role is AccessRole.TRACKER:
            return False
        jitter = int(owner.key[:4], 16) / 0xFFFF
        due = renewal_due(self._own.expires, owner.role.days, jitter)
        return self._own.left_s() < (self._own.expires - due).total_seconds()

    def _refused(self, deadline: Deadline) -> bool:
        """Try to replace a certificate that the trackers refuse, and return whether there is a new
        one now. Raises :class:`Unavailable` if no tracker answers."""
        before = self._own.certificate
        if not interruption.acquire(self._busy, deadline):
            raise Busy("another thread is renewing the certificate")
        try:
            if self._own.certificate == before:
                self._own.reload()  # another process may have renewed it
            if self._own.certificate == before and not own_clusters.renew_here(self._own):
                trackers = self._requester.rotation.addresses
                limit = deadline.within(RENEW_S)
                renew_by_key(self._own, trackers, limit, self._config, self._clock)
                redate(self._own, trackers, limit)
        except Unavailable, OutcomeUnknown:
            raise
        except (P2PError, OSError) as error:
            log.info("the certificate is refused, and was not renewed: %s", error)
        finally:
            self._busy.release()
        return self._own.certificate != before


def redate(own: Credentials, trackers: Sequence[Address], deadline: Deadline) -> str:
    """Renew a certificate that is not valid by this machine's clock, at a tracker whose clock
    agrees with that. Return a warning that names the clocks if it stays invalid, and otherwise
    empty text. Raises as :func:`renew_by_key`."""
    if own.is_valid():
        return ""
    clocks = read_clocks(trackers, deadline)
    able = [at for at, one in clocks.items() if own.validity.misses_both(time.time(), one.now_s)]
    if able:
        nearest = min(able, key=lambda at: abs(clocks[at].ahead_s))
        renew_by_key(own, [nearest], deadline, ClientConfig())
    if own.is_valid():
        return ""
    wrong = "; ".join(dict.fromkeys(str(one) for one in clocks.values() if one.differs))
    cause = wrong or "the clock of this machine or of a tracker is wrong"
    return f"{invalid(own)}, so peers may refuse it: {cause}; {SET_CLOCK}"


def invalid(own: Credentials) -> str:
    """Say why the certificate of ``own`` is not valid by this machine's clock."""
    starts, ends = map(date_of, own.validity)
    state = f"ended on {ends}" if own.has_expired() else f"is not valid before {starts}"
    return f"the certificate of {own.principal.name} {state}"


def renew_by_key(
    own: Credentials,
    trackers: Sequence[Address],
    deadline: Deadline,
    config: ClientConfig,
    clock: Clock = time.monotonic,
) -> None:
    """Renew over a connection without a certificate. Raises :class:`Forbidden` if the key is
    revoked or unknown, or if the trackers belong to another cluster."""
    pinned = PinnedTls(*own.authorities(Trust.TRACKERS), own=own)
    requester = Requester(trackers, config, random.Random(), clock, pinned)
    try:
        _renew(own, requester, deadline)
    finally:
        requester.close()


def renew_by_certificate(
    own: Credentials, trackers: Sequence[Address], deadline: Deadline, config: ClientConfig
) -> None:
    """Renew with a certificate that is still valid. This works for a key that the trackers do not
    know, as after a restore. Raises :class:`P2PError`."""
    requester = Requester(trackers, config, random.Random(), time.monotonic, TlsClient(own))
    try:
        _renew(own, requester, deadline)
    finally:
        requester.close()


def _renew(own: Credentials, requester: Requester, deadline: Deadline) -> None:
    if own.principal.role is AccessRole.TRACKER:
        return
    # Imported here: it is slow, and rarely needed.
    with LATE_IMPORT:
        from tracker_raft.identity.authority import request_for
    request = request_for(credentials.read(own.directory / credentials.KEY))
    operation = RenewCertificate(request)
    reply = requester.call(operation, deadline)
    certificate, authorities, trackers = read_reply(operation, reply, _read)
    own.renewed(certificate, authorities)
    own.keep_trackers(after_renewal(own.trackers(), trackers, requester.rotation.in_use))


def _read(body: Mapping[str, Any]) -> tuple[bytes, dict[Trust, bytes], list[str]]:
    authorities = {
        Trust.TRACKERS: decode_key(body, "trackers", bytes),
        Trust.CLIENTS: decode_key(body, "clients", bytes),
    }
    for certificates in authorities.values():
        credentials.certificates_in(certificates)
    return decode_key(body, "certificate", bytes), authorities, [*map(str, body["addresses"])]
