"""The call ``receive``: it joins a sender's tracker, fetches, and gives a receipt."""

from __future__ import annotations

import logging
import os
import threading
import unicodedata
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from copy import replace
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from peer.api.sending import receipts, send_token
from peer.api.sending.entering import EndWatch, enter, folders_of, naming_the_route
from peer.api.sending.kept_key import KeptKey
from peer.api.sending.label import VERSION_NAME, Label, identity_of
from peer.api.sending.receipts import Outcome
from peer.assembly.fetching_peer import FetchingPeer, parts_of
from peer.content.file_filter import compile_patterns, patterns_of, selector_of
from peer.content.manifest import Manifest
from peer.fetching.cancelling import cancellable, reading_until
from peer.fetching.destinations import names_path
from peer.fetching.left_partials import clear_left_partials
from peer.files.destination import Occupied, explained, is_vacant, part_path, works_in
from peer.files.open_files import sync_name, sync_path
from peer.files.partials.leftovers import existing_partial
from peer.files.partials.partial import remove_left
from peer.files.source.hash_cache import stamps_of
from peer.progress import Fetched, Progress
from peer.support.scratch import scratch_directory
from peer.transfer.download.downloader import Download
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, Resolved, ResolvedRequest
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, LocalError, P2PError
from tracker_raft.settings import NO_AGENT, Settings
from tracker_raft.support.arguments import Duration, Rate, checked, in_bytes_s, in_seconds
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system.cancel import interrupted_by
from tracker_raft.support.system.native import shell
from tracker_raft.support.system.native import stamps as stats

GIVE_UP_S: Final = 2.0
_UNFETCHED: Final = "cancelled; nothing was fetched"

_log = always_heard(logging.getLogger(__name__))


@dataclass(frozen=True, slots=True)
class Received(AsJson):
    """The result of :func:`receive`. The files are verified and synced.

    Attributes:
        path: The file or directory that has arrived.
        bytes: The size of its files together, in bytes.
        seconds: How many seconds the transfer took.
        peers: The number of machines that sent at least one piece.
        bytes_resumed: The bytes that were on disk already.
        left_out: The paths of keys, credentials and version control data that the sender has not
            sent. Of very many, only the first are named.
        is_confirmed: Whether the sender has been told that the files have arrived.
    """

    path: Path
    bytes: int
    seconds: float
    peers: int
    bytes_resumed: int
    left_out: tuple[str, ...]
    is_confirmed: bool


@checked
def receive(
    token: str,
    dest: str | os.PathLike[str] | None = None,
    *,
    exclude: str | Sequence[str] = (),
    down_bytes_s: Rate | None = None,
    progress: Callable[[Progress], object] | None = None,
    stall_timeout_s: Duration | None = None,
    cancel: threading.Event | None = None,
) -> Received:
    """Fetch what somebody offers with :func:`send`, verify and sync it, and tell the sender.

    This needs no cluster, reads no settings, and replaces no file. An interrupted call resumes if
    you repeat it with the same destination. Until then, it keeps a key beside its partial.

    Args:
        token: The sender's token. It may be quoted or wrapped, as after pasting.
        dest: Where to write. The default is the sender's name for it, in the current directory. If
            ``dest`` ends with a slash, it goes inside, under that name. A single file also goes
            inside an existing directory.
        exclude: Leave out the matching files of a directory. The sender's ``wait()`` then fails.
        down_bytes_s: The download limit, in bytes per second or as text such as ``"50M"``.
        progress: Receives a :class:`Progress` about ten times a second.
        stall_timeout_s: Fail after this time without progress, such as ``"2m"``. The default is 30
            seconds.
        cancel: Set this event from another thread to stop the call.

    Returns:
        A :class:`Received`, with the ``path``.

    Raises:
        BadRequest: The token or another argument is invalid.
        Forbidden: Others have used the token up, or its ``send`` has ended.
        NoTracker: The sender has stopped, or there is no route to it.
        NoSource: The sender has stopped sending.
        LocalError: The destination holds other files, or cannot be written.
        Cancelled: ``cancel`` was set.

    Example:
        >>> with peer.send("model.bin", listen="127.0.0.1") as sending:
        ...     print(peer.receive(sending.token, "received.bin").path)
    """
    line, include = send_token.parse(token), patterns_of((), exclude)
    compile_patterns(include)
    options, limit_s = DownloadOptions(include=include, durable=True), in_seconds(stall_timeout_s)
    wanted = FetchRequest("", options, dest, stall_timeout_s=limit_s, records=False)
    with (
        cancellable(cancel, progress) as (stop, report),
        scratch_directory() as scratch,
        closing(KeptKey(line)) as kept,
        naming_the_route(line),
    ):
        with reading_until(stop, _UNFETCHED):
            key = enter(line, scratch / "identity", kept, folders_of(dest))
        settings = Settings(
            trackers=tuple(map(str, line.trackers)),
            identity=str(scratch / "identity"),
            agent=NO_AGENT,
            down_bytes_s=in_bytes_s(down_bytes_s),
        )
        with TrackerClient(settings=settings) as client:
            attempt = _Attempt(client, settings, key, kept)
            return attempt.run(replace(wanted, cancel=stop, progress=EndWatch(line, report)))


