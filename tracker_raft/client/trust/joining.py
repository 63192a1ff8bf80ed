"""Joins a cluster: turns a join token into credentials.

Steps
-----
1. Make a key. It is stored first, so an interrupted attempt continues with the same key and uses
   the token once.
2. Ask any tracker of the token for the certificates of the cluster's authorities, by TLS that
   verifies nothing. Nothing is sent that an impostor could use.
3. Compare the hash of the trackers' authority with the token.
4. Connect again, now accepting only trackers of that authority, and send the secret.

All of it happens under the lock of the directory, so joins at the same time leave one identity.
"""

from __future__ import annotations

import hashlib
import logging
import random
import shutil
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import Any

from tracker_raft.client.decoding import decode_key, read_reply
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.clocks import ask_unverified
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost, PinnedTls
from tracker_raft.client.transport.interruption import require_uninterrupted
from tracker_raft.client.transport.requester import Requester
from tracker_raft.client.trust.renewing import RENEW_S, invalid, redate, renew_by_key
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import (
    Conflict,
    Damaged,
    Forbidden,
    LocalError,
    NoTracker,
    OutcomeUnknown,
    P2PError,
    Unavailable,
)
from tracker_raft.identity import credentials, known_founding, signer_trust
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.identity.join_token import ADDRESSES_MAX, JoinToken
from tracker_raft.identity.locking import locked
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.protection import offer
from tracker_raft.protocol.access import Enroll, RenewCertificate
from tracker_raft.protocol.failure_phrases import LAPSED, NOTHING_ISSUED
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.trackers import Ping
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.late_imports import LATE_IMPORT

log = logging.getLogger(__name__)

JOIN_S = 20.0
MOVED_S = 3.0
"""The time in which trackers must answer at new addresses, for a user who has joined already."""
PAUSE_S = 0.2


class OtherAuthority(Forbidden):
    """The trackers at the addresses of a join token belong to another cluster. A repeat helps only
    with a token of that one."""


class Joined(Enum):
    """What :func:`ensure_joined` did."""

    NEW = auto()
    ALREADY = auto()
    RENEWED = auto()
    """The certificate was renewed for the same key, and the join token was not used."""
    MOVED = auto()
    """The trackers have new addresses, which were saved. The join token was not used."""
    RETURNED = auto()
    """The key had lapsed, and the token admitted it again."""
    REPLACED = auto()
    """The cluster refused the old key, so the token admitted a new one."""
    SWITCHED = auto()
    """The token admitted the same key to another founding of the cluster."""


def ensure_joined(
    line: JoinToken, directory: Path, name: str, deadline_s: float = JOIN_S
) -> tuple[Credentials, Joined]:
    """Have a valid certificate of the token's cluster in ``directory``. Safe at every boot.

    A valid one needs no tracker. One that has expired, or is not valid yet, is renewed. A key that
    has lapsed joins again, and keeps its roles in namespaces. One that may have been revoked is
    replaced. Raises as :func:`join_cluster`, :class:`Conflict` for credentials of another cluster,
    :class:`Damaged`.
    """
    before = _usable(directory)
    if before is not None and before.is_of(line.authority) and before.is_valid():
        return before, Joined.ALREADY
    with locked(directory):
        before = _usable(directory)  # another process may have been faster
        if before is None:
            return join_cluster(line, directory, name, deadline_s=deadline_s), Joined.NEW
        if not before.is_of(line.authority):
            # The cluster may have replaced its authorities while this host was off.
            with suppress(P2PError):
                renew_by_key(before, line.trackers, Deadline(RENEW_S), ClientConfig())
            if not before.is_of(line.authority):
                raise Conflict(
                    f"{directory} has the certificate of {before.principal} in another cluster; "
                    f"nothing was done. To switch to the new cluster, add --replace"
                )
            return before, Joined.RENEWED
        if before.is_valid():
            return before, Joined.ALREADY
        if (how := restore_key(line, before, deadline_s)) is not None:
            return before, how
        line = replace(line, trust=before.signer_trust)  # its owner may have changed it
        return join_cluster(line, directory, name, deadline_s=deadline_s), Joined.REPLACED


