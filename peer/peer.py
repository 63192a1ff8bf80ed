"""Defines :class:`Peer`, with the calls that share, follow and open.

::

    with Peer(["127.0.0.1:7000"]) as peer:
        shared = peer.share("model.bin", name="models/a")     # served until the block ends
        peer.fetch("data/b", "b.bin")

Its bases have the other calls: :mod:`peer.assembly.fetching_peer` those that fetch, and
:mod:`peer.fleet.calls` those of a fleet. :mod:`peer.assembly.parts` builds and closes its parts.
"""

from __future__ import annotations

import dataclasses
import os
import threading
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from peer.assembly import preloading
from peer.assembly.opening import opener_of
from peer.assembly.subscribers import subscriber_for
from peer.content.file_filter import pattern_for
from peer.fetching.calls import content_of, ends_at_close, text_of
from peer.fetching.folder_search import search
from peer.files.deliveries.records import note_shared
from peer.files.source import scan
from peer.files.source.offered import list_path
from peer.files.source.scanned import HashProgress
from peer.files.source.selection import Selection
from peer.files.source.shareable import check_each
from peer.fleet.calls import FleetCalls
from peer.fleet.kept_names import KeptNames
from peer.following.subscription import Following
from peer.progress import Fetched, Progress
from peer.reading.file_object import SeekableFile
from peer.sharing.live.policy import LivePolicy
from peer.sharing.watched_share import Start
from peer.sharing.watcher import Watcher
from peer.sharing.whole_policy import WholePolicy
from peer.transfer.announce import sources
from peer.transfer.announce.other_seeders import COPIES_POLL_S, await_copies
from peer.transfer.announce.publishing import (
    Shared,
    check_expect,
    publish_each,
    publish_one,
    shared_by,
    version_meant,
)
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, ResolvedRequest, until
from tracker_raft.client.references import Reference, record_of, reference_of
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import (
    check_new_name,
    content_bytes,
)
from tracker_raft.protocol.meta import Meta, checked_meta
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.arguments import Duration, checked, checked_methods, in_seconds
from tracker_raft.support.awaiting import Polls, run_polls
from tracker_raft.support.system.cancel import interrupted_by, interrupting

if TYPE_CHECKING:
    from peer.fetching.folder_search import FoundFiles
    from peer.reading.file_object import VersionFile


