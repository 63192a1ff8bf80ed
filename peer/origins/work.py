"""Does one download's share of reading an origin, and learns what other peers have read.

A loop asks the trackers which pieces were read, and starts tasks that claim parts and read
them. The download exchanges pieces with its peers meanwhile, as always.
"""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final

from peer.content.manifest import Manifest
from peer.files.partials.piece_files import PieceFiles
from peer.origins.address import KeptAddress
from peer.origins.checking import check_expected, damaged_file, digests_of
from peer.origins.claims import LISTING_S, ClaimHolder
from peer.origins.draft import PART_BYTES_MIN, Draft, as_drafted, draft_of
from peer.origins.files import (
    AddressLost,
    Interrupted,
    Origin,
    OriginChanged,
    OriginError,
    OriginFile,
    TooSlow,
    describe_all,
    reason_of,
)
from peer.origins.given import GivenOrigin
from peer.origins.interfaces import PieceTaker
from peer.origins.offers import WINNING_PIECES, to_offer
from peer.origins.reading import PartReader, PieceStream
from peer.support.boundary import BOUNDARY
from peer.tasks import Scope, interrupted_by
from peer.tasks.foreign import call_aside
from peer.trackers import Trackers
from tracker_raft.errors import (
    BadRequest,
    Conflict,
    LocalError,
    NotFound,
    OutcomeUnknown,
    P2PError,
    Unavailable,
)
from tracker_raft.origins.client import OriginState
from tracker_raft.origins.reading_client import OriginClient, OriginUpdate, PartClaim
from tracker_raft.protocol.operation import Level

AHEAD_MAX: Final = 15
"""The most parts that a reader claims beyond the next one, to save requests."""
POLL_S: Final = 0.2
"""The interval at which the trackers are asked for the hashes of newly read pieces."""
SOON_S: Final = 0.005
"""The first pause between polls of the trackers for a mirror's file, which may be small. Later
pauses grow with the age of the fetch."""
DESCRIBE_S: Final = 2.0
"""The time that a peer waits for another to send the draft, before it lists the origin itself."""
LOST_S: Final = 6.0
"""Pieces that no connected peer has for this long are read again. Like :data:`DESCRIBE_S`, it
includes the time for which other downloads have waited for the same peers."""
LOST_ALONE_S: Final = 1.0
"""The time after which missing pieces are read again if the trackers know no other peer. It allows
for a peer that has just read something and is not announced yet."""
ALONE_S: Final = 5.0
"""A peer that cannot read the origin waits this long for one that can."""
IN_COMPANY: Final = 6
"""The factor by which a peer that cannot read the origin waits longer if other peers have pieces.
One of them may read slowly."""
GIVE_UP_S: Final = 240.0
"""A fetch fails if all its readers have been stalled for this long, and no other peer reads."""
RESET_S: Final = 10.0
"""The longest wait for the claim that is needed to tell the trackers of a change."""
JOIN_S: Final = 10.0
"""The longest wait, on closing, for the readers' last reports. A reader that cannot be woken is
then abandoned."""

_log = logging.getLogger(__name__)

FinalManifest = Callable[[], Manifest]
"""A function that returns the manifest of the name once it is published. It raises
:class:`~tracker_raft.errors.P2PError`."""


