"""The part of :class:`~peer.Peer` that fetches. A command that only fetches loads no more."""

from __future__ import annotations

import dataclasses
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, ClassVar, NoReturn, Self, cast

from peer.assembly import preloading
from peer.assembly.lifetime import OwnParts
from peer.assembly.parts import PeerParts, new_peer_id
from peer.content.file_filter import patterns_of
from peer.content.manifest import Manifest
from peer.fetching.calls import content_of, ends_at_close, request_for, text_of
from peer.fetching.cancelling import cancellable
from peer.fetching.fetcher import Fetcher
from peer.fetching.inner_paths import add_advice
from peer.fetching.left_partials import clear_left_partials
from peer.files.missing import NoSuchVersion
from peer.files.partials.resume import LocalPieces
from peer.files.source.scanned import Scanned
from peer.limits import PeerLimits
from peer.progress import Fetched, Progress
from peer.transfer.announce.file_monitor import INTERVAL_S
from peer.transfer.announce.lease import LEASE_S
from peer.transfer.download.downloader import Download
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, Resolved, until
from tracker_raft.client.base import AddressesOrCluster, addresses_and_identity, selecting
from tracker_raft.client.core_client import CoreClient
from tracker_raft.client.references import Reference, check_same
from tracker_raft.config import Address
from tracker_raft.errors import BadArgument, BadRequest
from tracker_raft.protocol.fields import (
    check_peer,
)
from tracker_raft.protocol.records import FileRecord
from tracker_raft.settings import NO_AGENT, Settings, pieces_of, trackers_meant
from tracker_raft.support.arguments import Duration, Rate, checked_methods, in_seconds
from tracker_raft.support.system.cancel import interrupting

if TYPE_CHECKING:
    from tracker_raft.client.tracker_client import TrackerClient


