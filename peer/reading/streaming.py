"""Passes the verified bytes of one file to a function, in order, and keeps none of them.

The bytes come from the agent, from the store or from peers, as those of a fetch do. Once the first
has been passed on, the stream stays with its file. It goes on in a later version only if that
has the same file, as after an edit elsewhere in a shared folder.
"""

from __future__ import annotations

import glob
import logging
import os
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from typing import Final

from msgspec import Struct

from peer.content.file_filter import select_files, spelled_by
from peer.content.manifest import Kind, Manifest
from peer.fetching.destinations import kind_of
from peer.fetching.fetcher import Fetcher
from peer.progress import Progress
from peer.reading.file_object import SeekableFile, VersionFile, buffered
from peer.reading.interfaces import HostFiles
from peer.reading.window import INCOMPLETE, WindowFile, open_window
from peer.tasks.foreign import cancelled_after
from peer.transfer.download.errors import Cancelled, NoSource
from peer.transfer.download.request import FetchRequest, ResolvedRequest
from tracker_raft.errors import BadRequest, Damaged, P2PError, Unavailable
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system.cancel import interrupted_by
from tracker_raft.support.system.native import shell

CHUNK_BYTES: Final = 1024 * 1024

Write = Callable[[memoryview], object]
"""Takes all the given bytes, which are valid during the call. The present token should end it."""

_log = logging.getLogger(__name__)


class _Sent(Struct):
    """What a stream has passed on so far, and why it stopped."""

    position: int = 0
    content: bytes = b""
    file: object = None
    """What identifies the bytes of the file in any version. None means only its content id."""
    failure: NoSource | None = None


def stream(fetcher: Fetcher, local: HostFiles, request: FetchRequest, write: Write) -> None:
    """Pass the one file that ``request`` selects to ``write``. Raises as a fetch does, and
    :class:`BadRequest` unless that is exactly one file."""

    sent = _Sent()

    def attempt(version: ResolvedRequest) -> None:
        with cancelled_after(version.left_s, *filter(None, [version.cancel])) as stop:
            try:
                with interrupted_by(stop):
                    _stream(fetcher, local, replace(version, cancel=stop), write, sent)
            except P2PError as error:
                if version.cancelled():
                    raise Cancelled(f"cancelled; {INCOMPLETE}") from error
                if version.stopped():
                    raise Unavailable(
                        f"deadline exceeded; {INCOMPLETE}. Raise --deadline (deadline_s)"
                    ) from error
                raise
        local.warn_of_bad_release(version, version.record)

    while True:
        try:
            fetcher.using(request, attempt, reports=False)
            return
        except NoSource as error:
            if not sent.position or sent.file is None or sent.failure is not None:
                raise
            sent.failure = error


def _stream(
    fetcher: Fetcher, local: HostFiles, request: ResolvedRequest, write: Write, sent: _Sent
) -> None:
    path, manifest, identity = "", None, None
    if sent.failure is not None and request.content == sent.content:
        raise sent.failure
    if request.options.include or kind_of(request.record) is not Kind.FILE:
        manifest = fetcher.sources.manifest(request)
        path = only_file(manifest, request)
        entry = next(one for one in manifest.files if one.path == path)
        identity = entry.size, entry.hashes, manifest.piece_bytes
    if sent.failure is not None and identity != sent.file:
        raise sent.failure
    sent.content, sent.file = request.content, identity
    sources, first = fetcher.sources, sent.position

    def direct(silent_s: float = 0.0) -> SeekableFile:
        return open_window(sources, sources.after_agent(request, silent_s), path, manifest)

    def copy(file: VersionFile) -> None:
        with closing(file):
            size, view = file.raw.seek(0, os.SEEK_END), memoryview(bytearray(CHUNK_BYTES))
            file.raw.seek(sent.position, os.SEEK_SET)
            while count := file.raw.readinto(view):
                if request.stopped():
                    raise Cancelled(INCOMPLETE)
                if sent.position == first:
                    request.options.confirm()
                write(view[:count])
                sent.position, sent.failure = sent.position + count, None
                if request.progress is not None and not isinstance(file.raw, WindowFile):
                    request.progress(Progress(sent.position, size, 0, 0.0, "copying"))

    try:
        file = local.open_for_stream(request, path, sources.timeout_s(request), direct)
        copy(buffered(direct()) if file is None else file)
    except Damaged as error:
        if request.offline:
            raise
        _log.warning("%s; reading the rest from peers", error)
        copy(buffered(direct()))


def only_file(manifest: Manifest, request: FetchRequest) -> str:
    """Return the path of the one file that ``request`` selects, or raise :class:`BadRequest`."""
    patterns = request.options.include
    selected = select_files(manifest, patterns)
    paths = spelled_by(patterns, [manifest.files[number].path for number in selected.files])
    if manifest.kind is Kind.FILE or (patterns and len(paths) == 1 and not selected.links):
        return paths[0]
    entries = [*paths, *(link.path for link in selected.links)]
    found = f"{request.name} is a directory"
    if patterns:
        found = f"the patterns select {first_few(entries) or 'no file'} of {request.name}"
    cure = "It has no file"
    if manifest.files:
        pattern = f"/{glob.escape(paths[0] if paths else manifest.files[0].path)}"
        instead = " instead" if patterns else ""
        cure = f"Select one{instead}, for example with: --include {shell.quote(pattern)}"
    raise BadRequest(f"{found}, and -o - writes one regular file; nothing was written. {cure}")
