"""A push that builds on a version which this machine need not have (``--base``).

It applies its edits to the manifest of the base (:mod:`.merging`), and serves only its own files.
Agents that hold the base have the rest. If a reference moves before the commit, the job is planned
and staged again; the agents keep what they have fetched.

Jobs take turns, so that few tries are in vain. Only a large job sends its files before its turn.
"""

from __future__ import annotations

import logging
import random
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from copy import replace
from typing import Final, NamedTuple

from peer.content.manifest import Kind, Manifest
from peer.files.destination import explained
from peer.files.source.listing import SourceFile
from peer.files.source.scan import Scanned, share_name
from peer.fleet.pushing.base_copies import BaseCopies
from peer.fleet.pushing.decisions import POLL_S
from peer.fleet.pushing.edits import Edits, files_of, matching
from peer.fleet.pushing.merging import NOTHING, FirstTry, Merge, Named
from peer.fleet.pushing.pushing_peer import PushingPeer
from peer.fleet.pushing.request import PushRequest
from peer.fleet.pushing.staged import Terms, Transaction, place_in_order
from peer.fleet.pushing.surroundings import Surroundings
from peer.fleet.pushing.turn import JobTurn
from peer.fleet.pushing.withdrawal import Withdrawal
from peer.support.scratch import scratch_directory
from peer.transfer.announce.some_files import SomeFiles
from tracker_raft.errors import BadRequest, Conflict, LimitReached, NotFound, OutcomeUnknown
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.fleet.protocol.inherited import inherited_text
from tracker_raft.fleet.protocol.jobs import BeginJob
from tracker_raft.fleet.protocol.staging import unexpected
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.files import other_files
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.output.hints import quoted_command

LARGE_BYTES: Final = 64 << 20
PAUSE_MAX_S: Final = 5.0
"""The longest pause after a lost try of a job that has no turn."""

_log = logging.getLogger(__name__)


class Base(NamedTuple):
    record: FileRecord
    manifest: Manifest

    @property
    def named(self) -> Named:
        return Named(self.record.version, self.record.content)


