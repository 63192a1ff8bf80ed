"""Asks the Hub what repositories have, with the token of each caller.

Rules
-----
* The Hub decides who is entitled. A file of a private or gated repository is asked for each time
  that its bytes are sent.
* The Hub limits requests. So a token's answers count for some seconds, and what a commit of a
  public repository has is asked for once.
* Every answer is kept: one about a public repository for everybody, any other for the same token.
  It is used when the Hub fails or is slow, and forgotten when the Hub refuses the question.
"""

from __future__ import annotations

import math
import re
import threading
from contextlib import suppress
from functools import partial
from typing import Any, Final
from urllib.parse import quote, urljoin, urlsplit

from msgspec import Struct

from peer.fleet.store.room import NoRoom
from peer.gateways.hub.listing import (
    BAD_TOKEN,
    COMMIT,
    HubFile,
    HubRefusal,
    Repo,
    Revision,
    Tree,
    commit_named_in,
    is_restricted,
)
from peer.gateways.pull_through.answers import Answers
from peer.gateways.pull_through.blob import Blob
from peer.gateways.pull_through.questions import Questions, Recent
from peer.origins.address import KeptAddress
from peer.origins.files import OriginError, OriginRefused
from peer.origins.http import HttpOrigin
from peer.origins.hub import PAGES_MAX, ask_json
from peer.origins.session import REDIRECTS_MAX, Session, is_same_server
from peer.tasks import Scope
from tracker_raft.errors import P2PError, Unavailable

BRANCH_S: Final = 5.0
"""The commit of a branch or tag is asked for again after this time."""
COMMIT_S: Final = 60.0
"""A commit never changes, but who may see it does. It is asked for again after this time."""
TREES_MAX: Final = 32
"""The most repository file listings that are cached in memory."""
REVISIONS_MAX: Final = 256
"""The most revisions that are cached in memory, for all tokens together."""
FILES_MAX: Final = 4096
"""The most download addresses and hashes of files that are cached in memory."""
LISTED_MAX: Final = 2000
"""The most files that a repository may have to count as small. The mirror does not list a larger
repository just to find one file."""
VIA: Final = "X-P2P-Mirror"
"""The request header that carries the mirror's id, so that a mirror notices when it asks itself."""
_CHECKS_ACCESS: Final = re.compile(r"/api/\w+/[^/]+(/[^/]+)?/auth-check(/write)?/?(\?.*)?")
"""The pattern of an ``auth-check`` request. The status of its reply is the answer, and the body is
not JSON."""
_CAUSES: Final = {
    "RepoNotFound": "there is no such repository, or it needs a valid token with access",
    "GatedRepo": "the repository is gated, and needs the token of an accepted user",
    "RevisionNotFound": "the repository has no such revision",
}