@checked_methods
class FetchingPeer:
    """A peer that finds, lists and fetches versions. :class:`~peer.Peer` describes the
    arguments."""

    _client_class: ClassVar[type[CoreClient]] = CoreClient

    def __init__(
        self,
        trackers: AddressesOrCluster | None = None,
        *,
        settings: Settings | None = None,
        identity: str | os.PathLike[str] | None = None,
        bind: str | None = None,
        advertise: str | None = None,
        peer_id: str | None = None,
        zone: str | None = None,
        insecure: bool | None = None,
        client: TrackerClient | None = None,
        limits: PeerLimits | None = None,
        lease_s: Duration = LEASE_S,
        watch_s: Duration = INTERVAL_S,
        up_bytes_s: Rate | None = None,
        down_bytes_s: Rate | None = None,
        pieces: str | None = None,
        http: str | None = None,
        agent: str | bool | None = None,
        origins: Sequence[str] | None = None,
        signed_by: str | Sequence[str] = (),
    ) -> None:
        peer_id = check_peer(peer_id) if peer_id is not None else new_peer_id()
        if not isinstance(cast(object, client), CoreClient | None):
            raise BadArgument(
                f"client is of type {type(client).__name__}, expected a TrackerClient"
            )
        source = trackers
        trackers, identity = addresses_and_identity(trackers, identity)
        trackers = () if client is not None and trackers is None else trackers
        meant = settings or Settings.load()
        usual_agent = meant.agent
        meant = meant.but(
            trackers=None if trackers is None else trackers_meant(trackers, meant),
            identity=None if identity is None else os.fspath(identity),
            bind=bind,
            advertise=advertise,
            zone=zone,
            insecure=insecure,
            up_bytes_s=up_bytes_s,
            down_bytes_s=down_bytes_s,
            pieces=None if pieces is None else pieces_of(pieces),
            agent=NO_AGENT if agent is False else agent if isinstance(agent, str) else None,
            origins=None if origins is None else tuple(origins),
        )
        parts = PeerParts(
            peer_id,
            meant,
            usual_agent=usual_agent,
            client=client,
            make_client=partial(_client_for, self._client_class, source),
            limits=limits,
            lease_s=lease_s,
            watch_s=watch_s,
            http=http,
            signed_by=signed_by,
        )
        self._own = OwnParts(parts)

    @property
    def _parts(self) -> PeerParts:
        return self._own.in_this_process()

    @property
    def _fetcher(self) -> Fetcher:
        return self._parts.fetcher

    @property
    def _selecting(self) -> tuple[str, ...]:
        """The options that the commands in its errors get, as for its client."""
        return self._own.latest.trackers._selecting

    @property
    def id(self) -> str:
        """The name of this peer in swarms."""
        return self._own.latest.id

    @property
    def zone(self) -> str:
        """The name of this peer's location, such as a rack, or empty text.

        If none was given, the peer of an agent follows the agent's label ``zone``.
        """
        return self._own.latest.zone

    @property
    def address(self) -> Address | None:
        """The address announced to other peers; None before the first :meth:`share`."""
        return self._own.latest.service.address

    @property
    def http(self) -> Address | None:
        """The address at which metrics and health are served, or None if they are not."""
        monitoring = self._own.latest.monitoring
        return None if monitoring is None else monitoring.address

    @property
    def bytes_served(self) -> int:
        """Payload bytes sent to other peers so far."""
        return self._own.latest.service.bytes_sent

    @ends_at_close(has_token=True)
    def fetch(
        self,
        name_or_id: Reference | bytes,
        dest: str | os.PathLike[str] | None = None,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        include: str | Sequence[str] | None = (),
        exclude: str | Sequence[str] | None = (),
        update: bool = False,
        delete: bool = False,
        sequential: bool = False,
        seed: bool = False,
        progress: Callable[[Progress], object] | None = None,
        durable: bool = False,
        stall_timeout_s: Duration | None = None,
        deadline_s: Duration | None = None,
        cancel: threading.Event | None = None,
        link: bool = False,
        verify: bool = False,
        local: LocalPieces | None = None,
        previous: Scanned | None = None,
        on_start: Callable[[Download], object] | None = None,
        on_manifest: Callable[[Manifest], object] | None = None,
        on_withdrawn: Callable[[str], object] | None = None,
    ) -> Fetched:
        """Download a version to a file or directory, and verify it.

        An interrupted fetch resumes where it stopped. If another process is fetching to the same
        destination, the call waits for that process. If you fetch a name or a tag, and all peers of
        its version leave, the call fetches a later version that the name or tag has moved to.

        Args:
            name_or_id: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. The first 16
                digits of an id are enough, unless the cluster has too many names to search.
            dest: Where to write. The default is the last segment of the name, in the current
                directory. If ``dest`` ends with a slash, the version goes inside it, under that
                segment. A single file also goes inside an existing directory.
            signed_by: The key or name of a publisher, or a list. One of them must have signed the
                version. The default is the first signer that this user saw for the name.
            fresh: Always ask the trackers, and fail if none answers. This matters only on a machine
                with an agent's store. There, the default is to log a warning and use the stored
                version instead, and to stay at the host's version while it waits for its turn in a
                rollout.
            offline: Ask no tracker, and use only the agent's store on this machine. None uses the
                setting.
            include: Take only the matching files of a directory. One pattern or a list, such as
                ``"*.json"``.
            exclude: Leave out the matching files of a directory.
            update: Bring an older copy at ``dest`` up to date, once the download is complete. In a
                folder, your own files stay, and an edited file is renamed to ``NAME.kept``. A
                folder that is no copy is refused. A single file that no fetch has written is
                replaced, and an edited one is renamed too. With ``include``, only matching files
                change.
            delete: Update any folder, and make it equal to the version: overwrite your edits, and
                delete all that the version lacks. This implies ``update``.
            sequential: Fetch the pieces in order.
            seed: Serve the files to other peers, until the result or this peer is closed.
            progress: Receives a :class:`Progress` about ten times a second.
            durable: Sync the files to disk before they appear, even if they replace nothing.
            stall_timeout_s: Fail after this time without progress, such as ``"2m"``. The default is
                30 seconds.
            deadline_s: Fail after this time in total. None sets no limit.
            cancel: Set this event from another thread to stop the call.
            link: On a machine with an agent: make read-only hard links to its store instead of
                copies.
            verify: Hash every file, even one that is hard-linked or shows no sign of change.
            local: Pieces that this machine already has. Only agents pass it.
            previous: An earlier version on this machine, from which the fetch takes unchanged data.
                The default is the files that ``update`` replaces.
            on_start: Receives the :class:`Download` when it starts.
            on_manifest: Receives the :class:`Manifest` before the call writes anything.
            on_withdrawn: Receives the reason, in another thread, when a served file has changed and
                this peer has stopped serving it.

        Returns:
            A :class:`Fetched`, with the ``path``, the ``version`` and its ``meta``. With ``seed``,
            its ``close()`` stops serving these files.

        Raises:
            BadRequest: An argument is invalid.
            NotFound: The name or version does not exist.
            NotTrusted: No accepted publisher signed the version.
            NoSource: No peer sent the missing data in time. For a version of a ``live`` share, the
                error's ``missing`` may name the absent files; all others have then arrived.
            LocalError: ``dest`` holds other files, or cannot be written.
            Cancelled: ``cancel`` was set.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> with peer.Peer() as one:
            ...     fetched = one.fetch("models/a", "copy.bin", deadline_s="10m")
            ...     print(fetched.path)
        """
        include = patterns_of(include, exclude)
        if seed and include:
            raise BadRequest("a part of a directory cannot be seeded; fetch all of it")
        if seed:
            preloading.for_share()
        until_s = until(deadline_s)
        request = FetchRequest(
            text_of(name_or_id),
            DownloadOptions(
                include=include,
                update=update or delete,
                durable=durable,
                sequential=sequential,
                until_s=until_s,
                on_manifest=on_manifest,
                local=local,
                previous=previous,
            ),
            dest,
            signed_by,
            link=link,
            verify=verify,
            seed=seed,
            delete=delete,
            stall_timeout_s=in_seconds(stall_timeout_s),
            on_start=on_start,
            on_withdrawn=on_withdrawn,
            fresh=fresh,
            offline=self._fetcher.sources.asks_no_tracker(fresh, offline),
            moves_on=True,
            expected=content_of(name_or_id),
        )
        with cancellable(cancel, progress, self._fetcher.work.closing) as (token, report):
            request = dataclasses.replace(request, cancel=token, progress=report)
            with self._naming_folder(request, "fetch"):
                fetched = self._fetcher.fetch(request)
            if fetched.binding_age_s is None:  # otherwise the trackers are silent
                self._fetcher.sources.local.warn_of_bad_release(request, fetched.record)
            clear_left_partials(self._fetcher.sources.trackers, request, fetched)
        return fetched

    @ends_at_close()
    def list_files(
        self,
        name_or_id: Reference | bytes,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        deadline_s: Duration | None = None,
        stall_timeout_s: Duration | None = None,
    ) -> Manifest:
        """List the files of a version without downloading them.

        Args:
            name_or_id: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. The first 16
                digits of an id are enough, unless the cluster has too many names to search.
            signed_by: The key or name of a publisher, or a list. One of them must have signed the
                version. The default is the first signer that this user saw for the name.
            fresh: Always ask the trackers, and fail if none answers. This matters only on a machine
                with an agent's store. There, the default is to log a warning and use the stored
                version instead, and to stay at the host's version while it waits for its turn in a
                rollout.
            offline: Ask no tracker, and use only the agent's store on this machine. None uses the
                setting.
            deadline_s: Fail after this time in total. None sets no limit.
            stall_timeout_s: Fail after this time without progress, such as ``"2m"``. The default is
                30 seconds.

        Returns:
            The :class:`Manifest`. Each entry of its ``files`` has a ``path`` and a ``size``.

        Raises:
            BadRequest: An argument is invalid.
            NotFound: The name or version does not exist.
            NotTrusted: No accepted publisher signed the version.
            NoSource: No peer sent the missing data in time.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> with peer.Peer() as one:
            ...     for file in one.list_files("models/a").files:
            ...         print(file.path, file.size)
        """
        request = request_for(
            self._fetcher.sources, name_or_id, signed_by, fresh, offline, deadline_s
        )
        request = dataclasses.replace(
            request, stall_timeout_s=in_seconds(stall_timeout_s), cancel=interrupting()
        )
        with self._naming_folder(request, "list_files"):
            return self._fetcher.list_files(request)

    @ends_at_close()
    def resolve(
        self,
        name_or_id: Reference | bytes,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        deadline_s: Duration | None = None,
    ) -> Resolved:
        """Find the version that :meth:`fetch` would download, and check its signature.

        Args:
            name_or_id: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. The first 16
                digits of an id are enough, unless the cluster has too many names to search.
            signed_by: The key or name of a publisher, or a list. One of them must have signed the
                version. The default is the first signer that this user saw for the name.
            fresh: Always ask the trackers, and fail if none answers. This matters only on a machine
                with an agent's store. There, the default is to log a warning and use the stored
                version instead, and to stay at the host's version while it waits for its turn in a
                rollout.
            offline: Ask no tracker, and use only the agent's store on this machine. None uses the
                setting.
            deadline_s: Fail after this time in total. None sets no limit.

        Returns:
            A :class:`Resolved`, with the ``content`` id, and the ``record`` of the version if it
            has one.

        Raises:
            BadRequest: An argument is invalid.
            NotFound: The name or version does not exist.
            NotTrusted: No accepted publisher signed the version.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> with peer.Peer() as one:
            ...     print(one.resolve("models/a").content)
        """
        request = request_for(
            self._fetcher.sources, name_or_id, signed_by, fresh, offline, deadline_s
        )
        found = self._fetcher.resolver.resolve(request)
        check_same(name_or_id, found.record, NoSuchVersion)
        return found

    def verify(self, record: FileRecord, asked: str, signed_by: str | Sequence[str] = ()) -> None:
        """Raise :class:`~tracker_raft.errors.NotTrusted` unless ``record``, the answer to a look-up
        of the name ``asked``, is signed as :meth:`fetch` requires. This machine remembers it for an
        outage, so it must be a fresh answer."""
        self._fetcher.resolver.verify(record, asked, signed_by)

    def close(self) -> None:
        """End the work of this peer, leave the swarms and stop serving. Idempotent.

        Running calls of other threads raise :class:`Cancelled`, and have ended when this returns.
        It waits up to 30 seconds for them. A fetch keeps its pieces, and a push cleans up. Later
        calls and subscribers raise :class:`LocalError`. A file of :meth:`open` stays usable until
        you close it, but fetches only what you read.

        From a callback or a signal handler within a call, it stops serving and returns, and that
        call ends afterwards. In a forked process it ends nothing of the parent.
        """
        self._own.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def __reduce__(self) -> NoReturn:
        raise TypeError(
            "a Peer cannot be pickled. Send the worker a record or a result, and let it call "
            "peer.open or peer.fetch with that"
        )

    def __repr__(self) -> str:
        return (
            f"<Peer {self.id} at {self.address}, {len(self._own.latest.service.contents)} contents>"
        )

    @contextmanager
    def _naming_folder(self, request: FetchRequest, method: str) -> Iterator[None]:
        """Let the error for a missing name say if that is a folder with a path behind it."""
        try:
            yield
        except NoSuchVersion as error:
            if "/" in request.name and not (request.offline or request.stopped()):
                add_advice(error, self._fetcher.sources.trackers, request, method)
            raise


def parts_of(peer: FetchingPeer) -> PeerParts:
    """Return the parts of ``peer``, for commands, agents and gateways. They work only while
    somebody holds ``peer`` itself. This is no member, because programs must not rely on it."""
    return peer._parts


def _client_for(kind: type[CoreClient], trackers: object, settings: Settings) -> CoreClient:
    """Make the client of a peer that was given ``trackers``, which ``settings`` have by now."""
    client = kind(settings=settings)
    client._selecting = selecting(trackers, client)
    return client
