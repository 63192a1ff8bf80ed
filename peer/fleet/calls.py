"""The methods of :class:`~peer.peer.Peer` that need agents or a store."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, cast

from peer.assembly.fetching_peer import FetchingPeer
from peer.fetching.calls import content_of, ends_at_close, request_for
from peer.fleet.fetching.locating import locate
from peer.progress import Progress
from peer.tasks import Cancel
from peer.tasks.foreign import cancelled_by
from tracker_raft.client.references import Reference, reference_of
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.protocol.meta import Meta
from tracker_raft.support.arguments import Duration, Selector, as_text, checked_methods, in_seconds
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from peer.fleet.pushing import Pushed


@checked_methods
class FleetCalls(FetchingPeer):
    """Pushes versions, and finds them in the store of this host."""

    _client_class = TrackerClient

    @property
    def client(self) -> TrackerClient:
        """The client for the trackers."""
        return cast(TrackerClient, self._own.latest.trackers)

    @ends_at_close(has_token=True)
    def push(
        self,
        path: str | os.PathLike[str] | None,
        name: Reference | None = None,
        *,
        tag: str | Sequence[str] | None = None,
        meta: Meta | None = None,
        copies: int | None = None,
        on: Selector | None = None,
        follow_links: bool = False,
        rehash: bool = False,
        include: str | Sequence[str] = (),
        exclude: str | Sequence[str] = (),
        allow_empty: bool = False,
        anew: bool = False,
        ask_hosts: bool = False,
        wait: bool = False,
        undo_on_failure: bool = False,
        keep: int | None = None,
        base: Reference | None = None,
        remove: str | Sequence[str] = (),
        expect: int | None = None,
        replace: bool = False,
        progress: Callable[[VersionCopies], object] | None = None,
        deadline_s: Duration | None = None,
        cancel: threading.Event | None = None,
    ) -> Pushed:
        """Publish a file or directory as a new version that agents keep.

        The version appears, and its tags move, only after the agents have verified and synced their
        copies. The trackers replace copies that are lost later.

        Args:
            path: The file or directory.
            name: The name to publish. The default is the last segment of the path. ``NAME@vN``
                restores the copies of that version.
            tag: A tag to move to the version, or a list of tags.
            meta: Your own facts about the version, such as ``{"step": 120}``. They become text.
                Unchanged files with other metadata make a new version.
            copies: How many agents keep the version. None means two on other hosts, or as many as
                exist, or else the agent of this machine. A ``base`` of this name may raise that.
            on: Labels that those agents must have, as ``{"zone": "a"}`` or ``"zone=a"``.
            follow_links: Publish the targets of symlinks instead of the symlinks.
            rehash: Hash every file again, and ignore the hash cache.
            include: Take only the matching files of a directory. One pattern or a list, such as
                ``"*.json"``.
            exclude: Leave out the matching files, in addition to those that ``.p2pignore`` names.
            allow_empty: Let a directory without files replace a version that has some.
            anew: Push these files even though a later push has overtaken them.
            ask_hosts: Push even if the hosts are expected to refuse the signer, and let them
                decide.
            wait: Also wait until the hosts of each placement that the push moved run the version.
            undo_on_failure: With ``wait``: if the release of this push halts, go back to the last
                good version, wait for the hosts, and then raise :class:`NotRolledOut`.
            keep: From now on, keep this many of the name's newest versions, besides tagged ones
                and those that an undo needs. 0 returns to the retention of the cluster.
            base: A directory's version to build on, as ``NAME@TAG``. The files of ``path`` are
                added to it, or replace its files. ``path`` may be None, and ``name`` defaults to
                its name.
            remove: With ``base``: drop its matching files. One pattern or a list.
            expect: Raise :class:`Conflict` unless the first tag, or else the name, is at this
                version. 0 expects none.
            replace: With ``base``: the tags may lose files that they had at the first try.
            progress: Receives the state of the copies.
            deadline_s: Fail after this time in total, including ``wait``. None sets no limit.
            cancel: Set this event from another thread to stop the call.

        Returns:
            A :class:`Pushed`, with the ``record`` of the version and its ``holders``.

        Raises:
            BadRequest: An argument is invalid.
            NotPushed: Agents are missing, failed or took too long; the files changed; or ``wait``
                has no placement to wait for. No tag has moved.
            NotRolledOut: The push succeeded, but not all hosts run the version.
            Conflict: A later push has overtaken this one, or changed the same path of ``base``.
            LocalError: The files cannot be read, or the peer cannot listen.
            Cancelled: ``cancel`` was set.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> with peer.Peer() as one:
            ...     one.push("model.bin", "models/c", tag="stable", meta={"step": 120})
        """
        with LATE_IMPORT:
            from peer.files.source.selection import Selection
            from peer.fleet.pushing import Push, PushRequest  # most programs push nothing
            from peer.fleet.pushing.pushing_peer import PushingPeer
            from peer.fleet.pushing.request import default_name, path_of
        base_content = None if base is None else content_of(base)
        base = None if base is None else reference_of(base)
        request = PushRequest(
            path_of(path, base),
            default_name(path, base) if name is None else reference_of(name),
            tag,
            copies,
            None if on is None else as_text(on),
            follow_links,
            rehash,
            Selection(include, exclude),
            allow_empty,
            anew,
            ask_hosts,
            wait,
            meta=meta,
            undo_on_failure=undo_on_failure,
            keep=keep,
            base=base,
            base_content=base_content,
            name_content=None if name is None else content_of(name),
            remove=remove,
            expect=expect,
            replace=replace,
        )
        peer, agent = PushingPeer(self, self.client), self._parts.settings.agent
        with (
            _either(cancel, self._fetcher.work.closing) as stop,
            closing(Push(peer, request, agent, in_seconds(deadline_s), stop)) as job,
        ):
            pushed = job.run(on_copies=progress)
            job.log_misfit()
            return job.wait(pushed) if wait else pushed

    @ends_at_close(has_token=True)
    def path(
        self,
        name_or_id: Reference | bytes,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        stall_timeout_s: Duration | None = None,
        deadline_s: Duration | None = None,
        progress: Callable[[Progress], object] | None = None,
        cancel: threading.Event | None = None,
    ) -> Path:
        """Return the read-only path of a version in the store of this host.

        The agent fetches the version if the store lacks it. The path stays the same when a tag
        moves, and lasts until the store evicts the version.

        Args:
            name_or_id: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. For a stored
                version, the first 16 digits of the id are enough.
            signed_by: The key or name of a publisher, or a list. One of them must have signed the
                version. The default is the first signer that this user saw for the name.
            fresh: Fail if no tracker answers. By default, the call then logs a warning and uses the
                stored version that this host verified last. A fresh call also gets the
                tag's version while this host's symlink waits for its turn.
            offline: Ask no tracker, and use only the store of this host. None uses the setting.
            stall_timeout_s: Fail after this time without progress, such as ``"2m"``. The default is
                30 seconds.
            deadline_s: Fail after this time in total. None sets no limit.
            progress: Receives a :class:`Progress` about ten times a second.
            cancel: Set this event from another thread to stop the call.

        Returns:
            The path of the file or directory.

        Raises:
            BadRequest: An argument is invalid.
            NotFound: The name or version does not exist.
            NotTrusted: No accepted publisher signed the version.
            NoSource: No peer sent the missing data in time.
            LocalError: The store lacks the version, and no agent can fetch it.
            Cancelled: ``cancel`` was set.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> with peer.Peer() as one:
            ...     weights = one.path("models/a").read_bytes()
        """
        request = request_for(
            self._fetcher.sources, name_or_id, signed_by, fresh, offline, deadline_s
        )
        return locate(self._fetcher, request, in_seconds(stall_timeout_s), progress, cancel)[0]


class _Either(threading.Event):
    """An event that is set as soon as ``event`` or ``cancel`` is. Only the latter ends a wait."""

    def __init__(self, event: threading.Event, cancel: Cancel) -> None:
        super().__init__()
        self._event, self._cancel = event, cancel

    def is_set(self) -> bool:
        return self._event.is_set() or self._cancel.is_set()

    def wait(self, timeout: float | None = None) -> bool:
        return self._event.is_set() or self._cancel.wait(timeout) or self._event.is_set()


@contextmanager
def _either(event: threading.Event | None, closing: Cancel) -> Iterator[threading.Event]:
    """Yield an event that is set with ``event`` or ``closing``. Unlike a token, it shows a caller's
    event without delay, which a push needs just before it commits."""
    with cancelled_by(event, closing) as cancel:
        yield cancel if event is None or isinstance(event, Cancel) else _Either(event, cancel)