class Hub:
    """A caching client of the Hub at ``endpoint``. Any thread may use it until :meth:`close`.
    ``own`` is the id of this mirror.

    The methods raise :class:`HubRefusal`, and :class:`Unavailable` if no answer is known.
    """

    def __init__(self, endpoint: str, answers: Answers, own: str, scope: Scope) -> None:
        self.endpoint = endpoint
        self._answers, self._own = answers, own
        self._session = Session(guarded=False)
        self._lock = threading.Lock()
        self.questions = Questions("the Hub", endpoint, answers, scope, refusal_of)
        self._trees = Recent(TREES_MAX, scope.now_s)
        self._revisions = Recent(REVISIONS_MAX, scope.now_s)
        self._of_files = Recent(FILES_MAX, scope.now_s)

    def close(self) -> None:
        """Close the connections to the Hub. Call this after the scope has closed."""
        self._session.close()

    def revision(self, repo: Repo, revision: str, authorization: str) -> Revision:
        key = partial(_revision_key, repo)

        def ask() -> Any:
            try:
                info, _ = self._json(key(revision), authorization)
            except OriginRefused as error:
                if isinstance(refusal := refusal_of(error), HubRefusal) and refusal.hides_repo:
                    self._answers.keep(hidden, True, authorization)
                raise
            if not isinstance(info, dict) or not COMMIT.fullmatch(str(info.get("sha"))):
                raise OriginError(
                    f"{self.endpoint} names no commit for {repo}@{revision}. Is the agent's "
                    f"HF_ENDPOINT right?"
                )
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
        if is_hidden or (found := self._revisions.recall(key(revision), authorization)) is None:
            info, closed = self.questions.answer(key(revision), authorization, ask, fresh=is_hidden)
            found = Revision(repo, info["sha"], info, closed, authorization)
            self._revisions.keep(key(revision), authorization, found, BRANCH_S)
            self._revisions.keep(key(found.commit), authorization, found, COMMIT_S)
        assert isinstance(found, Revision)
        return found

    def tree(self, revision: Revision, *, ask: bool = True) -> Tree:
        """Return all files and folders of a commit. With ``ask=False``, use only the cache."""
        key, scope = f"{revision.repo.api}/tree/{revision.commit}", _scope(revision)

        def pages() -> Any:
            rows, query = [], "recursive=true&expand=false"
            for _ in range(PAGES_MAX):
                page, query = self._json(f"{key}?{query}", revision.authorization)
                if not isinstance(page, list) or not all(map(_is_row, page)):
                    raise OriginError(
                        f"{self.endpoint} sends a malformed list of files. Is the agent's "
                        f"HF_ENDPOINT right?"
                    )
                rows += page
                self.questions.got_page(key, revision.authorization)
                if not query:
                    self._answers.keep(key, rows, scope)
                    return rows
            raise OriginError(
                f"the list of {revision.repo} has more than {PAGES_MAX} pages; unset HF_ENDPOINT "
                f"to read it from the Hub"
            )

        if (tree := self._trees.recall(key, scope)) is None:
            # The hashes of a gated repository are masked until the caller is accepted.
            rows = None if ask and revision.is_restricted else self._answers.recall(key, scope)
            if rows is None and not ask:
                raise Unavailable(
                    f"the Hub is down, and the files of {revision.repo} are unknown; try again "
                    f"later"
                )
            tree = Tree(
                self.questions.answer(key, revision.authorization, pages) if rows is None else rows
            )
            if is_small(revision) or not ask:
                self._trees.keep(key, scope, tree, COMMIT_S)
        assert isinstance(tree, Tree)
        return tree

    def file(self, revision: Revision, path: str, *, sends: bool = True) -> HubFile:
        """Return the size and hash of a file, after checking that the caller may read it. Pass
        ``sends=False`` if the caller gets no bytes; a recent check then suffices."""
        key, authorization = revision.target(path), revision.authorization
        if revision.is_restricted:
            known = None if sends else self._of_files.recall(key, authorization)
        elif is_small(revision):
            return _file_in(self.tree(revision), revision, path)
        else:
            known = self._answers.recall(key)
        if known is not None:
            return _file_of(known, revision, path)
        tree = f"{revision.repo.api}/tree/{revision.commit}"
        if not revision.is_restricted and self._answers.has(tree):
            with suppress(Unavailable):
                return _file_in(self.tree(revision, ask=False), revision, path)
        try:
            answer = self.questions.answer(key, authorization, partial(self._head, revision, path))
        except HubRefusal as error:
            self._of_files.keep(key, authorization, None, 0)
            if error.reason != "EntryNotFound":
                raise
            self._answers.keep(key, answer := [], _scope(revision))
        except Unavailable as error:
            with suppress(Unavailable):  # only the tree is complete: siblings may be cut short
                if not self.tree(revision, ask=False).rows([path]):
                    raise revision.lacks(path) from None
            raise error from None
        self._of_files.keep(key, authorization, answer, BRANCH_S)
        return _file_of(answer, revision, path)

    def relay(
        self,
        target: str,
        authorization: str,
        form: bytes = b"",
        about: tuple[Repo, str] | None = None,
    ) -> tuple[Any, str]:
        """Forward a request to the Hub, and return its JSON reply and the query of the next page.

        ``about`` is the repository and revision that the reply describes. A cached reply is not
        used once that revision is known to have moved, because the files would come from another
        commit.
        """
        key = f"relay {target} {form.hex()}"
        commit = "" if about is None else self._known_commit(*about, authorization)
        fitting = self._answers.recall(f"commits of {key}", authorization) if commit else None

        def ask() -> Any:
            reply = self._json(target, authorization, form)
            self._answers.keep(key, reply, authorization)
            if about is not None:
                commits = [one for one in (commit, commit_named_in(reply[0])) if one]
                self._answers.keep(f"commits of {key}", commits, authorization)
            return reply

        has_moved = commit not in fitting if fitting else False
        reply, query = self.questions.answer(
            key, authorization, ask, fresh=has_moved, is_urgent=True
        )
        return reply, query

    def _known_commit(self, repo: Repo, revision: str, authorization: str) -> str:
        """Return the commit that the Hub last named for ``revision``, or the empty string."""
        known = self._answers.recall(_revision_key(repo, revision), authorization)
        return "" if known is None else str(known[0]["sha"])

    def blob(self, revision: Revision, file: HubFile) -> Blob:
        """Describe ``file`` as a blob, which the pull-through cache fetches with this caller's
        token."""
        return Blob(
            f"hf://{revision.repo}",
            file.digest,
            file.size,
            _Caller(self, revision),
            path=file.path,
            is_private=revision.is_restricted,
            may_be_git_id=2 * len(file.digest) == len(revision.commit),
            passes_ranges=True,
            failed_s=0,  # its clients give up by themselves
        )

    def origin(self, revision: Revision, path: str) -> HttpOrigin:
        """Return a reader for one file at the Hub. It shares this object's connections, so do not
        close it."""
        url = self.endpoint + revision.target(path)
        return HttpOrigin(url, self._session, self._headers(revision.authorization), is_listed=True)

    def address(self, revision: Revision, path: str) -> KeptAddress:
        """Return the cached address to which the Hub redirected this caller for the file."""
        key = f"address {revision.target(path)}", revision.authorization
        with self._lock:
            address: KeptAddress = self._of_files.recall(*key) or KeptAddress()
            self._of_files.keep(*key, address, math.inf)
        return address

    # -- one question -----------------------------------------------------------------------------

    def _headers(self, authorization: str) -> dict[str, str]:
        """Return the headers for a request to the Hub. They are not sent on after a redirect to
        another server."""
        return {VIA: self._own, **({"Authorization": authorization} if authorization else {})}

    def _json(self, target: str, authorization: str, form: bytes = b"") -> tuple[Any, str]:
        headers = self._headers(authorization)
        if _CHECKS_ACCESS.fullmatch(target):
            with self._session.request(self.endpoint + target, credentials=headers):
                return {}, ""
        return ask_json(self._session, self.endpoint + target, headers, form)

    def _head(self, revision: Revision, path: str) -> Any:
        """Ask the Hub for a file's size and hash with HEAD, and cache and return them. A redirect
        to a CDN carries both, so it is not followed."""
        url, headers = self.endpoint + revision.target(path), self._headers(revision.authorization)
        first = url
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
            if target != first and urlsplit(target).scheme in ("https", urlsplit(url).scheme):
                self.address(revision, path).url = target
            answer = [file.size, file.digest.hex()]
            self._answers.keep(revision.target(path), answer, _scope(revision))
            return answer
        raise OriginError(
            f"{self.endpoint} redirects more than {REDIRECTS_MAX} times. Is the agent's "
            f"HF_ENDPOINT right?"
        )


