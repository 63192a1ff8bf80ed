"""A push that builds on a version which this machine need not have (``--base``).

It merges its files into the manifest of the base, and serves only them. Agents that hold the base
have the rest. The commit names the version that it expects. If another push came first, this one
merges its changes into that version, and is staged again; the agents keep what they have fetched.

Jobs take turns, so that few tries are in vain. Only a large push sends its files before its turn.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Final, NamedTuple

from peer.content.edits import Edits, matching
from peer.content.manifest import Kind, Manifest
from peer.files.destination import explained
from peer.files.listing import SourceFile
from peer.files.scan import Scanned, share_name
from peer.pushing.decisions import POLL_S
from peer.pushing.interfaces import PushingPeer
from peer.pushing.request import NotPushed, PushRequest
from peer.pushing.restarts import takers
from peer.pushing.staged import Transaction, push_rules
from peer.pushing.unstaged import Unstaged
from peer.support.scratch import scratch_directory
from peer.transfer.announce.some_files import SomeFiles
from peer.transfer.origin.turns import turn
from tracker_raft.client import VersionCopies
from tracker_raft.errors import BadRequest, Conflict, LimitReached, NotFound
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.commands import FileRecord, split_reference
from tracker_raft.protocol.failure_phrases import PUSHES_RUN
from tracker_raft.protocol.inherited import inherited_text
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.versions import REASONS_SINCE

LARGE_BYTES: Final = 64 << 20
TURN_S: Final = 60.0
"""A push goes on without its turn once the reference has stood still for this long."""

_log = logging.getLogger(__name__)


class Base(NamedTuple):
    record: FileRecord
    manifest: Manifest


class BasedRelease:
    """A :class:`~peer.pushing.run.Release` on top of ``request.base``. ``pause`` waits, and raises
    if the push must end. The files are served until :meth:`close`."""

    left = Transaction.left
    commits_keep = True
    inherited = 0
    """The number of files that the version has from its base."""

    def __init__(
        self, peer: PushingPeer, request: PushRequest, pause: Callable[[float], object]
    ) -> None:
        self._peer, self._client, self._request, self._pause = peer, peer.client, request, pause
        self.what, self.is_newest, self.is_created = request.name, True, False
        self._base = self._read(request.base or "")
        if self._base.manifest.kind is Kind.FILE:
            raise BadRequest(f"{request.base} is one file, not a directory; omit --base")
        for pattern in request.remove:
            if not matching(self._base.manifest, [pattern]):
                _log.warning("%s has nothing to remove that matches %r", request.base, pattern)
        self.piece_bytes, self._first = self._base.manifest.piece_bytes, self._base.record.version
        self._followed = _followed(request)
        self._serving, self._apart, self._losses = ExitStack(), "", 0
        self._try: Transaction | Unstaged | None = None
        self._expected, self._turn = request.expected, ExitStack()

    def _read(self, reference: str) -> Base:
        """Verify the signature of a version, and fetch its manifest."""
        try:
            record = self._peer.resolve(reference, fresh=True).record
        except NotFound as error:
            raise NotFound(
                f"{error}; nothing was published. Give --base a version that "
                f"{quoted_command('ls', reference.partition('@')[0], '--versions')} lists. Only a "
                f"new name begins without --base"
            ) from None
        if record is None:
            raise BadRequest("--base takes NAME, NAME@TAG or NAME@vN")
        return Base(record, self._peer.list_files(record.content))

    def check(self) -> None:
        Transaction(self._client, self._request, self._base.record).check()

    def add(self, scanned: Scanned) -> None:
        """Take the hashed files. A single file goes into the top directory, under its own name."""
        added = scanned.manifest
        if added.kind is Kind.FILE:
            named = replace(added.files[0], path=share_name(self._request.path))
            added = Manifest(Kind.TREE, added.piece_bytes, (named,))
        self._own = Scanned(added, scanned.sources)
        self._edits = Edits(self._base.manifest, added, self._request.remove)

    def begin(self, file: NewFile, apart: str, now_s: float) -> VersionCopies:
        self._apart = apart
        return self.poll(now_s)

    def choose_again(self, apart: str, now_s: float) -> None:
        self._apart = apart
        self.abort()

    def poll(self, now_s: float) -> VersionCopies:
        while True:
            try:
                return self._stage(now_s) if self._try is None else self._try.poll(now_s)
            except Conflict:
                if not self._has_lost():
                    raise
            except LimitReached as error:
                if PUSHES_RUN not in error.message:
                    raise
                self._losses += 1

    def _stage(self, now_s: float) -> VersionCopies:
        self._pause(POLL_S if self._losses else 0)
        if self._followed and (self._losses or self._own.manifest.size <= LARGE_BYTES):
            self._await_turn()
        request, manifest = self._request, self._merged()
        base, (reference, _) = self._base.record, self._expected
        self._require_holder(base)
        own = {one.path for one in self._own.manifest.files}
        inherited = inherited_text((one.path not in own, one.size) for one in manifest.files)
        self.inherited = sum(one.path not in own for one in manifest.files)
        self._serving.close()
        attempt: Transaction | Unstaged
        is_same = manifest == self._base.manifest and request.meta in ({}, base.meta)
        if is_same and self._followed and self._expected[1] == base.version:  # as in a repeat
            others = [tag for tag in request.tags if f"{request.name}@{tag}" != reference]
            attempt = Unstaged(self._client, replace(request, tag=others), base, inherited)
        else:
            attempt = Transaction(
                self._client, replace(request, anew=True), base, self._expected, inherited
            )
        served = self._serve(manifest)
        file = NewFile(
            request.name, served.id, manifest.size, len(served.encoded), self.piece_bytes
        )
        found, self._try = attempt.begin(file, self._apart, now_s), attempt
        return found

    def _await_turn(self) -> None:
        seen, until_s = self._base.record.version, time.monotonic() + TURN_S

        def wait(seconds: float) -> bool:
            nonlocal seen, until_s
            self._pause(seconds)
            if time.monotonic() < until_s:
                return True
            before, seen, until_s = seen, self._version_now(), time.monotonic() + TURN_S
            return seen != before

        self._turn.close()
        work = f"push {self._followed}".encode()
        self._turn.enter_context(turn(self._client, self._peer.sources.peer, work, wait))

    def _serve(self, manifest: Manifest) -> SomeFiles:
        """Serve the new files. Hosts ask no peer without a piece for the manifest, so a push that
        adds no bytes fetches one piece of the base."""
        own, enter = self._own, self._serving.enter_context
        filled = [one for one in manifest.files if one.size]
        only_ends = bool(filled) and {*own.manifest.files}.isdisjoint(filled)
        if only_ends:
            entry, place = min(filled, key=lambda one: one.size), enter(scratch_directory()) / "end"
            start = (entry.size - 1) // self.piece_bytes * self.piece_bytes
            with (
                self._peer.open(self._base.record.content, entry.path, on_demand=True) as file,
                explained(f"write {place}"),
                place.open("wb") as sparse,
            ):
                sparse.seek(file.seek(start))
                sparse.write(file.read())
            own = Scanned(
                Manifest(Kind.TREE, self.piece_bytes, (entry,)),
                (SourceFile(str(place), entry.size, None),),
            )
        return enter(self._peer.sources.service.serving_some(manifest, own, only_ends=only_ends))

    def _merged(self) -> Manifest:
        if self._followed:
            now, is_pinned = self._version_now(), self._followed != self._request.base
            if now > self._base.record.version or (
                not is_pinned and now != self._base.record.version
            ):
                self._base = self._read(self._followed)
                now = self._base.record.version
            self._expected = self._followed, now
        try:
            return self._edits.applied(self._base.manifest)
        except Conflict as error:
            raise Conflict(
                f"another push made {self._base.record.versioned} after v{self._first}, and "
                f"{error}; "
                f"nothing was published. To put your files over that version, repeat it with "
                f"--base "
                f"{self._followed}"
            ) from None

    def _version_now(self) -> int:
        with suppress(NotFound):
            return self._client.lookup(self._followed).version
        return 0

    def _require_holder(self, base: FileRecord) -> None:
        """Refuse if no agent could complete the version. From cluster version 9 on, the agents that
        are chosen for a push fetch its base themselves."""
        client = self._client
        if push_rules(client, self._request.name) >= REASONS_SINCE:
            return
        able = {one.peer for one in takers([*client.agents()], self._request.on)}
        if able.isdisjoint(client.copies(base.versioned).holders):
            raise NotPushed(
                f"no agent that may take this push holds its base; nothing was published. Run "
                f"{quoted_command('preheat', base.versioned)} first, or upgrade the trackers"
            )

    def commit(self) -> tuple[FileRecord, dict[str, int], str] | None:
        try:
            if (attempt := self._try) is None or (done := attempt.commit()) is None:
                return None
        except Conflict:
            if self._has_lost():
                return None
            raise
        self._turn.close()
        self.is_created, self.commits_keep = attempt.is_created, attempt.commits_keep
        self.is_newest = attempt.is_newest or self._followed == self._request.name
        record, before, warning = done
        tag = self._followed.partition("@")[2]
        if tag and tag not in self._request.tags and self.is_created:
            warning = f"{self._followed} lacks these changes; to move it too, add --tag {tag}"
        return record, {tag: record.version} | before, warning

    def _has_lost(self) -> bool:
        """End the present try if the reference has moved, and return whether it has."""
        if not self._followed or self._version_now() == self._expected[1]:
            return False
        self.abort()
        self._losses += 1
        return True

    def abort(self) -> None:
        attempt, self._try = self._try, None
        if attempt is not None:
            attempt.abort()
        self._turn.close()

    def close(self) -> None:
        self._serving.close()


def _followed(request: PushRequest) -> str:
    """Return the reference into whose later versions the push merges, or empty text."""
    name, which = split_reference(base := request.base or "")
    if name != request.name or request.expect is not None:
        return ""
    if isinstance(which, int):
        return f"{name}@{request.tags[0]}" if request.tags else ""
    return base
