"""Presents the cluster's own names as Hugging Face repositories.

A tag or ``vN`` is a revision; ``main`` and ``HEAD`` are the tag ``main``, else the newest version.
A commit is the start of a content id.
"""

from __future__ import annotations

from collections.abc import Mapping
from copy import replace
from typing import Final

from msgspec import Struct

from peer.assembly.fetching_peer import parts_of
from peer.content.tree import FileTree
from peer.fleet.store.files import file_keys
from peer.gateways.hub.digests import OwnFile
from peer.gateways.hub.listing import COMMIT, HubRefusal, Repo, Revision, Tree
from peer.gateways.hub.namespaces import may_be_own
from peer.gateways.pull_through.answers import Answers
from peer.gateways.reader import AgentReader
from peer.peer import Peer
from peer.transfer.download.request import Resolved
from tracker_raft.errors import BadRequest, NotFound, P2PError, Refused, Unavailable
from tracker_raft.protocol.fields import check_name
from tracker_raft.support.output.hints import quoted_command

TRACKERS_S: Final = 3.0
OUTAGE_S: Final = 15.0
"""How long the trackers are not asked for names that the store lacks, after they failed to
answer."""
TREES_MAX: Final = 8
LINKED_MAX: Final = 100_000
"""The most extra paths that following symbolic links to directories may add to a listing."""


class OwnRevision(Struct, frozen=True):
    revision: Revision
    tree: Tree
    """The repository's files and folders. The row of a file has only ``type`` and ``path``."""
    content: bytes
    files: Mapping[str, OwnFile]
    """The files by their path in the repository. A version that is a single file takes the last
    segment of its name as its path."""
    resolved: Resolved | None = None


def name_of(repo: Repo) -> str:
    """Return the cluster's name for a repository. ``datasets/a/b`` becomes ``a/b``, while
    ``datasets/a`` stays as it is."""
    return repo.name if "/" in repo.name else str(repo)