class OriginWork:
    """Reads parts of an origin for one download, and learns the hashes of those that other peers
    read.

    It runs from :meth:`start` to :meth:`close`, as the download's
    :class:`~peer.transfer.download.interfaces.PieceSource`.
    """

    def __init__(
        self,
        trackers: Trackers,
        peer: str,
        state: OriginState,
        open_origin: Callable[[], Origin],
        final: FinalManifest,
        encoded: bytes = b"",
        given: GivenOrigin | None = None,
        listed: Sequence[OriginFile] = (),
    ) -> None:
        """Prepare to read the origin of ``state``. ``encoded`` is the draft, if this peer has made
        it, of the files ``listed``. Another listing could be redirected to another address."""
        self.draft: Draft | None = None
        """The manifest with the hashes known so far, or None until the download has it."""
        self.bytes_read = 0
        """The number of bytes that this peer has read at the origin, without broken requests."""
        self.has_lost_address = False
        self._trackers, self._peer, self._state = trackers, peer, state
        self._origin_calls = OriginClient(trackers)
        self._open_origin, self._final, self.encoded = open_origin, final, encoded
        self._given = given
        self._lock, self._listing = threading.Lock(), threading.Lock()
        self._scope = Scope()
        self._seen, self._known = 0, state.known
        self._addresses: list[KeptAddress] = []
        self._last_reader: ClaimHolder | None = None
        """The only reader that continues if the origin counts each request against a limit."""
        self._readers: set[ClaimHolder] = set()
        self._reading: list[Future[None]] = []
        self._peers = 1
        self._is_describing = self._was_slow = False
        self._missing: dict[int, float] = {}
        """The time since which some known pieces of a part have been at no connected peer, by part
        number."""
        self._lost: list[int] = []
        """The numbers of the parts to read again, because no peer has had their pieces for too
        long."""
        self._waited_s = self._skipped_s = 0.0
        """How long this host has waited for the peers that do not answer, and how much of that
        spares this download a wait."""
        self._is_checking = False
        """Whether the download is about to find out if those peers are still absent."""
        self._refused: set[int] = set()
        """The lost parts that the trackers have not granted. Somebody reads, or has just read."""
        self._files: Mapping[str, OriginFile] | None = None
        self._twins: list[OriginFile] = []
        """The file at another address that this peer was led to. It may have the draft's bytes, so
        it serves once the hashes of all pieces are known."""
        self._trouble: OriginError | None = None
        self._alive_at_s = self._asked_at_s = self._began_s = self._scope.now_s()
        self._others_s: deque[float] = deque(maxlen=WINNING_PIECES)
        """The times at which the last pieces that other peers have read became known."""
        self._unwaited_s, self._is_beaten = self._began_s, False
        self._download: PieceTaker
        if listed:
            self._keep(listed)

    def start(self, download: PieceTaker) -> None:
        """Start polling the trackers and reading parts for ``download``, which is about to run."""
        self._download = download
        self._scope.every("origin-follow", self._step, first_s=self._pause_s())

    def _pause_s(self) -> float:
        if self._given is None:
            return POLL_S
        return min(SOON_S + (self._scope.now_s() - self._began_s) / 2, POLL_S)

    def close(self) -> None:
        """Stop reading. What was read is reported first."""
        self._scope.close()
        wait(self._reading, JOIN_S)

    # -- what the download asks -------------------------------------------------------------------

    @property
    def works(self) -> bool:
        if self._readers or self._is_describing:
            return True
        # With trouble a little longer than `_give_up_alone`, whose error says more.
        patience_s = ALONE_S if self._trouble is None else (IN_COMPANY + 1) * ALONE_S
        return self._scope.now_s() - self._alive_at_s < patience_s

    @property
    def is_led_elsewhere(self) -> bool:
        """Whether a redirect keeps this peer from reading for the draft."""
        return bool(self._twins)

    @property
    def is_reading(self) -> bool:
        return any(one.has_claim for one in [*self._readers])

    @property
    def silent_s(self) -> float:
        """The time since a reader of this peer or another one made progress. Any thread may read
        it."""
        own = (one.lag_s for one in [*self._readers])
        return min([self._scope.now_s() - self._alive_at_s, *own])

    def opened(self, manifest: Manifest) -> Manifest:
        draft = Draft.of(manifest)
        with suppress(P2PError):  # then nothing of an earlier fetch can be recognized
            while (update := self._ask()).parts:
                self._learn_parts(draft, update)
        self.draft = draft
        return draft

    def unknown(self) -> Iterable[tuple[int, int]]:
        assert self.draft is not None
        with self._lock:
            return self.draft.unknown()

    def check(self, store: PieceFiles) -> None:
        """Compare the files with the hashes that the publisher or the origin has given."""
        if (given := self._given) is not None:
            found = digests_of(store, 0, len(given.digest))
            if given.digest not in islice(found, None if given.may_be_git_id else 1):
                error = OriginChanged("its bytes do not have the hash that its origin lists")
                self.close()
                given.scope.spawn("origin-reset", partial(self._reset, error, only_complete=True))
                raise error
        elif self._state.sha256:
            check_expected(store, self._state)
        elif (path := damaged_file(store)) is not None:
            error = OriginChanged(
                f"{path or 'the file'} at {self._state.url} has another hash than the origin "
                f"lists: it is damaged or has changed; nothing was published"
            )
            self.close()  # the last pieces are reported
            self._reset(error, only_complete=True)
            raise error

    # -- following what others read ---------------------------------------------------------------

    def _step(self, _now_s: float) -> float | None:
        try:
            return self._pause_s() if self._follow() else None
        except P2PError as error:
            if not self._scope.cancel.is_set():  # else it was interrupted
                self._download.fail(error)
        except Exception as error:  # noqa: BLE001  # the fetch must not wait for a dead loop
            self._download.fail(BOUNDARY.met("reading an origin", error))
        return None

    def _follow(self) -> bool:
        """Ask the trackers for newly read pieces, and start readers if needed. Return False once
        the name is published, after which nothing more will come."""
        try:
            update = self._ask()
        except NotFound:
            self._learn_all(call_aside(self._scope, "origin-final", self._final))
            return False
        except Unavailable, OutcomeUnknown:
            return True  # the pieces that are known go on being exchanged
        now_s = self._scope.now_s()
        if update.origin.draft != self._state.draft:
            raise OriginChanged(f"{self._state.url} changed while it was read")
        others_read = not update.is_free and update.origin.known < update.origin.pieces
        if update.origin.known > self._known or (others_read and not self._readers):
            self._alive_at_s = now_s
        self._known, self._peers = update.origin.known, update.peers
        self._note_waiting(now_s)
        if self.draft is None or self._download.store is None:
            if others_read and not update.peers:  # they will send it, or wait for a rate limit
                self._asked_at_s = now_s
            elif self._trouble is not None:
                self._give_up_alone(self._trouble, update, now_s)
            elif self.encoded or self.draft is not None:
                pass  # the download has the draft, and prepares or hashes its partial
            elif not update.peers or max(now_s - self._asked_at_s, self._waited_s) >= DESCRIBE_S:
                self._asked_at_s = now_s
                self._describe()
            return True
        if update.parts:
            self._learn_parts(self.draft, update)
        self._offer(update, now_s)
        self._read_more(update, now_s)
        return True

    def _note_waiting(self, now_s: float) -> None:
        waited_s = self._download.waited_s()
        self._waited_s, self._is_checking = waited_s or 0.0, waited_s is None
        earlier_s = min(self._waited_s - (now_s - self._began_s), DESCRIBE_S + LOST_S)
        self._skipped_s = max(self._skipped_s, earlier_s)

    def _offer(self, update: OriginUpdate, now_s: float) -> None:
        """Carry out :mod:`.offers`. An origin with a limited rate, or without ranges, has none."""
        if update.is_free or self._state.bytes_s or (self._state.in_order and not self._given):
            self._unwaited_s = now_s
        others_s = [*self._others_s]
        if now_s - max(others_s, default=now_s) >= ALONE_S:
            self._is_beaten = False
        elif len(others_s) == WINNING_PIECES:
            offers_s = (one.offered_s for one in [*self._readers] if one.reading())
            self._is_beaten |= any(one is not None and one < others_s[0] for one in offers_s)
        for holder in [*self._readers]:
            holder.end_offer()
        found = [(one, reading) for one in [*self._readers] if (reading := one.reading())]
        waited_s = now_s - max([self._unwaited_s, *others_s])
        for at in to_offer([one for _, one in found], waited_s, is_beaten=self._is_beaten):
            found[at][0].offer()

    @property
    def _stands_back(self) -> bool:
        """Whether this peer claims nothing now, because the free parts are for others."""
        return self._is_beaten or any(one.is_offering for one in [*self._readers])

    def _give_up_alone(self, trouble: OriginError, update: OriginUpdate, now_s: float) -> None:
        """Raise ``trouble``, the reason why this peer cannot read the origin, unless other peers
        make progress.

        That includes a peer that sees newer files than the draft has: the others may still reach
        the old ones, as with a commit, and else they notice the change themselves.
        """
        patience_s = ALONE_S if self._is_alone(update) else IN_COMPANY * ALONE_S
        if now_s - self._alive_at_s >= patience_s:
            if isinstance(trouble, OriginChanged):
                self._reset(trouble)
            raise trouble

    def _is_alone(self, update: OriginUpdate) -> bool:
        store = self._download.store
        return update.peers <= (store is not None and bool(store.verified))

    def _reset(self, why: OriginError, *, only_complete: bool = False) -> None:
        """Make the trackers forget what was read, so that all peers begin anew. With
        ``only_complete``, do nothing if another peer has done so already, which the id of the draft
        does not show."""
        name, draft, until_s = self._state.name, self._state.draft, self._scope.now_s() + RESET_S
        with suppress(P2PError):
            while self._scope.now_s() < until_s:
                state = self._ask().origin
                if state.draft != draft or (only_complete and state.known < state.pieces):
                    return
                if claim := self._origin_calls.claim_part(name, self._peer, draft=draft, lost=1):
                    self._give_back(claim, why)
                    return
                time.sleep(POLL_S)

    def _ask(self) -> OriginUpdate:
        return self._origin_calls.origin(self._state.name, self._seen, level=Level.SESSION)

    def _learn_parts(self, draft: Draft, update: OriginUpdate) -> None:
        for part, hashes in update.parts:
            new = self._learn(draft, (part - 1) * self._state.part_pieces, hashes)
            self._others_s.extend([self._scope.now_s()] * min(new, WINNING_PIECES))
        self._seen = update.revision

    def _learn_all(self, final: Manifest) -> None:
        """Take all piece hashes from the published manifest, because the trackers have forgotten
        them."""
        draft = self.draft
        if draft is None or _shape(final) != _shape(draft):
            raise OriginChanged(f"{self._state.name} was published with other content")
        self._learn(draft, 0, b"".join(entry.hashes for entry in final.files))

    def _learn(self, draft: Draft, first: int, hashes: bytes) -> int:
        """Add piece hashes to the draft, let the download request those pieces, and return how many
        were new. Raises :class:`OriginChanged` if one differs from a known hash."""
        try:
            with self._lock:
                new = draft.learn(first, hashes)
        except BadRequest as error:
            raise OriginChanged(f"{self._state.url} changed while it was read: {error}") from None
        if self.draft is not None:
            for run in new:
                self._download.learned(run.first, run.count)
        return sum(run.count for run in new)

    def _describe(self) -> None:
        """List the origin and give the download its draft manifest, because no peer sends one."""
        self._is_describing = True
        try:
            with closing(self._holder()) as holder:
                encoded = call_aside(self._scope, "origin-list", partial(self._list, holder))
        except OriginError as error:
            self._trouble = error
        else:
            self._download.describe(bytearray(encoded))
        finally:
            self._note_end()
            self._is_describing = False

    def _note_end(self) -> None:
        """Record the end of some work at the origin. If that has failed, absent peers get back the
        time that was skipped, so no fetch fails sooner because of them."""
        self._alive_at_s = self._scope.now_s() + (self._skipped_s if self._trouble else 0.0)

    def _holder(self) -> ClaimHolder:
        return ClaimHolder(self._trackers, self._peer, self._state, self._pause, self._sharing)

    def _sharing(self) -> int:
        """Estimate how many readers, over all peers, share the link to the origin."""
        return max(min(len(self._readers) * max(self._peers, 1), self._state.readers), 1)

    def _pause(self, seconds: float) -> None:
        if self._scope.cancel.wait(seconds):
            raise Interrupted("this peer stops reading")

    def _list(self, holder: ClaimHolder) -> bytes:
        """List the origin's files, and return their encoded draft. Raises :class:`OriginChanged` if
        it differs from the draft at the trackers, and :class:`OriginError`."""
        holder.alive(LISTING_S)
        with closing(self._open_origin()) as origin:
            files = describe_all(origin, holder.pause, holder.hold_fleet, self._state.sha256)
        if (drafted := as_drafted(files, self._state.draft)) is None:
            self._twins = [one for one in files if one.target and one.size == self._state.size]
            raise OriginChanged(f"{self._state.url} changed since it was described")
        self._keep(drafted)
        return draft_of(drafted).encode()

    def _keep(self, files: Sequence[OriginFile]) -> None:
        self._addresses = [
            file.address for file in files if file.address and file.size > PART_BYTES_MIN
        ]
        self._files = {file.path: file for file in files}

    # -- reading ----------------------------------------------------------------------------------

    def _read_more(self, update: OriginUpdate, now_s: float) -> None:
        """Start a reader if there is a part to read, and this peer can."""
        self._find_lost(update, now_s)
        if self._missing and self._is_checking and now_s - self._began_s < LOST_ALONE_S:
            return  # a claim would now leave out the pieces that a dead reader has reported
        stalled_s = min((one.stalled_s for one in [*self._readers]), default=0)
        if min(stalled_s, now_s - self._alive_at_s) > GIVE_UP_S:
            raise OriginError(
                f"{self._state.url} has sent nothing, or only a trickle, for over {GIVE_UP_S:.0f} "
                f"s; fetch again to resume"
            )
        if self._stands_back or not (update.is_free or self._lost):
            return
        if self._twins and not self._readers and not any(self.unknown()):
            self._keep([replace(self._twins.pop(), has_piece_hashes=True)])
            self._trouble = None
        if self._trouble is not None:
            self._give_up_alone(self._trouble, update, now_s)
            return
        # Shared fairly, so that a killed peer holds up little and its uplink is not the limit.
        own_max = max(self._state.readers // max(update.peers, 1), 1)
        if len(self._readers) < (1 if self._state.in_order or self._is_counted() else own_max):
            holder = self._holder()
            self._readers.add(holder)
            try:
                new = self._scope.spawn("origin-read", partial(self._read, holder), abandon=True)
            except P2PError:
                self._readers.remove(holder)
                raise
            self._reading = [new, *(one for one in self._reading if not one.done())]

    def _is_counted(self) -> bool:
        """Return whether each request for a part counts against a limit of the origin.

        This peer then has one reader, which claims several parts for each request. It is false
        under a limited rate, of which each claim gets a share.
        """
        return not self._state.bytes_s and any(one.is_direct for one in self._addresses)

    def _find_lost(self, update: OriginUpdate, now_s: float) -> None:
        """Find the parts of which known pieces are missing here and at all connected peers."""
        size = self._state.part_pieces
        patience_s = LOST_ALONE_S if self._is_alone(update) else LOST_S
        missing = self._download.unavailable()
        parts = {part for run in missing for part in range(run[0] // size, -(-run[1] // size))}
        self._missing = {part + 1: self._missing.get(part + 1, now_s) for part in sorted(parts)}
        lost = {part for part, at_s in self._missing.items() if now_s - at_s >= patience_s}
        if self._waited_s >= patience_s:
            lost |= self._missing.keys() - self._refused
        self._lost = sorted(lost)

    @interrupted_by(None)  # no claim is granted unseen
    def _claim(self) -> tuple[PartClaim | None, bool]:
        """Claim a part whose pieces no peer has any more, or else the next unread part.

        Return the claim, and whether known pieces of the part are lost. The claim is None if no
        part is free now, or if this peer stops.
        """
        if self._scope.cancel.is_set():
            return None, False
        name, draft = self._state.name, self._state.draft
        while self._lost:
            lost = self._lost.pop(0)
            claim = self._origin_calls.claim_part(name, self._peer, draft=draft, lost=lost)
            if claim is not None:
                return claim, True
            if not self._waited_s or lost in self._refused:
                self._missing[lost] = self._scope.now_s()  # not yet: ask again after a while
            self._refused.add(lost)
        claim = self._origin_calls.claim_part(name, self._peer, draft=draft)
        if claim is None:
            return None, False
        # Its last reader may have died with the pieces, so they need not be waited for again.
        now_s = self._scope.now_s()
        since_s = self._missing.get(claim.part)
        return claim, since_s is not None and max(now_s - since_s, self._waited_s) >= LOST_ALONE_S

    @interrupted_by(None)
    def _claim_next(self, holder: ClaimHolder) -> tuple[PartClaim | None, bool]:
        """Claim the next part for a reader that has finished one, and more in advance if the origin
        counts requests. The result is that of :meth:`_claim`."""
        while holder.offered_s is not None and holder.ahead:  # they were not renewed
            holder.release(holder.ahead.pop())
        holder.offered_s = None
        if self._scope.cancel.is_set() or self._stands_back:
            return None, False
        if holder.ahead:
            return holder.ahead.pop(0), False
        if not self._is_counted():
            return self._claim()
        with self._lock:
            if self._last_reader not in self._readers:
                self._last_reader = holder
        if self._last_reader is not holder:
            return None, False
        claim, lost = self._claim()
        name, draft = self._state.name, self._state.draft
        with suppress(P2PError):
            while claim and not lost and len(holder.ahead) < AHEAD_MAX:
                if (more := self._origin_calls.claim_part(name, self._peer, draft=draft)) is None:
                    break
                holder.ahead.append(more)
        return claim, lost

    def _read(self, holder: ClaimHolder) -> None:
        """Claim and read parts of the origin until none is free."""
        try:
            self._find_files(holder)
            claim, lost = self._claim()
            if claim is not None:  # many peers ask for each part, and opening costs some 30 ms
                self._read_from(claim, holder, lost=lost)
        except OriginError as error:
            self._trouble = error
        except (Conflict, NotFound, Unavailable, OutcomeUnknown) as error:
            # The part is somebody else's by now, or no tracker answers: the next question tells.
            _log.info("reading %s stopped: %s", self._state.url, error)
        except LocalError as error:  # such as a full disk
            self._download.fail(error)
        except Exception as error:  # noqa: BLE001  # the fetch must not wait for a dead thread
            self._download.fail(BOUNDARY.met("reading an origin", error))
        finally:
            holder.close()
            self._note_end()
            self._readers.remove(holder)

    def _find_files(self, holder: ClaimHolder) -> None:
        """Check once that the origin has the files of the draft.

        Call it before claiming, or a peer that cannot reach the origin would hold up a part. Raises
        :class:`OriginError`, and reports that to the trackers unless it is a change.
        """
        with self._listing:  # once, for all readers
            if self._trouble is not None:
                raise self._trouble
            if self._files is not None:
                return
            try:
                self._list(holder)
            except OriginError as error:
                self._trouble = error
                if not isinstance(error, OriginChanged) and (claim := self._claim()[0]):
                    self._give_back(claim, error)
                raise

    def _read_from(self, first: PartClaim, holder: ClaimHolder, *, lost: bool) -> None:
        """Read the part ``first``, and then claim and read further parts."""
        draft, files = self.draft, self._files
        assert draft is not None and files is not None  # no reader starts before

        def learn(piece: int, digest: bytes) -> None:
            self._learn(draft, piece, digest)

        claim: PartClaim | None = first
        holder.hold(first)
        try:
            with closing(self._open_origin()) as origin:
                to_end = self._state.in_order
                stream = PieceStream(
                    origin, files, draft, holder, to_end=to_end, on_slow=self._warn
                )
                parts = self._trackers, self._peer, self._state, draft, stream, self._download
                reader = PartReader(*parts, learn, holder)
                try:
                    while claim is not None:
                        reader.read(claim, self._scope.cancel, lost=lost)
                        claim, lost = self._claim_next(holder)
                finally:
                    stream.close()
                    while holder.ahead:
                        holder.release(holder.ahead.pop())
                    with self._lock:
                        self.bytes_read += reader.bytes_read
        except Interrupted:  # closed during a pause
            if claim is not None:
                holder.release(claim)
        except LocalError as error:
            if claim is not None:
                self._give_back(claim, error)
            raise

    def _warn(self, trouble: TooSlow) -> None:
        """Log a warning for the first slow connection of this fetch."""
        with self._lock:
            was_slow, self._was_slow = self._was_slow, True
        if not was_slow:
            _log.warning("%s; the origin is slow, asking again on a new connection", trouble)

    def _give_back(self, claim: PartClaim, error: LocalError) -> None:
        changed = isinstance(error, OriginChanged)
        self.has_lost_address |= isinstance(error, AddressLost)
        with suppress(P2PError), interrupted_by(None):
            self._origin_calls.release_part(
                self._state.name, self._peer, claim, reason=reason_of(error), changed=changed
            )


def _shape(manifest: Manifest) -> tuple[int, list[tuple[str, int]]]:
    """Return the piece size and the files' paths and sizes, which a content shares with its
    draft."""
    return manifest.piece_bytes, [(entry.path, entry.size) for entry in manifest.files]
