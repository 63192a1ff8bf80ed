"""Fills a Hugging Face cache with hard links to the store, by asking the mirror of this user.

::

    models--ORG--NAME/blobs/ETAG                 the link
                      snapshots/COMMIT/PATH      a symbolic link to it
                      refs/REVISION              the commit; written last
"""

from __future__ import annotations

import errno
import http.client
import json
import os
import shutil
import socket
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import as_completed
from contextlib import ExitStack, closing, suppress
from fnmatch import fnmatch
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from peer.content.manifest import check_path
from peer.files.deliveries.delivery import whole_file
from peer.files.deliveries.kept_rights import link_keeps_readers
from peer.files.destination import explained
from peer.files.open_files import sync_path
from peer.gateways.hub.listing import BAD_TOKEN, Repo
from peer.gateways.hub.routes import STORED
from peer.origins.hub import PAGES_MAX, HubPath, next_query
from peer.tasks import Scope
from tracker_raft.config import Address
from tracker_raft.errors import LocalError, NotFound
from tracker_raft.support.net.local_users import LocalUsers
from tracker_raft.support.net.waking import shut_down_by
from tracker_raft.support.system.cancel import Cancel, interrupting

AT_ONCE_MAX: Final = 8
CONNECT_S: Final = 10.0


def default_cache() -> Path:
    """Return the cache directory that ``huggingface_hub`` uses."""
    env = os.environ
    home = env.get("HF_HOME") or f"{env.get('XDG_CACHE_HOME') or '~/.cache'}/huggingface"
    named = env.get("HF_HUB_CACHE") or env.get("HUGGINGFACE_HUB_CACHE") or f"{home}/hub"
    return Path(os.path.expandvars(named)).expanduser()


def link_snapshot(
    at: HubPath,
    cache: Path,
    mirror: Address,
    credentials: Mapping[str, str],
    *,
    include: Sequence[str] = (),
    exclude: Sequence[str] = (),
    on_file: Callable[[str], object] = lambda path: None,
) -> Path:
    """Hard-link the selected files of a revision into a Hugging Face cache, and return the
    snapshot's directory. Raises :class:`NotFound` and :class:`LocalError`."""
    repo = Repo(at.kind, at.repository)
    info, _ = _ask(mirror, f"{repo.api}/revision/{quote(at.revision, '')}", credentials)
    commit, top = info["sha"], cache / f"{repo.kind}--{repo.name.replace('/', '--')}"
    paths = [
        check_path(path)
        for path in _files(mirror, f"{repo.api}/tree/{commit}", at.path, credentials)
        if at.has(path) and _matches(path, include or ("*",)) and not _matches(path, exclude)
    ]
    if not paths:
        raise NotFound(
            f"no file of {repo} at {at.revision} is selected; nothing was hard-linked. Check the "
            f"path, --include and --exclude"
        )
    snapshot: Path = top / "snapshots" / commit

    def link(path: str) -> None:
        found, _ = _ask(mirror, f"{repo.api}/{STORED}/{commit}/{quote(path)}", credentials)
        blob, pointer = top / "blobs" / found["etag"], snapshot / path
        with explained(f"write {pointer}"):
            _link_blob(found["file"], blob)
            _replace(pointer, lambda new: new.symlink_to(os.path.relpath(blob, pointer.parent)))
        on_file(path)

    waiting = iter(paths)

    def link_some() -> None:
        for path in waiting:
            if not scope.cancel.is_set():
                link(path)

    with Scope() as scope:  # an error or Ctrl-C ends the other requests
        for worker in as_completed(
            [scope.spawn("hub-link", link_some) for _ in range(AT_ONCE_MAX)]
        ):
            worker.result()
    if at.revision != commit:
        ref = top / "refs" / check_path(at.revision)
        with explained(f"write {ref}"):
            ref.parent.mkdir(parents=True, exist_ok=True)
            with whole_file(ref) as file:
                file.write(commit.encode())
    return snapshot