def follow_line(line: JoinToken, own: Credentials) -> bool:
    """Save the addresses of ``line`` if none of them is known, and its cluster answers there. The
    trackers have moved then, and their members keep their keys. Returns whether it saved them."""
    saved = own.trackers()
    if not set(saved).isdisjoint(line.trackers):
        return False
    try:
        _authority(line, Deadline(MOVED_S), ClientConfig())
        own.keep_trackers(map(str, [*line.trackers, *saved][:ADDRESSES_MAX]))
    except P2PError:  # a service may repeat an old token at every start
        return False
    return True


def restore_key(line: JoinToken, own: Credentials, deadline_s: float = JOIN_S) -> Joined | None:
    """Get a new certificate for the key of ``own``, and use ``line`` only if that has lapsed.
    Returns None if the key may have been revoked. Raises as :func:`join_cluster`."""
    trackers = tuple(dict.fromkeys([*line.trackers, *own.trackers()]))
    # This clock may be the wrong one, as early in a boot. That must not stop a service.
    is_early = not own.is_valid() and not own.has_expired()
    limit_s = min(deadline_s, RENEW_S) if is_early else deadline_s
    try:
        renew_by_key(own, trackers, Deadline(limit_s), ClientConfig())
    except Forbidden as refusal:
        if is_early and NOTHING_ISSUED not in refusal.message:
            return _stays_early(own, refusal)
        if LAPSED not in refusal.message:
            return None
    except (Unavailable, OutcomeUnknown) as error:
        if not is_early:
            raise
        return _stays_early(own, error)
    else:
        _check_dates(own)
        return Joined.RENEWED
    key = credentials.read(own.directory / credentials.KEY)
    files, *_ = _admit(line, key, own.principal.name, False, Deadline(deadline_s))
    own.renewed(files[credentials.CERTIFICATE], {trust: files[trust] for trust in Trust})
    own.keep_trackers(files[credentials.ADDRESSES].decode().split())
    _check_dates(own)
    return Joined.RETURNED


def _stays_early(own: Credentials, error: P2PError) -> Joined:
    log.warning("%s by this machine's clock, and was not renewed: %s", invalid(own), error)
    return Joined.ALREADY


def _check_dates(own: Credentials) -> None:
    """Replace a new certificate that a wrong clock has dated, or warn and name that clock."""
    try:
        why = redate(own, own.trackers(), Deadline(RENEW_S))
    except P2PError as error:
        why = f"{invalid(own)} by this machine's clock, and was not renewed: {error}"
    if why:
        log.warning("%s", why)


def _usable(directory: Path) -> Credentials | None:
    """The credentials in ``directory``, if there are any. Raises :class:`Damaged`."""
    try:
        found = Credentials.found(directory)
        if found is not None:
            found.client(Trust.TRACKERS)
    except Damaged as error:
        raise Damaged(f"{error.message}. 'join --replace TOKEN' makes a new identity") from None
    return found


def join_cluster(
    line: JoinToken,
    directory: Path,
    name: str,
    *,
    tracker: bool = False,
    deadline_s: float = JOIN_S,
) -> Credentials:
    """Join with ``line`` as ``name``, and replace ``directory`` by one with the new credentials.

    With ``tracker``, join as a tracker and not as a client. Raises :class:`Forbidden` if the token
    is for the other kind or is not valid any more, or if its trackers belong to another cluster.
    Raises :class:`NoTracker` if none answers. The same call may then be repeated.
    """
    with locked(directory):
        return _enroll(line, directory, _next_key(directory), name, Deadline(deadline_s), tracker)


def reach(line: JoinToken, deadline_s: float) -> None:
    """Wait until a tracker of the token's cluster answers, and send it nothing. Raises
    :class:`NoTracker` and :class:`OtherAuthority`."""
    _authority(line, Deadline(deadline_s), ClientConfig())