class BasedRelease:
    """A :class:`~peer.fleet.pushing.run.Release` on top of ``request.base``. ``pause`` waits, and
    raises if the push must end. ``check_result`` gets the manifests of the base and of the new
    version, and may refuse. The files are served until :meth:`close`."""

    left = Transaction.left
    commits_keep = True
    inherited = 0
    """The number of files that the version has from its base."""

    def __init__(
        self,
        peer: PushingPeer,
        request: PushRequest,
        pause: Callable[[float], object],
        check_result: Callable[[Manifest, Manifest], object],
    ) -> None:
        self._peer, self._client, self._request = peer, peer.client, request
        self._pause, self._check_result = pause, check_result
        self.what, self.is_newest, self.is_created = request.name, True, False
        self.is_retry = False
        """Whether an earlier try or commit of this job may have made its version."""
        out = request.takes_out
        first = f"{request.name}@v{out.parent}" if out else request.base or ""
        self._first = self._base = self._read(first)
        if not out and request.base_content not in (None, self._base.record.content):
            raise NotFound(other_files(first))
        if self._base.manifest.kind is Kind.FILE:
            raise BadRequest(f"{first} is one file, not a directory; omit --base")
        for pattern in () if out else request.remove:
            if not matching(self._base.manifest, [pattern]):
                _log.warning("%s has nothing to remove that matches %r", request.base, pattern)
        self.piece_bytes = self._base.manifest.piece_bytes
        self._merge = Merge(request, self._base.named)
        self.is_own_name = self._merge.is_own_name
        self._now = self._look()
        self._seen = self._merge.seen(self._now)
        self._is_new = request.anew or request.expect is not None
        self._serving, self._apart, self._losses = ExitStack(), "", 0
        self._try: Transaction | None = None
        self._turn = JobTurn(self._client, request.name)
        self._copies = BaseCopies(self._client, request)
        self._doubted: tuple[dict[str, Named], int, bytes] | None = None
        """The references, the base and the result of the first commit whose reply was lost."""

    @property
    def base_version(self) -> int:
        return self._base.record.version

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

    def _look(self) -> dict[str, Named]:
        """Return what each reference of the job names now."""
        found = dict.fromkeys(self._merge.references, NOTHING)
        for tag in found:
            with suppress(NotFound):
                record = self._client.lookup(self._merge.reference(tag))
                found[tag] = Named(record.version, record.content)
        return found

    def check(self) -> None:
        self._began = place_in_order(self._client, self._request)

    def add(self, scanned: Scanned) -> None:
        """Take the hashed files. A single file goes into the top directory, under its own name."""
        added = scanned.manifest
        if added.kind is Kind.FILE:
            named = replace(added.files[0], path=share_name(self._request.path))
            added = Manifest(Kind.TREE, added.piece_bytes, (named,))
        self._own, self._job = Scanned(added, scanned.sources), self._merge.identity(added)
        edits = self.edits = self._request.edits(added)
        self._paths = edits.paths_hash(files_of(self._base.manifest))
        try:
            edits.applied(self._base.manifest)
        except Conflict as error:
            raise BadRequest(f"{error}; nothing was published. Drop it with --remove") from None

    def begin(self, file: NewFile, apart: str, now_s: float) -> VersionCopies:
        self._apart = apart
        return self.poll(now_s)

    def choose_again(self, apart: str, now_s: float) -> None:
        self._apart = apart
        self.abort()

    def poll(self, now_s: float) -> VersionCopies:
        while True:
            try:
                found = self._stage(now_s) if self._try is None else self._try.poll(now_s)
                if not self._copies.settles(found):
                    return found
                self.abort()
            except Conflict:
                if not self._has_lost():
                    raise
            except LimitReached as error:
                if error.retry_after_s is None:
                    raise
                self._losses += 1
                self._pause(error.retry_after_s)

    def _stage(self, now_s: float) -> VersionCopies:
        self._first_try()  # a job that is killed in the queue is remembered too
        self._await_turn()
        self._now = now = self._look()
        tag = self._merge.source(now)
        if self._request.takes_out:
            self._require_unmoved()
        elif tag is None:
            self._base = self._first
        elif now[tag] != self._base.named:
            self._base = self._read(self._merge.reference(tag))
            now[tag] = self._base.named
        around = self._surroundings()
        if earlier := self._merge.way_around(self._base.named, now, around.lineage):
            self._base = self._read(f"{self._request.name}@v{earlier}")
            around = self._surroundings()
        base, own, self._lineage = self._base, self._own.manifest, around.lineage
        source = base.named, base.manifest
        self._plan = self._merge.result(own, source, now, first := self._first_try(), around)
        manifest = self._plan.manifest
        self._check_result(base.manifest, manifest)
        paths = {one.path for one in own.files}
        inherited = inherited_text((one.path not in paths, one.size) for one in manifest.files)
        self.inherited = sum(one.path not in paths for one in manifest.files)
        self._serving.close()
        served = self._serve(manifest)
        sizes = manifest.size, len(served.encoded), self.piece_bytes
        existing, self._result, self._bare_warning = self._existing(served.id), served.id, ""
        self.is_retry = first.result == served.id
        if existing is None and self._merge.followed != "":
            self._bare_warning = around.check_bare_name(self.edits, manifest)
        self._spares = around.spared_by(self.edits)
        copies, apart = self._copies.plan(base.record, around.lineage.copies, self._apart)
        attempt = self._attempt(existing, inherited, copies)
        found = attempt.begin(NewFile(self._request.name, served.id, *sizes), apart, now_s)
        self._try = attempt
        return found

    def _require_unmoved(self) -> None:
        """A trial fits only the version for which it was made, so it merges nothing."""
        expected, own = self._request.expect or 0, self._doubted and self._doubted[2]
        for tag, one in self._now.items():
            if one.version != expected and one.content != own:
                raise unexpected(self._merge.reference(tag), one.version, expected)

    def _surroundings(self) -> Surroundings:
        known = {bytes(one.record.content): one.manifest for one in (self._first, self._base)}
        job = self._peer, self._request, self._base.record
        return Surroundings(*job, known, self._pause)

    def _await_turn(self) -> None:
        is_due = self._losses or self._own.manifest.size <= LARGE_BYTES
        is_shared = any(one != NOTHING for one in self._now.values())
        self._pause(0)
        if not (is_due and is_shared and self._turn.take(lambda: self._pause(0))) and self._losses:
            self._pause(random.random() * backoff_s(self._losses, POLL_S, PAUSE_MAX_S))

    def _first_try(self) -> FirstTry:
        seen = tuple((tag, bytes(content)) for tag, content in self._seen.items())
        terms = seen, self._is_new, self._paths, not self._own.manifest.size
        found = self._client.call(BeginJob(self._request.name, self._job, *terms)).body
        self._is_new, self._paths, earlier = False, found["paths"], dict(found["seen"])
        self._seen = {tag: earlier.get(tag, content) for tag, content in self._seen.items()}
        result = found.get("result", b"")
        if result and found["committed"]:  # an undo of the next try leads there
            self._seen |= {tag: result for tag, one in self._now.items() if one.content == result}
        return FirstTry(self._seen, self._paths, {*earlier} if found["committed"] else (), result)

    def _reopen(self) -> None:
        """Begin the job anew, but with what its first try saw."""
        self._is_new = True
        self._first_try()

    def count_from(self, content: bytes) -> None:
        """Let a repeat of the job count others' changes from this content, to which its undo
        leads."""
        self._seen = {tag: content if seen else b"" for tag, seen in self._seen.items()}
        self._reopen()

    def _attempt(self, existing: FileRecord | None, inherited: str, copies: int) -> Transaction:
        base = self._base.record
        terms = Terms(
            base=base.content if existing is None else b"",
            inherited=inherited,
            began=self._began,
            job=self._job,
            guards={tag: one.content for tag, one in self._now.items()},
            parent=base.version if self._merge.is_own_name else 0,
            behind=self._plan.behind,
            existing=0 if existing is None else existing.version,
            bare_job=self._lineage.bare_job,
            spares=self._spares,
            copies=copies,
        )
        return Transaction(self._client, replace(self._request, anew=True), terms)

    def _existing(self, content: bytes) -> FileRecord | None:
        """Return the highest version of the references if it has the result already, as after a
        repeat. A lower one would move tags back. A job that waits prefers the newest version if
        that is alike, as after the undo of a placed bare name, because only that one rolls out."""
        named = max(self._now.values(), default=NOTHING)
        with suppress(NotFound):
            if named.content == content:
                record = self._client.lookup(f"{self._request.name}@v{named.version}")
                newest = self._client.lookup(self._request.name) if self._request.wait else record
                if (newest.content, newest.meta) == (content, record.meta):
                    record = newest
                return record if self._request.meta in ({}, record.meta) else None
        return None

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

    def commit(self) -> tuple[FileRecord, dict[str, int], str] | None:
        try:
            if (attempt := self._try) is None or (done := attempt.commit()) is None:
                return None
        except OutcomeUnknown:
            self._doubted = self._doubted or (self._now, self._base.record.version, self._result)
            self.is_retry = True
            raise
        except Conflict:
            # The next plan says whether the job must end, except for what --expect forbids.
            if self._has_lost(is_known=self._request.expect is None):
                return None
            raise
        self._turn.give_back()
        self.is_created = attempt.is_created
        self.is_newest = attempt.is_newest or self._merge.followed == ""
        record, before, warning = done
        before = {tag: one.version for tag, one in self._now.items()} | before
        if (tag := self._merge.followed) and tag not in self._request.tags:
            warning = f"{self._request.base} lacks these changes; to move it too, add --tag {tag}"
        warnings = [warning, self._bare_warning * self.is_newest] if self.is_created else []
        warnings += self._left_out(record), self._copies.committed(record)
        return record, before, ". ".join(filter(None, warnings))

    def _left_out(self, record: FileRecord) -> str:
        withdrawn = dict(self._lineage.withdrawn).keys() - {
            record.version,
            self._base.record.version,
        }
        for tag, one in self._now.items():
            if one.version in withdrawn:
                return (
                    f"{self._merge.reference(tag)} was at v{one.version}, which its push has "
                    f"undone, so v{record.version} does not build on it"
                )
        return ""

    def withdrawal(self, record: FileRecord, before: Mapping[str, int]) -> Withdrawal:
        """Return the undo of the job, for the record and the tags that :meth:`commit` gave."""
        base = self._base.record.version
        is_own = self.is_created or record.version in dict(self._lineage.withdrawn)
        if self._doubted is not None and self._doubted[2] == record.content and not self.is_created:
            now, base, _ = self._doubted  # the second reply shows no change
            before = {tag: one.version for tag, one in now.items()}
        moved = {tag: before[tag] for tag in self._request.tags if before[tag] != record.version}
        if not self._merge.is_own_name:
            base = max(moved.values(), default=0)
        base *= base != record.version
        return Withdrawal(self._client, record, moved, base, is_own, self._reopen)

    @property
    def change(self) -> Edits:
        """What the committed job has done."""
        return self._plan.change

    def _has_lost(self, *, is_known: bool = False) -> bool:
        """End the present try if a reference has moved, and return whether one has."""
        if not is_known and self._look() == self._now:
            return False
        self.abort()
        self._losses += 1
        return True

    def finish(self) -> None:
        if self._try is not None:
            self._try.finish()

    def abort(self) -> None:
        attempt, self._try = self._try, None
        if attempt is not None:
            attempt.abort()
        self._turn.give_back()

    def close(self) -> None:
        self._serving.close()
