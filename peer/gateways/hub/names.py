"""The cluster's own names as repositories.

A tag or ``vN`` is a revision; ``main`` is the tag of that name, else the newest version. A commit
is the start of a content id, and the ETag of a file is the start of its key in the store.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from peer.content.manifest import Kind
from peer.gateways.http.opening import Files
from peer.gateways.hub.answers import Answers
from peer.gateways.hub.listing import COMMIT, HubRefusal, Repo, Revision, Tree
from peer.node import Peer
from peer.store.files import file_keys
from tracker_raft.errors import BadRequest, NotFound, P2PError, Refused, Unavailable
from tracker_raft.protocol.commands import check_name
from tracker_raft.structs import dataclass

TRACKERS_S: Final = 3.0
OUTAGE_S: Final = 15.0
"""After trackers did not answer, only the store is asked for this long."""
TREES_MAX: Final = 8


@dataclass(frozen=True, slots=True)
class OwnRevision:
    revision: Revision
    tree: Tree
    content: bytes
    is_file: bool
    """Then it is shown as a repository with one file, named like the last segment."""


def name_of(repo: Repo) -> str:
    """``datasets/a/b`` is the name ``a/b``, and ``datasets/a`` is itself."""
    return repo.name if "/" in repo.name else str(repo)


class OwnNames:
    """With the rights of the agent. Any thread."""

    def __init__(self, peer: Peer, files: Files, answers: Answers) -> None:
        self._peer, self._files, self._answers = peer, files, answers
        self._offline_until_s = 0.0
        self._known: dict[tuple[Repo, bytes], OwnRevision] = {}

    def find(self, repo: Repo, revision: str) -> OwnRevision | None:
        """None: no such name is published. Raises :class:`HubRefusal`, and what a fetch raises."""
        name = name_of(repo)
        try:
            content = self._content(check_name(name), revision)
        except BadRequest:
            return None
        except Unavailable:
            if self._answers.recall(f"own {name}"):
                raise  # a stranger may have this name at the Hub
            return None
        if content is None:
            self._answers.forget(f"own {name}")
            return None
        if (found := self._known.get((repo, content))) is None:
            found = self._describe(repo, content)
            self._known = {**dict([*self._known.items()][-TREES_MAX:]), (repo, content): found}
            self._answers.keep(f"own {name} {found.revision.commit}", content.hex())
        self._answers.keep(f"own {name}", True)
        return found

    def tags(self, repo: Repo) -> dict[str, str]:
        """Their commits. Raises what trackers raise."""
        versions = self._peer.trackers.versions(name_of(repo), deadline_s=TRACKERS_S)
        commits = {one.version: _commit(one.content) for one in versions}
        return {tag: commits[to] for one in versions for tag, to in one.tags if to in commits}

    def _content(self, name: str, revision: str) -> bytes | None:
        if COMMIT.fullmatch(revision):
            return self._of_commit(name, revision)
        trouble = None
        try:
            if (content := self._resolve(f"{name}@{revision}")) is not None:
                return content
        except Unavailable as error:
            trouble = error
        newest = self._resolve(name)
        if newest is None or revision == "main":
            return newest
        raise trouble or _no_revision(name, revision)

    def _of_commit(self, name: str, commit: str) -> bytes | None:
        known = self._answers.recall(f"own {name} {commit}")
        try:
            if self._resolve(name) is None:
                return None
        except Unavailable:
            if known is None:
                raise
            return bytes.fromhex(known)
        if known is not None:
            return bytes.fromhex(known)
        for record in self._peer.trackers.versions(name, deadline_s=TRACKERS_S):
            if _commit(record.content) == commit:
                return self._resolve(f"{name}@v{record.version}")
        if (tagged := self._resolve(f"{name}@{commit}")) is not None:  # with a commit of git
            return tagged
        raise _no_revision(name, commit)

    def _resolve(self, reference: str) -> bytes | None:
        """None: the trackers know no such reference. Raises :class:`Unavailable`."""
        if self._peer.scope.now_s() < self._offline_until_s:
            with suppress(P2PError):
                return self._peer.resolve(reference, offline=True).content
            raise Unavailable(f"no tracker answers, and {reference} is not in the store")
        try:
            return self._peer.resolve(reference, deadline_s=TRACKERS_S).content
        except (NotFound, BadRequest):
            return None
        except Refused:
            raise
        except P2PError as error:
            self._offline_until_s = self._peer.scope.now_s() + OUTAGE_S
            raise Unavailable(error.message) from error

    def _describe(self, repo: Repo, content: bytes) -> OwnRevision:
        manifest, commit = self._files.manifest(content), _commit(content)
        single = repo.name.rpartition("/")[2]
        rows = [
            {"type": "file", "path": one.path or single, "size": one.size, "oid": _commit(key)}
            for one, key in zip(manifest.files, file_keys(manifest), strict=True)
        ]
        siblings = [{"rfilename": row["path"], "size": row["size"]} for row in rows]
        info = {"id": repo.name, "sha": commit, "private": True, "tags": [], "siblings": siblings}
        return OwnRevision(
            Revision(repo, commit, info), Tree(rows), content, manifest.kind is Kind.FILE
        )


def _commit(digest: bytes) -> str:
    return digest.hex()[:40]


def _no_revision(name: str, revision: str) -> HubRefusal:
    return HubRefusal(f"{name} has no tag, version or commit {revision!r}", 404, "RevisionNotFound")