def join_with_key(
    line: JoinToken, directory: Path, key: bytes, name: str, deadline_s: float
) -> Credentials:
    """Join as :func:`join_cluster`, with a given ``key``, into a directory of this process."""
    return _enroll(line, directory, key, name, Deadline(deadline_s))


def rejoin(line: JoinToken, directory: Path, key: bytes, deadline_s: float) -> Credentials:
    """Get the credentials of a ``key`` that has joined before, without using the token. Raises
    :class:`Forbidden` if the cluster refuses that key, and otherwise as :func:`join_cluster`."""
    with LATE_IMPORT:
        from tracker_raft.identity.authority import request_for  # as in _next_key
    operation = RenewCertificate(request_for(key))
    reply, _ = _call(line, operation, Deadline(deadline_s))
    files = read_reply(operation, reply, lambda body: _files_of(body, line.trackers))
    credentials.install(directory, {credentials.KEY: key, **files})
    return Credentials(directory)


def join_instead(line: JoinToken, directory: Path, name: str) -> tuple[Credentials, Joined]:
    """Join as :func:`join_cluster`, whichever founding the machine has known.

    Between two foundings with the same authorities, the key stays. The user may come back, and only
    that key owns their namespaces.
    """
    with locked(directory):
        deadline = Deadline(JOIN_S)
        enroll = partial(_enroll, line, directory, name=name, deadline=deadline, chooses=True)
        if (key := _key_in_other_founding(line, directory, deadline)) is not None:
            with suppress(Forbidden):  # it may be revoked here
                return enroll(key), Joined.SWITCHED
        return enroll(_next_key(directory)), Joined.NEW


def _key_in_other_founding(line: JoinToken, directory: Path, deadline: Deadline) -> bytes | None:
    """Return the key in ``directory`` if it has the authority of ``line``, but not its founding."""
    try:
        own = _usable(directory)
    except Damaged:
        return None
    if own is None or not own.is_of(line.authority):
        return None
    if not (known := known_founding.kept_by(own).id):
        return None
    _, met = _call(line, Ping(), deadline)
    return None if met in (0, known) else credentials.read(directory / credentials.KEY)


def _next_key(directory: Path) -> bytes:
    """Return a new key for ``directory``, or the one that an interrupted attempt has stored."""
    # Imported here: it is slow, and only joining needs it.
    with LATE_IMPORT:
        from tracker_raft.identity.authority import new_key
    kept = credentials.staging(directory) / credentials.KEY
    if kept.exists():
        return credentials.read(kept)
    credentials.write(kept, key := new_key())
    return key


def _enroll(
    line: JoinToken,
    directory: Path,
    key: bytes,
    name: str,
    deadline: Deadline,
    tracker: bool = False,
    chooses: bool = False,
) -> Credentials:
    files, reply, founding = _admit(line, key, name, tracker, deadline)
    if founding:
        files[known_founding.FILE_NAME] = known_founding.KeptFounding(founding, chooses).file
    if line.trust is not signer_trust.SignerTrust.PINNED:
        files[signer_trust.FILE_NAME] = line.trust.file
    if tracker and reply.body.get("offered") is True:
        offer(directory)
    credentials.install(directory, {credentials.KEY: key, **files})
    joined = Credentials(directory)
    if not tracker:  # a tracker renews its own certificate
        _check_dates(joined)
    return joined


def _admit(
    line: JoinToken, key: bytes, name: str, tracker: bool, deadline: Deadline
) -> tuple[dict[str, bytes], Reply, int]:
    """Use ``line`` for ``key``. Return the files of the new credentials, the reply, and the id of
    the cluster's founding."""
    with LATE_IMPORT:
        from tracker_raft.identity.authority import request_for  # as in _next_key
    operation = Enroll(line.secret, request_for(key), name, tracker)
    reply, founding = _call(line, operation, deadline)
    files = read_reply(operation, reply, lambda body: _files_of(body, line.trackers))
    return files, reply, founding