class _Attempt:
    """One attempt of a receiver that has joined."""

    def __init__(
        self, client: TrackerClient, settings: Settings, key: bytes, kept: KeptKey
    ) -> None:
        self._client, self._settings, self._key, self._kept = client, settings, key, kept
        self._earlier = kept.destination
        """Where an earlier attempt has written."""
        self._downloads: list[Download] = []
        self._is_whole = True

    def run(self, wanted: FetchRequest) -> Received:
        try:
            label, fetched = self._fetch(replace(wanted, on_start=self._downloads.append))
        except (LocalError, BadRequest) as error:
            if not self._gives_place_back() and self._kept.path is not None:
                cure = f"To receive in another folder, first move {self._kept.path} there"
                error.message = f"{error}. {cure}"
                error.args = (error.message,)
            raise
        if left_out := label.left_out_in_words():
            _log.warning("the sender has left out %s", left_out)
        outcome = Outcome.HAD_IT if fetched.already_there else Outcome.RECEIVED
        if is_confirmed := self._tell(outcome if self._is_whole else Outcome.PART):
            self._kept.remove_all(fetched.path)
        else:
            _log.warning(
                "the files have arrived, but the sender does not answer. If it still waits, repeat "
                "the command to confirm them; otherwise delete %s",
                self._kept.path,
            )
        if self._earlier and (left := existing_partial(part_path(self._earlier, fetched.content))):
            remove_left(left)
        clear_left_partials(self._client, wanted, fetched)
        counts = fetched.bytes, fetched.seconds, fetched.peers, fetched.bytes_resumed
        return Received(fetched.path, *counts, label.left_out, is_confirmed)

    def _fetch(self, wanted: FetchRequest) -> tuple[Label, Fetched]:
        """It asks for a content id, which replaces nothing under the name that its record gives."""
        with reading_until(wanted.cancel, _UNFETCHED):
            record = self._client.lookup(VERSION_NAME)
        label = Label.from_meta(record.meta)
        record = replace(record, name=label.name)
        options = replace(
            wanted.options, on_manifest=partial(self._compare, wanted.options.include)
        )
        wanted = replace(wanted, name=record.content.hex(), known=record, options=options)
        with FetchingPeer(client=self._client, settings=self._settings) as peer:
            fetcher = parts_of(peer).fetcher
            chosen = fetcher.destinations.choose(wanted, Resolved("", record.content, record))
            _check_not_hidden(chosen)
            _check_not_source(chosen.destination, label)
            self._kept.move_to(self._key, chosen.destination)
            try:
                fetched = fetcher.fetch(wanted)
            except LocalError as error:
                place = chosen.destination
                if isinstance(error, Occupied) or (works_in(place) and not is_vacant(place)):
                    raise _in_the_way(place) from error.__cause__
                raise
        if fetched.already_there:
            _sync(fetched.path)
        return label, fetched

    def _compare(self, include: Sequence[str], manifest: Manifest) -> None:
        if include:
            paths = [one.path for one in manifest.files] + [one.path for one in manifest.links]
            self._is_whole = all(map(selector_of(include), (*paths, *manifest.directories)))

    def _gives_place_back(self) -> bool:
        """Free the place if the destination was refused before any piece was asked for."""
        if self._earlier or any(one.store is not None for one in self._downloads):
            return False
        if is_free := self._tell(Outcome.GAVE_UP, GIVE_UP_S):
            self._kept.remove()
        return is_free

    def _tell(self, outcome: Outcome, deadline_s: float = receipts.GIVE_S) -> bool:
        with suppress(P2PError), interrupted_by(None):
            receipts.give(self._client, outcome, deadline_s)
            return True
        return False


def _check_not_hidden(chosen: ResolvedRequest) -> None:
    """A new hidden file, such as ``.zshenv``, may be run without anybody having seen it."""
    place = chosen.destination
    has_controls = any(unicodedata.category(one) == "Cc" for one in place.name)
    if (place.name.startswith(".") or has_controls) and not names_path(chosen):
        raise LocalError(
            f"the sender calls it {place.name!r}, a hidden or unusual name; nothing was fetched. "
            f"If you expect that, name it yourself: -o {shell.quote(str(place))} (dest)"
        )


def _check_not_source(place: Path, label: Label) -> None:
    """A sender who tries the line would otherwise learn that the files have arrived."""
    with suppress(OSError):
        if identity_of(stamps_of(stats.status(place))) == label.source:
            raise Occupied(
                f"{place} is the very one that is being sent; nothing was fetched. The line is for "
                f"the receiver. To try it here, name a new path with -o PATH (dest)"
            )


def _in_the_way(place: Path) -> Occupied:
    """A fetch advises an update, which ``receive`` never makes."""
    into = "put it inside with -o ./" if works_in(place) else "a folder for it with -o FOLDER/"
    return Occupied(
        f"{place} exists, and stays as it is; nothing was fetched. Name a new path with "
        f"-o PATH (dest), or {into}"
    )


def _sync(top: Path) -> None:
    """Sync a copy that was there already, because the sender may now delete its own."""
    with explained(f"sync {top}"):
        for folder, _, names in top.walk():
            for path in (folder / name for name in names):
                if not stats.is_link(path):
                    sync_path(path)
            sync_path(folder)
        sync_path(top)
        sync_name(top)
