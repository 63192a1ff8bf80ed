"""Asks the Hub what repositories have, with the token of each caller.

Rules
-----
* The Hub decides who is entitled. A file of a private or gated repository is asked for each time.
* Every answer is kept: one about a public repository for everybody, any other for the same token.
  It is used when the Hub fails or is slow, and forgotten when the Hub refuses the question.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final
from urllib.parse import quote, urljoin

from peer.gateways.hub.answers import Answers
from peer.gateways.hub.listing import (
    COMMIT,
    HubFile,
    HubRefusal,
    Repo,
    Revision,
    Tree,
    is_restricted,
    without_xet,
)
from peer.tasks import Job, Jobs, Scope, interrupted_by, result_of, wait_for
from peer.transfer.origin.files import WAIT_MAX_S, OriginError, OriginFile, OriginRefused
from peer.transfer.origin.http import HttpOrigin
from peer.transfer.origin.hub import PAGES_MAX, ask_json
from peer.transfer.origin.session import REDIRECTS_MAX, Session, is_same_server
from tracker_raft.errors import P2PError, Unavailable

PATIENCE_S: Final = 3.0
"""For the Hub, if an earlier answer is known. Clients give up after 10 s."""
SILENT_S: Final = 15.0
"""After that, known answers are used for this long without a question."""
COMMIT_S: Final = 60.0
"""A commit never changes, but who may see it does. It is asked for again after this time."""
ASKING_S: Final = 120.0
"""A question goes on for this long without a caller, so that its answer is kept for the next."""
QUESTIONS_MAX: Final = 1024
RECENT_MAX: Final = 32
"""Commits and trees in memory."""
LISTED_MAX: Final = 2000
"""Files. The tree of a larger repository is not read for the sake of one file."""
VIA: Final = "X-P2P-Mirror"
"""Has the id of the mirror that asks, so that it notices when it asks itself."""
_CAUSES: Final = {
    "RepoNotFound": "there is no such repository, or it needs a valid token with access",
    "GatedRepo": "the repository is gated, and needs the token of an accepted user",
    "RevisionNotFound": "the repository has no such revision",
}

_log = logging.getLogger(__name__)


class _Question(Job[Any]):
    def __init__(self, ask: Callable[[], Any]) -> None:
        super().__init__()
        self._ask = ask

    def run(self) -> Any:
        with interrupted_by(self.cancel):
            return self._ask()


class Hub:
    """The Hub at ``endpoint``, until :meth:`close`. Any thread. ``own``: the id of this mirror.

    The methods raise :class:`HubRefusal`, and :class:`Unavailable` if no answer is known.
    """

    def __init__(self, endpoint: str, answers: Answers, own: str, scope: Scope) -> None:
        self.endpoint = endpoint
        self._answers, self._own = answers, own
        self._session = Session(guarded=False)
        self._lock = threading.Lock()
        self._scope = scope
        self._questions = Jobs[tuple[str, str], _Question](
            self._scope, "hub-ask", limit=QUESTIONS_MAX, what="questions to the Hub"
        )
        self._recent: dict[tuple[str, str], tuple[float, Any]] = {}
        self._silent_until_s = 0.0
        self._is_failing = False

    def close(self) -> None:
        """After the scope has closed."""
        self._session.close()

    def revision(self, repo: Repo, revision: str, authorization: str) -> Revision:
        def key(of: str) -> str:
            return f"{repo.api}/revision/{quote(of, '')}"

        def ask() -> Any:
            try:
                info, _ = self._json(key(revision), authorization)
            except OriginRefused as error:
                if getattr(refusal_of(error), "reason", "") == "RepoNotFound":
                    self._answers.keep(hidden, True, authorization)
                raise
            if not isinstance(info, dict) or not COMMIT.fullmatch(str(info.get("sha"))):
                raise OriginError(f"{self.endpoint} names no commit for {repo}@{revision}")
            closed = is_restricted(info, with_token=bool(authorization))
            for one in {key(revision), key(info["sha"])}:
                if authorization:  # it may have been opened or closed since
                    self._answers.forget(one, "" if closed else authorization)
                self._answers.keep(one, [info, closed], authorization if closed else "")
            if authorization and not closed:
                self._answers.forget(hidden, authorization)
            self._answers.keep(hidden, False, authorization if closed else "")
            return [info, closed]

        hidden = f"hidden {repo.api}"  # then nothing that is known of any revision counts
        is_hidden = self._answers.recall(hidden, authorization)
        if is_hidden or (found := self._recall_recent(key(revision), authorization)) is None:
            info, closed = self._answer(key(revision), authorization, ask, fresh=is_hidden)
            found = Revision(repo, info["sha"], info, closed, authorization)
            self._keep_recent(key(found.commit), authorization, found)
        assert isinstance(found, Revision)
        return found

    def tree(self, revision: Revision, *, ask: bool = True) -> Tree:
        """``ask``: False for only what is known."""
        key, scope = f"{revision.repo.api}/tree/{revision.commit}", _scope(revision)

        def pages() -> Any:
            rows, query = [], "recursive=true&expand=false"
            for _ in range(PAGES_MAX):
                page, query = self._json(f"{key}?{query}", revision.authorization)
                if not isinstance(page, list) or not all(map(_is_row, page)):
                    raise OriginError(f"{self.endpoint} sends a malformed list of files")
                rows += page
                if not query:
                    self._answers.keep(key, rows, scope)
                    return rows
            raise OriginError(f"the list of {revision.repo} has more than {PAGES_MAX} pages")

        if (tree := self._recall_recent(key, scope)) is None:
            # The hashes of a gated repository are masked until the caller is accepted.
            rows = None if ask and revision.is_restricted else self._answers.recall(key, scope)
            if rows is None and not ask:
                raise Unavailable(f"the Hub is down, and the files of {revision.repo} are unknown")
            tree = Tree(self._answer(key, revision.authorization, pages) if rows is None else rows)
            if is_small(revision):
                self._keep_recent(key, scope, tree)
        assert isinstance(tree, Tree)
        return tree

    def file(self, revision: Revision, path: str) -> HubFile:
        """A file that the caller is entitled to."""
        if is_small(revision) and not revision.is_restricted:
            if (file := self.tree(revision).file(path)) is None:
                raise revision.lacks(path)
            return file
        ask = partial(self._head, revision, path)
        try:
            return HubFile.of(
                path, *self._answer(revision.target(path), revision.authorization, ask)
            )
        except HubRefusal as error:
            raise revision.lacks(path) if error.reason == "EntryNotFound" else error from None
        except Unavailable:
            siblings = revision.info.get("siblings")
            if siblings and not any(one.get("rfilename") == path for one in siblings):
                raise revision.lacks(path) from None
            if (
                revision.is_restricted
                or (file := self.tree(revision, ask=False).file(path)) is None
            ):
                raise
            return file

    def relay(self, target: str, authorization: str, form: bytes = b"") -> tuple[Any, str]:
        """Any other question: its JSON reply, and the query of the next page."""
        key = f"relay {target} {form.hex()}"

        def ask() -> Any:
            reply = self._json(target, authorization, form)
            self._answers.keep(key, reply, authorization)
            return reply

        reply, query = self._answer(key, authorization, ask)
        return reply, query

    def origin(self, revision: Revision, file: HubFile) -> HttpOrigin:
        """Shares the connections of this object: do not close it."""
        url = self.endpoint + revision.target(file.path)
        return HttpOrigin(url, self._session, self._headers(revision.authorization))

    def read(self, revision: Revision, file: HubFile, start: int, end: int) -> Iterator[bytes]:
        """Unchecked bytes. Raises what :meth:`HttpOrigin.read` raises."""
        return self.origin(revision, file).read(OriginFile("", file.size, ""), start, end)

    # -- one question -----------------------------------------------------------------------------

    def _answer(
        self, key: str, authorization: str, ask: Callable[[], Any], *, fresh: bool = False
    ) -> Any:
        """``ask`` keeps its answer under ``key``. It runs once for all who ask meanwhile."""
        known = None if fresh else self._answers.recall(key, authorization)
        if known is not None and self._scope.now_s() < self._silent_until_s:
            return known
        make = partial(_Question, partial(self._ask, key, authorization, ask))
        cancel = self._scope.cancel
        try:
            with self._questions.joined((key, authorization), make, linger_s=ASKING_S) as question:
                if known is None or wait_for([question.done], cancel, PATIENCE_S):
                    return result_of(question.done, cancel)
            self._failed(f"no answer within {PATIENCE_S:.0f} s", SILENT_S)
        except Unavailable:
            if known is None:
                raise
        return known

    def _ask(self, key: str, authorization: str, ask: Callable[[], Any]) -> Any:
        try:
            answer = ask()
        except P2PError as error:
            refusal = refusal_of(error)
            if isinstance(refusal, HubRefusal):
                self._answers.forget(key, authorization)
                if refusal.status != 401:  # that may be just a wrong token
                    self._answers.forget(key)
            else:
                self._failed(error.message, min(error.retry_after_s or 0, WAIT_MAX_S))
            raise refusal from None
        self._is_failing = False
        return answer

    def _failed(self, why: str, silent_s: float) -> None:
        self._silent_until_s = max(self._silent_until_s, self._scope.now_s() + silent_s)
        if not self._is_failing and not self._scope.cancel.is_set():
            _log.warning("the Hub fails, so known revisions are served: %s", why)
        self._is_failing = True

    def _headers(self, authorization: str) -> dict[str, str]:
        """They follow no redirect to another server."""
        return {VIA: self._own, **({"Authorization": authorization} if authorization else {})}

    def _json(self, target: str, authorization: str, form: bytes = b"") -> tuple[Any, str]:
        headers = self._headers(authorization)
        reply, query = ask_json(self._session, self.endpoint + target, headers, form)
        return without_xet(reply), query

    def _head(self, revision: Revision, path: str) -> Any:
        """Size and hash. A redirect to a CDN has them itself."""
        url, headers = self.endpoint + revision.target(path), self._headers(revision.authorization)
        for _ in range(REDIRECTS_MAX):
            with self._session.request(
                url, credentials=headers, method="HEAD", accept=range(301, 309)
            ) as reply:
                said, location = reply.headers, reply.get_redirect_location()
            target = urljoin(url, location or "")
            if location and "X-Linked-Size" not in said and is_same_server(url, target):
                url = target
                continue
            tag = said.get("X-Linked-Etag") or said.get("ETag", "")
            size = said.get("X-Linked-Size") or (None if location else said.get("Content-Length"))
            file = HubFile.of(path, size, tag.removeprefix("W/").strip('"'))
            answer = [file.size, file.digest.hex()]
            self._answers.keep(revision.target(path), answer, _scope(revision))
            return answer
        raise OriginError(f"{self.endpoint} redirects more than {REDIRECTS_MAX} times")

    def _recall_recent(self, key: str, scope: str) -> Any:
        until_s, value = self._recent.get((key, scope), (0.0, None))
        return value if self._scope.now_s() < until_s else None

    def _keep_recent(self, key: str, scope: str, value: Any) -> None:
        with self._lock:
            self._recent.pop((key, scope), None)
            self._recent[key, scope] = self._scope.now_s() + COMMIT_S, value
            if len(self._recent) > RECENT_MAX:
                del self._recent[next(iter(self._recent))]


def is_small(revision: Revision) -> bool:
    return len(revision.info.get("siblings") or ()) <= LISTED_MAX


def refusal_of(error: P2PError) -> HubRefusal | Unavailable:
    """What the caller of the mirror is told about a failed request to the Hub."""
    if isinstance(error, HubRefusal):
        return error
    if isinstance(error, OriginRefused) and 400 <= error.status < 500:
        reason = error.headers.get("X-Error-Code", "RepoNotFound" if error.status == 401 else "")
        cause = _CAUSES.get(reason) or error.headers.get("X-Error-Message") or reason
        text = f"the Hub answers {error.status}: {cause}".removesuffix(": ")
        return HubRefusal(text, error.status, reason)
    return Unavailable(error.message, retry_after_s=error.retry_after_s)


def _scope(revision: Revision) -> str:
    return revision.authorization if revision.is_restricted else ""


def _is_row(row: Any) -> bool:
    with suppress(KeyError, TypeError):
        return type(row["path"]) is type(row["type"]) is str and type(row.get("lfs") or {}) is dict
    return False