def _call(line: JoinToken, operation: Operation, deadline: Deadline) -> tuple[Reply, int]:
    """Send ``operation`` to the trackers of ``line``, without a certificate. Return the reply and
    the id of their founding."""
    config = ClientConfig()
    authority = _authority(line, deadline, config)
    requester = Requester(
        line.trackers, config, random.Random(), time.monotonic, PinnedTls(authority)
    )
    try:
        return requester.call(operation, deadline), requester.founding.id
    finally:
        requester.close()


def join_as_tracker(
    line: JoinToken, directory: Path, node: str, deadline_s: float = JOIN_S
) -> Credentials:
    """Join with ``line`` as tracker ``node``. Raises as :func:`join_cluster`, and
    :class:`LocalError` if the token names another one; then no credentials are kept."""
    joined = join_cluster(line, directory, node, tracker=True, deadline_s=deadline_s)
    owner = joined.principal
    if (owner.role, owner.name) == (AccessRole.TRACKER, node):
        return joined
    with suppress(OSError):
        shutil.rmtree(directory)
    raise LocalError(
        f"the join token is for {owner.role} {owner.name}, expected tracker {node}; nothing was "
        f"started. Ask an operator for one from 'invite --as tracker'"
    )


def _files_of(body: Mapping[str, Any], trackers: tuple[Address, ...]) -> dict[str, bytes]:
    """Return the credential files for :func:`credentials.install`, from the reply to ``enroll``."""
    addresses = dict.fromkeys([*map(str, trackers), *map(str, body["addresses"])])
    files = {
        credentials.CERTIFICATE: decode_key(body, "certificate", bytes),
        Trust.TRACKERS.value: decode_key(body, "trackers", bytes),
        Trust.CLIENTS.value: decode_key(body, "clients", bytes),
        credentials.ADDRESSES: "".join(f"{one}\n" for one in addresses).encode(),
        credentials.FORMER: credentials.former_file(one.hex() for one in body.get("former", ())),
    }
    if "trackers_key" in body:
        files[Trust.TRACKERS.key_name] = decode_key(body, "trackers_key", bytes)
        files[Trust.CLIENTS.key_name] = decode_key(body, "clients_key", bytes)
    return files


def _authority(line: JoinToken, deadline: Deadline, config: ClientConfig) -> bytes:
    """The DER certificate of the trackers' authority, from any tracker that has the one in the
    line."""
    said: dict[Address, str] = {}
    while True:
        others = []
        for address in line.trackers:
            try:
                found = _ask_authority(address, deadline.within(config.attempt_timeout_s), config)
            except ConnectionLost as lost:
                if address not in said or not deadline.over:  # else the deadline cut it short
                    said[address] = f"{address} {lost}"
                continue
            for authority in found:
                if hashlib.sha256(authority).digest() == line.authority:
                    return authority
            others.append(str(address))
        if others:
            raise OtherAuthority(
                f"{', '.join(others)}: another authority than that of the join token; the secret "
                f"was not sent. If the cluster has replaced its authorities since, ask an "
                f"operator for a new token. Otherwise this is another cluster, or an attacker is "
                f"impersonating it"
            )
        require_uninterrupted()
        if deadline.left_s() <= PAUSE_S:
            story = "; ".join(said.values())
            raise NoTracker(
                f"no tracker of the join token answers in {deadline.seconds:g} s: {story}"
            )
        time.sleep(PAUSE_S)


def _ask_authority(address: Address, deadline: Deadline, config: ClientConfig) -> tuple[bytes, ...]:
    """The DER certificates that a tracker says are of its authority, and of those before that still
    count.

    Raises :class:`ConnectionLost`, or the error that it answered.
    """
    said = ask_unverified(address, deadline, config)
    try:
        return credentials.certificates_in(said["trackers"])
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        raise ConnectionLost("sent no valid certificate of its authority") from error