class OwnNames:
    """Resolves Hub repositories and revisions to the cluster's names and versions, with the rights
    of the agent. Any thread may use it."""

    def __init__(self, peer: Peer, reader: AgentReader, answers: Answers) -> None:
        self._peer, self._reader, self._answers = peer, reader, answers
        self._offline_until_s = 0.0
        self._known: dict[tuple[Repo, bytes], OwnRevision] = {}

    def find(self, repo: Repo, revision: str) -> OwnRevision | None:
        """Return the published version that ``repo`` and ``revision`` mean, or None if no such name
        is published. Raises :class:`HubRefusal`, and the errors of a fetch."""
        name = name_of(repo)
        revision = "main" if revision in ("HEAD", "refs/heads/main") else revision
        try:
            resolved = self._content(check_name(name), revision.removeprefix("refs/tags/"))
        except BadRequest:
            return None
        except Unavailable:
            is_own = self._answers.recall(f"own {name}")
            if is_own or (is_own is None and may_be_own(self._answers, name)):
                raise  # a stranger may have this name at the Hub
            return None
        if resolved is None:
            self._answers.keep(f"own {name}", False)
            return None
        content = resolved.content
        if (found := self._known.get((repo, content))) is None:
            found = self._describe(repo, content)
            self._known = {**dict([*self._known.items()][-TREES_MAX:]), (repo, content): found}
            self._answers.keep(f"own {name} {found.revision.commit}", content.hex())
        self._answers.keep(f"own {name}", True)
        return replace(found, resolved=resolved)

    def tags(self, repo: Repo) -> dict[str, str]:
        """Return the commit id of each tag of ``repo``. The trackers' errors are passed on."""
        versions = self._peer.client.versions(name_of(repo), deadline_s=TRACKERS_S)
        commits = {one.version: _commit(one.content) for one in versions}
        tags = {tag: commits[to] for one in versions for tag, to in one.tags if to in commits}
        for tag in tags:
            if (linked := parts_of(self._peer).host.linked(f"{name_of(repo)}@{tag}")) is not None:
                tags[tag] = _commit(linked.content)
        return tags

    def _content(self, name: str, revision: str) -> Resolved | None:
        if COMMIT.fullmatch(revision):
            return self._of_commit(name, revision)
        trouble, has_main = None, f"own {name}@main"
        try:
            if (tagged := self._tagged(name, revision)) is not None:
                return tagged
        except Unavailable as error:
            trouble = error
        if (newest := self._resolve(name)) is None:
            return None
        if trouble is not None and not newest.is_local:  # the silence was short
            if (tagged := self._tagged(name, revision)) is not None:
                return tagged
            trouble = None
        if revision != "main":
            raise trouble or _no_revision(name, revision)
        if trouble is None:
            self._answers.forget(has_main)
        elif self._answers.recall(has_main):
            raise trouble  # the tag may mean another version than the newest
        return newest

    def _tagged(self, name: str, tag: str) -> Resolved | None:
        if (tagged := self._resolve(f"{name}@{tag}")) is not None and tag == "main":
            self._answers.keep(f"own {name}@main", True)
        return tagged

    def _of_commit(self, name: str, commit: str) -> Resolved | None:
        known = self._answers.recall(f"own {name} {commit}")
        try:
            if self._resolve(name) is None:
                return None
        except Unavailable:
            if known is None:
                raise
        if known is not None:
            return Resolved(name, bytes.fromhex(known), None)
        for record in self._peer.client.versions(name, deadline_s=TRACKERS_S):
            if _commit(record.content) == commit:
                return self._resolve(f"{name}@v{record.version}")
        if (tagged := self._resolve(f"{name}@{commit}")) is not None:  # with a commit of git
            return tagged
        raise _no_revision(name, commit)

    def _resolve(self, reference: str) -> Resolved | None:
        """Resolve ``reference``, or return None if the trackers do not know it. Raise
        :class:`Unavailable` if neither a tracker nor the store can answer."""
        is_stored = parts_of(self._peer).host.binding(reference) is not None
        if not is_stored and parts_of(self._peer).scope.now_s() < self._offline_until_s:
            raise Unavailable(
                f"no tracker answers, and {reference} is not in the store; try again when the "
                f"trackers are back"
            )
        try:
            found = self._peer.resolve(reference, deadline_s=None if is_stored else TRACKERS_S)
        except NotFound, BadRequest:
            return None
        except Refused:
            raise
        except P2PError as error:
            self._offline_until_s = parts_of(self._peer).scope.now_s() + OUTAGE_S
            raise Unavailable(error.message) from error
        if not found.is_local:
            self._offline_until_s = 0.0
        return found

    def _describe(self, repo: Repo, content: bytes) -> OwnRevision:
        index, commit = self._reader.index(content), _commit(content)
        manifest, single = index.manifest, repo.name.rpartition("/")[2]
        keyed = zip(manifest.files, file_keys(manifest), strict=True)
        real = {entry.path: OwnFile(content, entry, key) for entry, key in keyed}
        paths = [(single, "")] if index.is_file else _through_links(index.tree, name_of(repo))
        files = {shown: real[path] for shown, path in paths}
        rows = ({"type": "file", "path": path} for path in files)
        return OwnRevision(Revision(repo, commit, {}), Tree(rows), content, files)


def _through_links(tree: FileTree, name: str) -> list[tuple[str, str]]:
    """Return ``(shown path, real path)`` for every path that leads to a file. A repository has no
    links, so a link stands for its target. A link that dangles, or leads to a directory above
    itself, is left out."""
    found, steps = [], len(tree.sizes) + len(tree.children) + len(tree.links) + LINKED_MAX
    left: list[tuple[str, tuple[str, ...]]] = [("", ("",))]
    while left:
        shown, above = left.pop()
        for child in tree.children[above[-1]]:
            if (steps := steps - 1) < 0:
                raise HubRefusal(
                    f"the symlinks of {name} lead to over {LINKED_MAX} paths; fetch it with "
                    f"{quoted_command('get', name)}",
                    501,
                )
            path = tree.find(f"{above[-1]}/{child}")
            if path is None or path in above:
                continue
            if path in tree.sizes:
                found.append((shown + child, path))
            else:
                left.append((f"{shown}{child}/", (*above, path)))
    return sorted(found)


def _commit(digest: bytes) -> str:
    return digest.hex()[:40]


def _no_revision(name: str, revision: str) -> HubRefusal:
    lists = quoted_command("ls", name, "--versions")
    return HubRefusal(
        f"{name} has no tag, version or commit {revision!r}; {lists} lists them",
        404,
        "RevisionNotFound",
    )
