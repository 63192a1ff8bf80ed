"""A push as a transaction: its version is staged under a lease, and one commit publishes it."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple

from peer.fleet.pushing.decisions import REPEAT, renewal_s
from peer.fleet.pushing.request import COPIES, PushRequest
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import (
    Conflict,
    NotFound,
    OutcomeUnknown,
    P2PError,
    Unavailable,
)
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.fleet.client.staging_client import Staged, StagingClient
from tracker_raft.fleet.protocol.staging import CheckPush, unexpected
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.records import FileRecord

ASK_S: Final = 5.0
ABORT_S: Final = 2.0

_log = logging.getLogger(__name__)


def place_in_order(client: TrackerClient, request: PushRequest) -> int:
    """Return the place among the pushes of its name of one that begins now.
    Raises the refusals of ``check_push`` that do not concern hosts."""
    question = CheckPush(request.name, tags=request.tags, or_fewer=True, without_copies=True)
    return int(client.call(question).body["began"])


class Terms(NamedTuple):
    """What a push tells the trackers beyond its request.
    :class:`~tracker_raft.fleet.protocol.staging.Stage` and
    :class:`~tracker_raft.fleet.protocol.staging.CommitStage` describe the fields."""

    base: bytes = b""
    inherited: str = ""
    began: int = 0
    job: bytes = b""
    guards: Mapping[str, bytes] | None = None
    parent: int = 0
    behind: tuple[str, ...] = ()
    existing: int = 0
    without_copies: bool = False
    bare_job: int | None = None
    spares: tuple[int, ...] = ()
    copies: int = COPIES
    """The number of copies if the request has none. Fewer hosts suffice."""


class Transaction:
    """Stages a push's version at the trackers, and publishes it with one commit. It implements
    :class:`~peer.fleet.pushing.run.Release`."""

    left = "nothing was published"
    commits_keep = True

    def __init__(
        self, client: TrackerClient, request: PushRequest, terms: Terms | None = None
    ) -> None:
        self._terms = terms = terms or Terms()
        self._expects, self._expected = request.expected
        self._client, self._request, self.what = client, request, request.name
        self._staging = StagingClient(client)
        self._wish: dict[str, Any] = {
            "tags": request.tags,
            "copies": request.copies or terms.copies,
            "or_fewer": request.copies is None,
            **({} if request.on is None else {"on": request.on}),
        }
        self._began, self._keep = terms.began, request.keep
        self._staged: Staged | None = None
        self._renew_at_s = 0.0
        self._is_void = False
        self.is_newest = True
        self.is_created = False

    def check(self) -> None:
        began = self._staging.check_push(self._request.name, **self._wish)
        self._began = self._terms.began or began

    def begin(self, file: NewFile, apart: str, now_s: float) -> VersionCopies:
        self._open(file, apart, now_s)
        return self.poll(now_s)

    def publish(self, file: NewFile) -> tuple[FileRecord, dict[str, int], str] | None:
        """Stage and commit at once, under terms ``without_copies``. Returns as :meth:`commit`."""
        self._open(file, "", 0)
        if self._is_void:
            self._stage(0)
        return self.commit()

    def _open(self, file: NewFile, apart: str, now_s: float) -> None:
        terms = self._terms
        self._wish |= {
            "content": file.content,
            "size": file.size,
            "manifest_bytes": file.manifest_bytes,
            "piece_bytes": file.piece_bytes,
            "apart": apart,
            "began": self._began,
            "meta": self._request.meta,
            "keep": self._keep,
            "inherited": terms.inherited,
            "base": terms.base,
            "job": terms.job,
            "existing": terms.existing,
            "without_copies": terms.without_copies,
        }
        if self._expects:
            self._check_expected(file)
        if self._staged is None:  # else only the poll has failed
            self._stage(now_s, anew=self._request.anew)
        if self._staged is not None and self._staged.file.is_live and not terms.existing:
            raise Conflict(  # the trackers take the newest version for this push's
                f"{self._staged.file.versioned} has these files, and is a version of a live share, "
                f"whose files arrive one by one; nothing was published. Push them under another "
                f"name, or with --meta KEY=VALUE, which makes a new version"
            )

    def _check_expected(self, file: NewFile) -> None:
        """Fail before anything is sent, unless this repeats a push that has succeeded."""
        version, content = 0, b""
        with suppress(NotFound):
            found = self._client.lookup(self._expects)
            version, content = found.version, found.content
        if version != self._expected and content != file.content and not self._has_given_way():
            raise unexpected(self._expects, version, self._expected)

    def _has_given_way(self) -> bool:
        """Whether the expected version was the newest until a push took its room."""
        if self._expects != self._request.name:
            return False
        question = CheckPush(self._expects, or_fewer=True, without_copies=True)
        return self._expected in self._client.call(question).body.get("gave_way", ())

    def choose_again(self, apart: str, now_s: float) -> None:
        """Stage the version again, so that the trackers choose hosts anew. The new lease begins
        before the old one ends, so the hosts go on fetching."""
        before = self._staged
        self._wish["apart"] = apart
        self._stage(now_s)
        self._end_lease(before)

    def _stage(self, now_s: float, *, anew: bool = False) -> None:
        self._staged = self._staging.stage(self._request.name, **self._wish, anew=anew)
        self._renew_at_s, self._is_void = now_s + renewal_s(self._staged.lease_s), False

    def poll(self, now_s: float) -> VersionCopies:
        """Renew the staged version's lease if that is due, and return the state of its copies. A
        lease that has ended, as in an outage, is opened again, and the push keeps its place among
        other pushes."""
        assert self._staged is not None
        if self._is_void:
            self._stage(now_s)
        with suppress(NotFound):
            if now_s >= self._renew_at_s:
                self._staging.renew_stage(self._staged, deadline_s=ASK_S)
                self._renew_at_s = now_s + renewal_s(self._staged.lease_s)
            return self._client.copies(self._staged.file.versioned, deadline_s=ASK_S)
        self._stage(now_s)
        return self._client.copies(self._staged.file.versioned, deadline_s=ASK_S)

    def commit(self) -> tuple[FileRecord, dict[str, int], str] | None:
        assert self._staged is not None
        try:
            done = self._staging.commit_stage(
                self._staged,
                expects=self._expects,
                expected=self._expected,
                keep=self._keep,
                guards=self._terms.guards,
                parent=self._terms.parent,
                behind=self._terms.behind,
                bare_job=self._terms.bare_job,
                provisional=self._request.undo_on_failure,
                spares=self._terms.spares,
                takes_out=[out.version] if (out := self._request.takes_out) else (),
                finishes=not self._request.wait,
            )
        except NotFound:  # its lease has ended, or it needs another number
            self._is_void = True
            return None
        except (OutcomeUnknown, Unavailable) as error:
            raise type(error)(
                f"{self._staged.file.versioned} has its copies, and the trackers did not confirm "
                f"the commit: {error.message}. {REPEAT}; it makes no second version"
            ) from error
        if done is None:
            return None
        self.is_newest, self.is_created = done.is_newest, done.created
        if not done.is_newest:
            overtaken = (
                f"a push that began later has overtaken this one, so v{done.file.version} is not "
                f"the newest version of {done.file.name}. To make these files the newest, push "
                f"them with --anew"
            )
            return done.file, dict(done.before), overtaken
        return done.file, dict(done.before), ""

    def finish(self) -> None:
        if self._staged is not None:
            self._staging.finish_stage(self._staged)

    def abort(self) -> None:
        self._end_lease(self._staged)

    def _end_lease(self, staged: Staged | None) -> None:
        if staged is None:
            return
        try:
            self._staging.abort_stage(staged, deadline_s=ABORT_S)
        except P2PError as error:
            _log.info("%s stays staged until its lease ends: %s", self.what, error)