class _Caller(Struct, frozen=True):
    """The Hub as a source of blobs (:class:`~peer.gateways.pull_through.blob.Upstream`), reached
    with the token in ``revision``."""

    hub: Hub
    revision: Revision
    name: str = "the Hub"

    def origin(self, blob: Blob) -> HttpOrigin:
        return self.hub.origin(self.revision, blob.path)

    def address(self, blob: Blob) -> KeptAddress:
        return self.hub.address(self.revision, blob.path)

    def is_silent(self) -> bool:
        return self.hub.questions.is_silent()

    def refusal(self, error: P2PError) -> P2PError:
        return error if isinstance(error, NoRoom) else refusal_of(error)


def is_small(revision: Revision) -> bool:
    """Return whether the repository has at most ``LISTED_MAX`` files, judging by its ``siblings``.
    The Hub omits or truncates that list for a large repository."""
    return 0 < len(revision.info.get("siblings") or ()) <= LISTED_MAX


def _file_of(answer: list[Any], revision: Revision, path: str) -> HubFile:
    """Build a file from ``answer``, which is ``[size, hash]``. An empty ``answer`` means that the
    commit has no such file, and raises a 404."""
    if not answer:
        raise revision.lacks(path)
    return HubFile.of(path, *answer)


def _file_in(tree: Tree, revision: Revision, path: str) -> HubFile:
    if (file := tree.file(path)) is None:
        raise revision.lacks(path)
    return file


def refusal_of(error: P2PError) -> HubRefusal | Unavailable:
    """Translate a failed request to the Hub into the error that the mirror's caller gets."""
    if isinstance(error, HubRefusal):
        return error
    if isinstance(error, OriginRefused) and 400 <= error.status < 500:
        reason = error.headers.get("X-Error-Code", "")
        hub_text = error.headers.get("X-Error-Message", "")
        if hub_text == BAD_TOKEN:
            cause = "the token is wrong or has expired; set HF_TOKEN to a valid one"
        elif error.status == 401 and not reason:
            cause = _CAUSES["RepoNotFound"]
        else:
            cause = _CAUSES.get(reason) or hub_text or reason
        text = f"the Hub answers {error.status}: {cause}".removesuffix(": ")
        return HubRefusal(text, error.status, reason, hub_text=hub_text)
    return Unavailable(error.message, retry_after_s=error.retry_after_s)


def _revision_key(repo: Repo, revision: str) -> str:
    return f"{repo.api}/revision/{quote(revision, '')}"


def _scope(revision: Revision) -> str:
    return revision.authorization if revision.is_restricted else ""


def _is_row(row: Any) -> bool:
    with suppress(KeyError, TypeError):
        return type(row["path"]) is type(row["type"]) is str and type(row.get("lfs") or {}) is dict
    return False
