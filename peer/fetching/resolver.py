"""Resolves a name to a content id, and checks who signed it.

Rules
-----
* An id that the store has needs no tracker.
* A name is looked up at the trackers. The host records each verified answer as a *binding*.
* If the store has what a name meant last, that binding is used, with a warning, once the trackers
  have been silent for :data:`SILENCE_S`. That time counts for the whole host. A call with less time
  uses the binding shortly before its deadline.
* If the trackers refuse a name, the resolver raises their error and removes the binding.
* A reference that is placed on this host with a limit means what its link gives, unless the request
  is ``fresh`` or the link has lapsed.

A host without a store has no bindings and no links, so only the look-up applies there.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from copy import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from peer.fetching import short_ids
from peer.fetching.hedged import hedged_lookup
from peer.tasks import Scope
from peer.trackers import Trackers
from peer.transfer.download.request import FetchRequest, Resolved
from peer.transfer.protocol.replies import checked_record
from tracker_raft.client.transport.outages import NO_ANSWER, are_reported
from tracker_raft.client.trust.decision import ANYBODY, Known, signers_of
from tracker_raft.client.trust.verification import Verification
from tracker_raft.errors import (
    BadRequest,
    Forbidden,
    NotFound,
    NotTrusted,
    P2PError,
    Refused,
    Unavailable,
)
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.protocol.fields import parse_content_hex, split_reference
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.units import duration
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.user_dirs import user_state

if TYPE_CHECKING:
    from peer.fetching.interfaces import Binding, HostRecords

REPLACED_MAX: Final = 3
"""The most times that a name is looked up again because a new version appeared while it was
verified."""
LOOKUP_MIN_S: Final = 0.001
SILENCE_S: Final = 10.0
"""How long the trackers must have been silent before a saved answer stands in for them."""
RESERVE_S: Final = 1.0
"""The part of a deadline that is kept for delivering the saved answer, if that is at most half."""
PATIENCE_S: Final = 1.0
"""The time of the first try of a look-up that has a saved answer to fall back on. It is the only
try in a long outage, so that a command then ends within 2 s."""
OUTAGE_S: Final = 10.0
OUTAGE_PATIENCE_S: Final = 0.25
"""The shorter first try that applies for :data:`OUTAGE_S` after they did not answer,
because a job may read many files by name."""
WARNED_MAX: Final = 1024
WARN_S: Final = 60.0
"""The shortest time between two warnings about one version."""

_log = logging.getLogger(__name__)


class Resolver:
    """Resolves names to content ids and checks their signatures, as the first step of a fetch.
    ``signed_by`` applies to requests that name no signer."""

    def __init__(
        self, trackers: Trackers, signed_by: str | Sequence[str], host: HostRecords, scope: Scope
    ) -> None:
        self._scope = scope
        self._trackers, self._signed_by, self._host = trackers, signed_by, host
        self._silent_s = -math.inf
        """When the trackers last failed to answer within :data:`PATIENCE_S`."""
        self._warned_s: dict[tuple[object, ...], float] = {}

    def resolve(self, request: FetchRequest) -> Resolved:
        """Resolve the request's name, content id or short id to a verified version. Raises
        :class:`NotFound` for an unknown name, :class:`NotTrusted`, and the errors of the
        trackers."""
        if (content := parse_content_hex(request.name)) is not None:
            return self._by_id(request, content)
        if digits := short_ids.digits_of(request.name):
            return self._by_name_or_digits(request, digits)
        return self.first(request, [request.name])

    def first(self, request: FetchRequest, names: Sequence[str]) -> Resolved:
        """Resolve the first of ``names`` that exists, in place of the name in ``request``."""
        known = {} if _needs_trackers(request) else {one: self._host.binding(one) for one in names}
        if request.offline:
            return self._last_known(request, [*known.values()], "offline")
        refusal: P2PError = NotFound("no name was given")
        for name in names:
            try:
                split_reference(name)
            except BadRequest as error:
                refusal = error
                continue
            try:
                if any(known.values()):
                    return self._answered_unless_silent(request, name)
                return self._answered(request, name, request.options.until_s)
            except NotFound as error:
                known.pop(name, None)
                refusal = error
            except NO_ANSWER:
                if not any(known.values()):
                    raise
                has_expired = (own := self._trackers.identity) is not None and own.has_expired()
                expired = " and the certificate has expired" if has_expired else ""
                return self._last_known(request, [*known.values()], f"no tracker answers{expired}")
        raise refusal

    def _answered_unless_silent(self, request: FetchRequest, name: str) -> Resolved:
        """Resolve ``name`` at the trackers, and give up when a saved answer may stand in. The short
        first try lets the host's other jobs count the silence while this one still waits."""
        began_s, limit_s = time.monotonic(), self._limit_s(request)
        patience_s = min(self._patience_s(), limit_s)
        try:
            return self._answered(request, name, began_s + patience_s)
        except NO_ANSWER:
            now_s = time.monotonic()
            if patience_s == PATIENCE_S:
                self._silent_s = now_s
            until_s = min(began_s + limit_s, now_s + SILENCE_S - self._host.silent_s())
            if until_s <= now_s:
                raise
        return self._answered(request, name, until_s)

    def _answered(self, request: FetchRequest, name: str, until_s: float | None) -> Resolved:
        """Resolve ``name`` at the trackers, but prefer the version of this host's link if that
        decides. The link is read after the trackers have answered, because it may move
        meanwhile."""
        record, distrust = self._look_up(name, until_s), None
        try:
            record = self.verified(record, name, request.signed_by, until_s)
        except NotTrusted as error:
            distrust = error
        linked = None if request.fresh else self._host.linked(name, named=record)
        if linked is not None and not _is_same(linked, record):
            linked = replace(linked, publishers_ms=record.publishers_ms)
            return self._by_link(request, name, linked, record)
        if distrust is not None:
            raise distrust
        return Resolved(name, record.content, record)

    def _by_link(
        self, request: FetchRequest, reference: str, linked: FileRecord, named: FileRecord
    ) -> Resolved:
        """Verify and return the version that this host has ``linked``, in place of the one that the
        trackers have ``named``."""
        signed_as = reference if linked.pointer else linked.versioned
        self._check(linked, signed_as, request.signed_by, earlier=True, is_stored=True)
        found = Resolved(reference, linked.content, linked, tag_version=named.version)
        if self._is_warning_due(reference, linked.version, named.version):
            _log.warning("%s: %s", reference, found.held_back)
        return found

    def _is_warning_due(self, *about: object) -> bool:
        now_s = time.monotonic()
        if now_s - self._warned_s.get(about, -math.inf) < (math.inf if are_reported() else WARN_S):
            return False
        if len(self._warned_s) >= WARNED_MAX:
            self._warned_s = {}
        self._warned_s[about] = now_s
        return True

    def _patience_s(self) -> float:
        in_outage = time.monotonic() - self._silent_s < OUTAGE_S
        return OUTAGE_PATIENCE_S if in_outage else PATIENCE_S

    def _limit_s(self, request: FetchRequest) -> float:
        """Return the most time that the trackers get of a request which this host can answer."""
        if (left_s := request.left_s) is None:
            return self._trackers.config.deadline_s
        return left_s - min(RESERVE_S, left_s / 2)

    def _last_known(
        self, request: FetchRequest, known: Sequence[Binding | None], cause: str
    ) -> Resolved:
        if (binding := next(filter(None, known), None)) is None:
            split_reference(request.name)
            raise Unavailable(
                f"{request.name} is not stored on this machine, and offline no tracker is asked. "
                f"Fetch it without --offline or P2P_OFFLINE"
            )
        # The list of publishers that this user remembers counts; no newer one is asked for.
        reference, record = binding.reference, replace(binding.record, publishers_ms=0)
        found, answer = None, self._host.last_answer(reference) or binding
        if (linked := self._host.last_linked(reference)) is not None:  # it may have moved meanwhile
            record = replace(linked, publishers_ms=0)
        signers = [one for one in signers_of(request.signed_by) if one != ANYBODY]
        if linked is not None and not _is_same(linked, answer.record):
            limited = replace(request, signed_by=signers)
            found = self._by_link(limited, reference, record, answer.record)
        else:
            # Checked as NAME@vN, it may be older than a version that was seen but never arrived.
            record = record if linked is None else replace(answer.record, publishers_ms=0)
            self._check(record, reference if signers else record.versioned, signers, is_stored=True)
        if self._is_warning_due(record.name, record.version):
            _log.warning(
                "%s: using v%d of %s from this machine, as verified %s ago",
                cause,
                record.version,
                reference,
                duration(binding.age_s),
            )
        found = found or Resolved(reference, record.content, record)
        return replace(found, age_s=binding.age_s, is_local=True)

    def _by_id(self, request: FetchRequest, content: bytes) -> Resolved:
        asked = content.hex()
        if request.signed_by:
            raise BadRequest(
                "a content id needs no signature; nothing was fetched. Omit --signed-by"
            )
        may_be_local = not _needs_trackers(request)
        if request.offline or (may_be_local and self._host.has(content)):
            record = request.known or self._host.record_of(content)
            return Resolved(asked, content, record, is_local=True)
        return Resolved(asked, content, request.known or self.record_of(request, content))

    def record_of(self, request: FetchRequest, content: bytes) -> FileRecord | None:
        """Return the trackers' record of a content id, or None if no name has that content."""
        try:
            with self._noting_silence():
                found = self._trackers.lookup(content, **_limit(request.options.until_s))
        except NotFound:
            return None  # it may be served without a name
        return checked_record(found, content.hex())

    def _by_name_or_digits(self, request: FetchRequest, digits: str) -> Resolved:
        """Resolve text that may be a name or the start of a content id.

        A name that looks like the id of another content is refused as ambiguous. Its publisher
        could otherwise mislead the users who mean that id.
        """
        text, named = request.name, None
        contents = self._host.starting_with(digits)
        try:
            until_s = request.options.until_s
            # An id cannot be out of date, so only a name waits for a long silence.
            if contents and not _needs_trackers(request) and self._host.binding(text) is None:
                until_s = time.monotonic() + min(self._patience_s(), self._limit_s(request))
            limited = replace(request, options=replace(request.options, until_s=until_s))
            with suppress(NotFound):
                named = self.first(limited, [text])
            if (whole := parse_content_hex(digits)) is not None:
                if named is None or (not named.is_local and self.record_of(request, whole)):
                    contents.add(whole)
            elif named is None or (not named.is_local and len(digits) == short_ids.SHOWN_CHARS):
                required = named is None and not contents
                contents |= self._published(request, digits, required=required)
        except NO_ANSWER:
            if _needs_trackers(request) or not (contents or named):
                raise
        content = short_ids.only(text, contents | ({named.content} if named else set()))
        if content is None:
            raise NotFound(
                f"no file {text!r}, and no content id begins with these digits; 'p2p-cluster ls' "
                f"lists both"
            )
        return named or self._by_id(request, content)

    def _published(self, request: FetchRequest, digits: str, *, required: bool) -> set[bytes]:
        found = set[bytes]()
        try:
            for content in short_ids.published(self._trackers, request.left_s):
                if content.hex().startswith(digits):
                    found.add(bytes(content))
        except short_ids.TooManyNames:
            if required:
                raise
        return found

    # -- answers of the trackers ------------------------------------------------------------------

    def verify(self, record: FileRecord, asked: str, signed_by: str | Sequence[str]) -> None:
        """Check that ``record``, which the trackers have just returned, is signed as the name
        ``asked`` requires. Then save it as this host's binding of that name. Raises
        :class:`NotTrusted`."""
        self._check(record, asked, signed_by)
        self._host.remember(asked, record)

    def note_published(self, record: FileRecord, tag: str | None) -> None:
        """Count a version that this user has just published as seen, so that an update after a
        restore spares its source. With pinned signers that would pin the user's own key."""
        own = self._trackers.identity
        if own is not None and own.signer_trust is SignerTrust.CLUSTER:
            with suppress(P2PError):
                self._check(record, record.name, ())
                if tag:  # only a look-up gives the signature of a tag
                    self._check(self._trackers.lookup(asked := f"{record.name}@{tag}"), asked, ())

    def seen_later(self, record: FileRecord, asked: str) -> Known | None:
        """See :meth:`~tracker_raft.client.trust.verification.Verification.seen_later`."""
        return None if self._verification is None else self._verification.seen_later(record, asked)

    def check_unsigned(self, record: FileRecord, signed_by: str | Sequence[str]) -> None:
        """Check that this host accepts the unsigned record of a name that is not published yet.
        This records nothing. Raises :class:`NotTrusted`."""
        self._check(record, record.name, signed_by)

    def check_staged(self, record: FileRecord) -> None:
        """Check the signature of a staged version, which may never be published. This records
        nothing. Raises :class:`NotTrusted`."""
        self._check(record, record.versioned, (), remember=False)

    def check_earlier(
        self, record: FileRecord, asked: str, signed_by: str | Sequence[str] = ()
    ) -> None:
        """Check the signature of a version that ``asked`` stood for earlier. This records only the
        signers. Raises :class:`NotTrusted`."""
        self._check(record, asked, signed_by, earlier=True)

    def check_kept(
        self, record: FileRecord, signed_by: str | Sequence[str], *, only_given: bool = False
    ) -> None:
        """Check the signature of a version that this host has verified before, and ask no tracker.
        ``only_given`` skips that unless the caller names signers. Raises :class:`NotTrusted`."""
        signers = signers_of(signed_by or self._signed_by)
        if ANYBODY not in signers and (signers or not only_given):
            self._check(replace(record, publishers_ms=0), record.versioned, signers, is_stored=True)

    def _check(
        self,
        record: FileRecord,
        asked: str,
        signed_by: str | Sequence[str],
        *,
        remember: bool = True,
        earlier: bool = False,
        is_stored: bool = False,
    ) -> None:
        signed_by = signed_by or self._signed_by
        if self._verification is not None:
            signers = signers_of(signed_by)
            self._verification.check(
                record, asked, signers, remember=remember, earlier=earlier, is_stored=is_stored
            )
        elif signed_by:
            raise BadRequest(
                "nothing is signed in a cluster without identity; nothing was fetched. Omit "
                "--signed-by"
            )

    def verified(
        self,
        record: FileRecord,
        asked: str,
        signed_by: str | Sequence[str],
        until_s: float | None = None,
    ) -> FileRecord:
        """Verify and return ``record``, or a newer one if the name has moved on meanwhile. See
        :meth:`peer.peer.Peer.verified`."""
        for _ in range(REPLACED_MAX):
            try:
                self.verify(record, asked, signed_by)
                return record
            except NotTrusted as distrust:
                try:
                    newest = self._look_up(asked, until_s)
                except Unavailable:
                    raise distrust from None
                if newest == record:
                    raise
                record = newest
        self.verify(record, asked, signed_by)
        return record

    def _look_up(self, asked: str, until_s: float | None) -> FileRecord:
        try:
            trackers, limit = self._trackers, _limit(until_s)
            is_hurried = limit.get("deadline_s", math.inf) <= PATIENCE_S
            with self._noting_silence():
                if is_hurried and trackers.endpoints:
                    record = hedged_lookup(self._scope, trackers, asked, **limit)
                else:
                    record = trackers.lookup(asked, **limit)
            return checked_record(record, asked)
        except NotFound:
            self._host.end(asked, whole_name="@" not in asked)
            raise
        except Forbidden:
            self._host.end(asked, whole_name=True)
            raise

    @contextmanager
    def _noting_silence(self) -> Iterator[None]:
        """Let the host record whether the trackers answer the request in the block."""
        began_s = time.monotonic()
        try:
            yield
        except NO_ANSWER:
            self._host.note_unanswered(time.monotonic() - began_s)
            raise
        except Refused:
            self._note_answer()
            raise
        self._note_answer()

    def _note_answer(self) -> None:
        self._silent_s = -math.inf
        self._host.note_answer()

    @cached_property
    def _verification(self) -> Verification | None:
        """The checker of signatures. None means that the cluster has no identity, so nothing is
        signed."""
        trackers, credentials = self._trackers, self._trackers.identity

        def lists(*given: Any, **named: Any) -> Any:  # most fetches never load this call
            return trackers.publisher_lists(*given, **named)

        return None if credentials is None else Verification(credentials, user_state(), lists)


def _needs_trackers(request: FetchRequest) -> bool:
    return request.fresh or request.seed


def _is_same(one: FileRecord, other: FileRecord) -> bool:
    return (one.version, one.content) == (other.version, other.content)


def _limit(until_s: float | None) -> dict[str, Any]:
    if until_s is None:
        return {}
    return {"deadline_s": max(until_s - time.monotonic(), LOOKUP_MIN_S)}