def _files(mirror: Address, tree: str, path: str, credentials: Mapping[str, str]) -> list[str]:
    """List a repository's files at or below ``path``, and perhaps others. This uses the ``tree``
    call, because the Hub may truncate a revision's ``siblings``."""
    folder = "" if "%" in path else path  # it may be encoded or not
    paths, query = list[str](), "recursive=true&expand=false"
    for _ in range(PAGES_MAX):
        try:
            rows, query = _ask(
                mirror, f"{tree}/{quote(folder, '')}".rstrip("/") + f"?{query}", credentials
            )
        except NotFound:
            if paths or not folder:
                raise
            folder = folder.rpartition("/")[0]  # it may be a file
            continue
        paths += (row["path"] for row in rows if row["type"] == "file")
        if not query:
            return paths
    raise LocalError(
        f"the list of files has more than {PAGES_MAX} pages; nothing was hard-linked. Use 'hf "
        f"download' for this repository"
    )


def _matches(path: str, patterns: Sequence[str]) -> bool:
    """Return whether ``path`` matches one of the glob ``patterns``, by the rules of ``hf
    download``."""
    return any(fnmatch(path, f"{one}*" if one.endswith("/") else one) for one in patterns)


def _link_blob(source: str, blob: Path) -> None:
    """Make ``blob`` a hard link to ``source``, replacing any copy that a download has left. If
    ``source`` is the empty string, create an empty file. A copy with other readers than
    ``source`` stays a copy."""
    if source and blob.exists() and not blob.samefile(source):
        if not link_keeps_readers(source, str(blob)):
            with open(source, "rb") as stored, whole_file(blob) as copy:
                shutil.copyfileobj(stored, copy)
            return
        sync_path(source)
    try:
        _replace(blob, (lambda new: new.hardlink_to(source)) if source else Path.touch)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        raise LocalError(
            f"{blob.parents[2]} is on another file system than the agent's store, so it cannot "
            f"have hard links to it. Move one of them: --cache-dir, or 'agent --store'"
        ) from None


def _replace(place: Path, make: Callable[[Path], object]) -> None:
    place.parent.mkdir(parents=True, exist_ok=True)
    new = place.with_name(f".{os.urandom(8).hex()}.incomplete")
    try:
        make(new)
        new.replace(place)
    finally:
        new.unlink(missing_ok=True)  # a rename between two links of one file does nothing


def _ask(mirror: Address, target: str, credentials: Mapping[str, str]) -> tuple[Any, str]:
    """Send a GET request to the mirror, and return its JSON reply and the query of the next page.
    This waits as long as a fetch takes. No token is sent to the process of another user."""
    try:
        with (
            closing(http.client.HTTPConnection(mirror.host, mirror.port)) as connection,
            ExitStack() as ends,
        ):
            connection.sock = socket.create_connection((mirror.host, mirror.port), CONNECT_S)
            connection.sock.settimeout(None)
            ends.enter_context(shut_down_by(interrupting() or Cancel(), connection.sock))
            connection.request("HEAD", "/")  # the kernel names the user once it is accepted
            connection.getresponse().read()
            with LocalUsers() as users:
                if connection.sock is None or not users.is_own(connection.sock):
                    raise LocalError(
                        f"{mirror} is not an agent of this user on this machine; name your own "
                        f"mirror with --hf"
                    )
            connection.request("GET", target, headers=dict(credentials))
            reply = connection.getresponse()
            body = reply.read()
        if reply.status == 200:
            return json.loads(body), next_query(reply.headers.get("Link", ""))
    except (OSError, ValueError, http.client.HTTPException) as error:
        reason = getattr(error, "strerror", None) or type(error).__name__
        raise LocalError(
            f"no mirror answers at {mirror}: {reason}. 'p2p-cluster agent --hf' starts one"
        ) from None
    is_missing = reply.status in (401, 404) and reply.headers["X-Error-Message"] != BAD_TOKEN
    error_type = NotFound if is_missing else LocalError
    text = body.decode(errors="replace").strip()
    with suppress(KeyError, TypeError, ValueError):
        text = str(json.loads(text)["error"])
    raise error_type(text[:500])