@checked_methods
class Peer(FleetCalls):
    """A peer that shares and fetches any number of versions.

    Applications use these calls::

        share(path, name)       publish files, and serve them from here
        fetch(reference, dest)  copy a version to a path
        follow(reference)       get each new version
        open(reference, path)   read one file while it arrives
        list_files(reference)   list a version's files
        push(path, name)        in a fleet: publish files that agents keep
        path(reference)         in a fleet: find a version in the agent's store

    The other members, by task::

        Serving: share_each, wait_for_copies, listen, withdraw, bytes_served
        Versions and signatures: find_files, resolve, verify
        The peer itself: close, client, id, zone, address, http

    Use it in a ``with`` statement, or call :meth:`close`. Any thread may use it. An argument that
    is missing or None comes from ``settings``. With an identity, the peer serves other machines,
    but only peers of its cluster.

    Args:
        trackers: A list of addresses, such as ``["10.0.0.1:7000"]``. One live tracker is enough. A
            :class:`~tracker_raft.Cluster` or :class:`~tracker_raft.TrackerNode` gives its addresses
            and its identity.
        settings: The :class:`Settings` that supply missing arguments. The default reads the
            environment and ``p2p.toml``.
        identity: The directory with the credentials, or ``"none"`` to connect without them.
        bind: The ``host:port`` to serve on; port 0 picks a free port. The default is loopback if
            the trackers are on loopback. Otherwise it is the address from which this machine
            reaches the trackers, and the peer follows that address when it changes. Sharing beyond
            loopback needs an identity or ``insecure``.
        advertise: The ``host`` or ``host:port`` that other peers connect to. The default is
            ``bind``.
        peer_id: The name of this peer in swarms. None generates one. With an identity, the peer
            appends the start of its key id, and only that key can use the name.
        zone: The name of this peer's location, such as a rack. One peer of a zone brings each byte
            in, and the others get it from within the zone.
        insecure: Let a peer without an identity serve other machines, with no authentication or
            encryption. It turns off no protection of a peer that has an identity. A peer has no
            ``secure``, because that argument creates the identity of a cluster.
        client: A :class:`~tracker_raft.TrackerClient` to use instead of ``trackers``. The caller
            closes it.
        limits: Connection limits and time-outs, as :class:`PeerLimits`.
        lease_s: How long the trackers list this peer after its last heartbeat.
        watch_s: The time between two checks for changes of shared files.
        up_bytes_s: The upload limit, in bytes per second or as text such as ``"50M"``.
        down_bytes_s: The download limit of all fetches together, in the same forms.
        pieces: With an identity, ``"tls"`` encrypts connections to peers, ``"clear"`` does not, and
            ``"auto"`` encrypts those between machines. The stricter of two peers decides.
        http: The ``host:port`` for metrics and health. Port 0 picks a free port; see :attr:`http`.
        agent: In a fleet: the path of an agent's socket, or False to fetch without an agent. The
            default is this user's agent, if one runs.
        origins: Prefixes of the origin URLs that this peer may read with this user's rights.
        signed_by: The default of ``signed_by`` for all calls; see :meth:`fetch`.

    Raises:
        BadRequest: An argument is invalid, or no trackers are known. Nothing was started.
        NotFound: ``identity`` has no credentials.

    Example:
        >>> with peer.Peer(["127.0.0.1:7000"], down_bytes_s="50M") as one:
        ...     one.share("model.bin", "models/b")
        ...     one.fetch("models/a", "copy.bin")
    """

    @ends_at_close()
    def share(
        self,
        path: str | os.PathLike[str],
        name: Reference | None = None,
        *,
        replace: bool = False,
        expect: int | None = None,
        tag: str | None = None,
        meta: Meta | None = None,
        follow_links: bool = False,
        rehash: bool = False,
        include: str | Sequence[str] = (),
        exclude: str | Sequence[str] = (),
        progress: HashProgress | None = None,
        on_withdrawn: Callable[[str], object] | None = None,
        watch: bool = False,
        live: bool = False,
        logs: str | Sequence[str] = (),
        allow_empty: bool = False,
        on_published: Callable[[FileRecord], object] | None = None,
    ) -> Shared:
        """Publish a file or directory, and serve it until this peer closes.

        Keys of a cluster, and the data of version control such as ``.git``, are left out.
        Credentials such as ``.env`` raise ``BadRequest``, and a watched share leaves them out. To
        publish such an entry, name it in ``include`` without wildcards.

        After an error, the files are not served. The version may be published all the same: after
        ``OutcomeUnknown``, or if the call has failed to move ``tag``, which is a second write
        unless there is ``expect``.

        Args:
            path: The file or directory.
            name: The name to publish. The default is the last segment of the path. ``NAME@vN`` or
                ``NAME@TAG`` serves an existing version again, if the path has the same files.
            replace: Publish a new version if the name already has other files.
                The retention policy may then drop an old version.
            expect: Raise :class:`Conflict` unless ``tag``, or else the name, is at this version.
                0 expects none. It implies ``replace``, and the tag moves in the same step. With
                ``watch``, it applies to the first version.
            tag: A tag to move to the version.
            meta: The metadata of a new version, such as ``{"step": 120}``.
            follow_links: Publish the targets of symlinks instead of the symlinks.
            rehash: Hash every file again, and ignore the hash cache.
            include: Take only the matching files of a directory. One pattern or a list, such as
                ``"*.json"``.
            exclude: Leave out the matching files, in addition to those that ``.p2pignore`` names.
            progress: Receives the number of hashed bytes and the total.
            on_withdrawn: Receives the reason, in another thread, when a served file has changed and
                this peer has stopped serving it. With ``watch``, only when the share has ended.
            watch: Publish a new version whenever edits have settled, and leave out the swap and
                lock files of editors. The share ends if somebody else changes the name, or places
                it in a fleet. A name that was pushed or placed there cannot be watched. When you
                restart a watched share on this machine with the same path, patterns and
                ``follow_links``, it needs no ``replace`` if it published the newest version.
            live: Watch a folder in which people work, and whose files do not depend on each other.
                Each file is published once its own edits have settled, and a log also while it
                grows. A file that is in use, or cannot be read, stays as it was last published.
                This implies ``watch``.
            logs: With ``watch``: patterns for further logs, besides ``*.log``, ``*.out``, ``*.err``
                and TensorBoard's event files. A log may be published while a program has it open.
            allow_empty: Let a directory without files replace a version that has some.
            on_published: With ``watch``, receives each later version, in another thread.

        Returns:
            A :class:`Shared`. Its ``close()`` stops serving these files.

        Raises:
            BadRequest: An argument is invalid.
            Conflict: The name has other files, and ``replace`` is not set. Or ``watch`` is set, and
                cannot be used with this name. Or the directory has no files, and the
                name has some. Or the condition ``expect`` has failed.
            Unsupported: There is ``expect``, and the cluster is below version 12.
            Contended: Other writers of the name were ahead until the deadline. Nothing changed, and
                a repeat may succeed. It is also an ``Unavailable``, an ``Outdated`` and a
                ``Conflict``, so catch it before ``Conflict``.
            LocalError: The files cannot be read, or the peer cannot listen.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> with peer.Peer() as one:
            ...     shared = one.share("model.bin", "models/b")
            ...     one.wait_for_copies(shared.content, 1, deadline_s="1s")
        """
        of_record = None if name is None else content_of(name)
        name = check_new_name(scan.share_name(path)) if name is None else reference_of(name)
        selection = Selection(include, exclude)
        if expect is not None:
            check_expect(self.client, name, expect)
            replace = True
        preloading.for_share()
        note_shared(path)
        if watch or live:
            watcher = Watcher(
                self,
                self._parts.service,
                KeptNames(self.client),
                LivePolicy if live else WholePolicy,
                name,
                tag,
                meta,
                on_withdrawn,
                on_published,
            )
            return watcher.start(
                Start(
                    path,
                    follow_links,
                    selection,
                    logs,
                    replace,
                    allow_empty,
                    rehash,
                    progress,
                    expect,
                )
            )
        if logs:
            raise BadRequest("logs needs watch or live; any other share publishes each file once")
        version = version_meant(self.client, name, of_record)
        checked_meta(meta)
        address = self._parts.service.start().address  # fail before hashing, which takes long
        newest = None if replace else partial(sources.newest_with, self.client, name, meta)
        listing, held = sources.listed_beside(
            version or newest, path, follow_links, selection, progress
        )
        if version is None and held is not None:
            version, meta = held, None
        if version is None and not allow_empty:
            manifest_of = partial(sources.served_manifest, self)
            if why := sources.why_not_empty(self.client, manifest_of, name, tag, listing):
                raise sources.WouldEmpty(why)
        scanned = scan.hashed(listing, rehash, progress, version.piece_bytes if version else None)
        holder = object()
        record = publish_one(
            self.client,
            self._parts.service,
            name,
            scanned,
            version=version,
            replace=replace,
            on_withdrawn=on_withdrawn,
            tag=tag,
            meta=meta,
            expect=expect,
            holder=holder,
        )
        if Path(path).is_file():  # the owner's folder is no copy, so no update replaces it
            self._fetcher.resolver.note_published(record, tag)
        return shared_by(
            self._parts.service, holder, record, Path(path), address, listing.protected
        )

    @ends_at_close()
    def share_each(
        self,
        directory: str | os.PathLike[str],
        prefix: str = "",
        *,
        replace: bool = False,
        meta: Meta | None = None,
        follow_links: bool = False,
        rehash: bool = False,
        include: str | Sequence[str] = (),
        exclude: str | Sequence[str] = (),
        progress: HashProgress | None = None,
        on_withdrawn: Callable[[str], object] | None = None,
    ) -> list[Shared]:
        """Publish each file of a directory under its own name, and serve them all.

        One operation publishes all files or none. The limit is 1,000 files.

        Args:
            directory: The directory.
            prefix: The start of each name. The file's path inside the directory follows it.
            replace: Publish a new version if the name already has other files.
                The retention policy may then drop an old version.
            meta: The metadata of a new version, such as ``{"step": 120}``.
            follow_links: Publish the targets of symlinks instead of the symlinks.
            rehash: Hash every file again, and ignore the hash cache.
            include: Take only the matching files of a directory. One pattern or a list, such as
                ``"*.json"``.
            exclude: Leave out the matching files, in addition to those that ``.p2pignore`` names.
            progress: Receives the number of hashed bytes and the total.
            on_withdrawn: Receives the reason, in another thread, when a served file has changed and
                this peer has stopped serving it.

        Returns:
            One :class:`Shared` for each file.

        Raises:
            BadRequest: An argument is invalid.
            Conflict: The name has other files, and ``replace`` is not set.
            Contended: Other writers of the name were ahead until the deadline. Nothing changed, and
                a repeat may succeed. It is also an ``Unavailable``, an ``Outdated`` and a
                ``Conflict``, so catch it before ``Conflict``.
            LocalError: The files cannot be read, or the peer cannot listen.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.
            Unsupported: The cluster is at version 1.

        Example:
            >>> with peer.Peer() as one:
            ...     shards = one.share_each("shards", "data/")
        """
        checked_meta(meta)
        address = self._parts.service.start().address
        preloading.for_share()
        note_shared(directory)
        listing = list_path(directory, follow_links, Selection(include, exclude))
        check_each(prefix, listing.kind, listing.files, listing.links)
        tree = scan.hashed(listing, rehash, progress)
        holder = object()
        records = publish_each(
            self.client,
            self._parts.service,
            prefix,
            tree,
            replace=replace,
            on_withdrawn=on_withdrawn,
            meta=meta,
            holder=holder,
        )
        inside = [Path(directory, record.name.removeprefix(prefix)) for record in records]
        return [
            shared_by(
                self._parts.service,
                (holder, record.name),
                record,
                place,
                address,
                listing.protected,
            )
            for record, place in zip(records, inside, strict=True)
        ]

    @ends_at_close()
    def listen(self) -> Address:
        """Start serving, which :meth:`share` does by itself. Returns the address that is announced.
        Raises :class:`LocalError`, and :class:`BadRequest` if other peers could not connect."""
        return self._parts.service.start().address

    def withdraw(self, content: bytes) -> None:
        """Stop serving a content."""
        self._parts.service.withdraw(content)

    @ends_at_close()
    def wait_for_copies(
        self,
        content: Reference | bytes,
        copies: int,
        *,
        poll_s: Duration = COPIES_POLL_S,
        deadline_s: Duration | None = None,
        stop: Callable[[float], bool] | None = None,
    ) -> bool:
        """Wait until other peers have a complete copy of a version, and are alive together.

        The trackers list a killed peer for another minute. So each peer must answer a dial, or
        renew its lease, after the last of them was listed. For one that cannot be dialled, as
        behind a router, that takes about 20 s. A peer that fetches without ``seed``, or that has
        left, does not count. While no tracker answers, the call keeps waiting.

        Args:
            content: ``NAME@TAG``, ``NAME@vN``, a record or a content id.
            copies: How many other peers to wait for.
            poll_s: The time between two requests to the trackers.
            deadline_s: Give up after this time. None sets no limit.
            stop: A function such as ``event.wait``, to give up early. Between two requests, the
                call passes it the seconds to wait, and gives up if it returns True.

        Returns:
            True once enough peers have a copy. False after the deadline or a stop.

        Raises:
            BadRequest: An argument is invalid.
            NotFound: The tag or version does not exist.

        Example:
            >>> with peer.Peer() as one:
            ...     shared = one.share("model.bin", "models/b")
            ...     one.wait_for_copies(shared.content, 2, deadline_s="1h")
        """
        polls = self._copies_polls(content, copies, poll_s=poll_s, deadline_s=deadline_s, stop=stop)
        return run_polls(polls, self._fetcher.work.closing.wait)

    @checked
    def _copies_polls(
        self,
        content: Reference | bytes,
        copies: int,
        *,
        poll_s: Duration = COPIES_POLL_S,
        deadline_s: Duration | None = None,
        stop: Callable[[float], bool] | None = None,
    ) -> Polls[bool]:
        work = self._fetcher.work
        if not isinstance(content, str | bytes):
            content = record_of(content).content
        elif isinstance(content, str) and "@" in content:
            with work.interruptible_call():
                content = self.client.lookup(content).content
        polls = await_copies(
            self.client,
            self._parts.service.dialler(),
            content_bytes(content),
            copies,
            poll_s=in_seconds(poll_s),
            deadline_s=in_seconds(deadline_s),
            wait=stop,
        )
        return (yield from work.polls(polls))

    def follow(
        self,
        name: Reference,
        dest: str | os.PathLike[str] | None = None,
        *,
        load: Callable[[Fetched], object] | None = None,
        children: bool = True,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        link: bool = False,
        seed: bool = False,
        progress: Callable[[Progress], object] | None = None,
        stall_timeout_s: Duration | None = None,
        deadline_s: Duration | None = None,
        cancel: threading.Event | None = None,
    ) -> Following:
        """Download a name, and then each version that replaces it.

        The call does nothing until the program iterates, and warns if it never does. It outlasts
        outages, retries failed downloads, and waits for a name that does not exist yet. Your own
        files in ``dest`` stay. If a new version needs the path of such a file, the call appends
        ``.kept`` to that file's name, and logs a warning.

        Args:
            name: ``NAME`` or ``NAME@TAG``.
            dest: Where to write. The default is the last segment of the name, in the current
                directory. If ``dest`` ends with a slash, the version goes inside it, under that
                segment.
            load: For a server: a plain or async function that loads a version, so that the program
                need not iterate. While the ``with`` block runs, it gets each version at a path of
                its own. If it raises, the old version stays; in a fleet, the rollout then fails on
                this host. ``dest``, if given, gets a copy of each version that has loaded.
            children: With ``load``: whether forked children call it too. Pass False if they do not
                need the files, like the helpers of a GPU server. The workers of gunicorn and uWSGI
                call it in any case.
            signed_by: The key or name of a publisher, or a list. One of them must have signed the
                version. The default is the first signer that this user saw for the name.
            fresh: Get even the first version from the trackers. By default, the first result may be
                a version that is already on this machine, if no tracker answers. In a fleet,
                ``fresh`` also takes each version of a tag at once, without waiting for this host's
                turn in a rollout.
            offline: Ask no tracker, give only the version in the agent's store on this machine, and
                end. None uses the setting.
            link: On a machine with an agent: make read-only hard links to its store instead of
                copies.
            seed: Serve each version to other peers.
            progress: Receives a :class:`Progress` about ten times a second.
            stall_timeout_s: Retry a download after this time without progress. The default is 30
                seconds.
            deadline_s: Fail when no tracker has answered for this time. With None, the call
                outlasts every outage, except at its start: it fails after 10 seconds if no tracker
                answers and this machine has no version.
            cancel: Set this event from another thread to end the iteration.

        Returns:
            A :class:`Following`, which gives a :class:`Fetched` for each complete version. Without
            ``load``, a version of a ``live`` share may be incomplete: ``missing`` names the files
            that no peer had, and ``edited`` those that keep your own edits.

        Raises:
            BadRequest: An argument is invalid.
            NotTrusted: No accepted publisher signed the version.
            LocalError: ``dest`` cannot be written.
            Unavailable: No tracker answered for ``deadline_s``.

        Example:
            >>> with peer.Peer() as one:
            ...     for fetched in one.follow("models/a", "current.bin"):
            ...         print("now at", fetched.version)
            ...         break
        """
        self._fetcher.work.require_open()
        return subscriber_for(load, children)(
            reference_of(name),
            dest,
            lambda: nullcontext(self._parts),
            cancel,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            link=link,
            seed=seed,
            progress=progress,
            stall_timeout_s=in_seconds(stall_timeout_s),
            deadline_s=in_seconds(deadline_s),
        )

    def open(
        self,
        name_or_id: Reference | bytes,
        path: str = "",
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        stall_timeout_s: Duration | None = None,
        deadline_s: Duration | None = None,
        on_close: Callable[[], object] | None = None,
        on_demand: bool = False,
    ) -> VersionFile:
        """Open a version as a read-only, seekable binary file, without waiting for the download.

        The pieces that the program reads arrive first. They stay in the directory for temporary
        files while the file is open. A file that this peer serves is read in place, and verified
        too. Reads raise the same errors as this call.

        Args:
            name_or_id: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. The first 16
                digits of an id are enough, unless the cluster has too many names to search.
            path: The file to open, if the version is a directory. Without it, a directory gives
                the list of its files as JSON.
            signed_by: The key or name of a publisher, or a list. One of them must have signed the
                version. The default is the first signer that this user saw for the name.
            fresh: Always ask the trackers, and fail if none answers. This matters only on a machine
                with an agent's store. There, the default is to log a warning and use the stored
                version instead, and to stay at the host's version while it waits for its turn in a
                rollout.
            offline: Ask no tracker, and use only the agent's store on this machine. None uses the
                setting.
            stall_timeout_s: Fail after this time without progress, also in later reads. The default
                is 30 seconds.
            deadline_s: Fail if the file is not open after this time. None sets no limit.
            on_close: A function that is called when the file closes.
            on_demand: Fetch only the pieces that the program reads, and a few ahead of sequential
                reads.

        Returns:
            A file object. Close it, or use it in a ``with`` statement.

        Raises:
            BadRequest: An argument is invalid.
            NotFound: The name or version does not exist.
            NotTrusted: No accepted publisher signed the version.
            NoSource: No peer sent the missing data in time.
            LocalError: The temporary file cannot be written.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> with peer.Peer() as one:
            ...     with one.open("models/a", on_demand=True) as file:
            ...         header = file.read(8)
        """
        name, _, selector = text_of(name_or_id).partition("@")
        if "/" in selector:
            tag, _, inside = selector.partition("/")
            raise BadRequest(f"the path is a second argument: open('{name}@{tag}', {inside!r})")
        include = (pattern_for(path),) if path else ()
        request = FetchRequest(
            text_of(name_or_id),
            DownloadOptions(include, until_s=until(deadline_s)),
            signed_by=signed_by,
            stall_timeout_s=in_seconds(stall_timeout_s),
            fresh=fresh,
            offline=self._fetcher.sources.asks_no_tracker(fresh, offline),
            moves_on=True,
            expected=content_of(name_or_id),
        )
        with self._naming_folder(request, "open"):
            file = self._open(request, path, on_close, on_demand)
        vars(file.raw)["_peer"] = self  # an open file keeps its peer working
        return file

    def _open(
        self,
        request: FetchRequest,
        path: str,
        on_close: Callable[[], object] | None,
        on_demand: bool,
    ) -> VersionFile:

        def opened(version: ResolvedRequest) -> VersionFile:
            with interrupted_by(version.cancel):
                return opener_of(self._parts).open(version, path, on_demand=on_demand)

        with self._fetcher.work.interruptible_call():
            request = dataclasses.replace(request, cancel=interrupting())
            file = self._fetcher.using(request, opened, reports=False)
            if isinstance(file.raw, SeekableFile):
                self._fetcher.work.adopt(file.raw)
                if on_close is not None:
                    file.raw.on_close(on_close)
                return file
        if on_close is not None:
            on_close()  # the file needs nothing more
        return file

    @ends_at_close()
    def find_files(
        self, prefix: str = "", *, match: str | None = None, stall_timeout_s: Duration | None = None
    ) -> FoundFiles:
        """Search the paths inside the newest version of each published folder.

        The call reads the manifests of several folders at once, from peers or the store. As in
        a list of names, no signature is checked; :meth:`fetch` does that.

        Args:
            prefix: Search only folders whose names start with this text.
            match: Take only paths that contain this text, ignoring case. With the wildcards ``*``,
                ``?`` or ``[...]`` it must match the whole path, or its last segment. A pattern with
                a ``/`` is also compared with ``NAME/PATH``. None takes all paths.
            stall_timeout_s: Give a folder up after this time without progress. The default is 5
                seconds.

        Returns:
            The :class:`FoundFiles`, which also name the folders that could not be read.

        Raises:
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> with peer.Peer() as one:
            ...     for file in one.find_files("team/", match="budget").files:
            ...         print(file.record.name, file.path)
        """
        records = [*self.client.files(prefix)]
        return search(self._fetcher.sources, records, match or "", in_seconds(stall_timeout_s))
