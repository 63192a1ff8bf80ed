"""One peer: the composition root.

::

    with Peer(["127.0.0.1:7001"]) as peer:
        shared = peer.share("model.bin", name="models/a")     # served until the block ends
        peer.fetch("data/b", "b.bin")
"""

from __future__ import annotations

import dataclasses
import glob
import os
import secrets
import threading
import time
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Self

from peer.collector import close_outside_collector
from peer.content.manifest import Manifest
from peer.counters import FetchCounters
from peer.files import scan
from peer.files.listing import list_path
from peer.files.resume import LocalPieces
from peer.files.selection import Selection
from peer.files.shareable import check_each
from peer.limits import PeerLimits
from peer.progress import Fetched, Progress
from peer.tasks import Scope
from peer.trackers import Trackers, adapted, native
from peer.transfer.announce.copies import COPIES_POLL_S, wait_for_copies
from peer.transfer.announce.file_monitor import INTERVAL_S
from peer.transfer.announce.lease import LEASE_S
from peer.transfer.announce.publishing import (
    Shared,
    publish_each,
    publish_one,
    version_meant,
)
from peer.transfer.announce.service import SharingService
from peer.transfer.announce.tracker_location import TrackerLocation
from peer.transfer.download.downloader import Download, DownloadOptions
from peer.transfer.download.request import FetchRequest
from peer.transfer.fetcher.cancelling import cancellable
from peer.transfer.fetcher.fetcher import Fetcher
from peer.transfer.fetcher.host import Host
from peer.transfer.fetcher.resolver import Resolved, Resolver
from peer.transfer.fetcher.sources import Sources
from peer.transfer.protocol.replies import asked_text
from peer.transfer.protocol.tls import PeerTls
from tracker_raft.client import TrackerClient
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.protocol.commands import (
    FileRecord,
    check_new_name,
    check_peer,
    content_bytes,
    parse_content_hex,
)
from tracker_raft.settings import NO_AGENT, PieceEncryption, Settings, pieces_of, trackers_meant
from tracker_raft.system.cancel import interrupting
from tracker_raft.system.this_machine import host_name

if TYPE_CHECKING:
    from peer.monitoring import PeerMonitoring
    from peer.reading.index import Index
    from peer.store import ContentStore
    from peer.transfer.fetcher.opening import Opener
    from peer.transfer.origin.fetching import Read
    from peer.transfer.origin.lingering import Lingering
    from tracker_raft.http.port import Handler


class Peer:
    """Shares and fetches. A context manager; any thread may use it.

    Arguments that are missing or None come from ``settings``, which default to the environment and
    ``p2p.toml`` (:mod:`tracker_raft.settings`).

    * ``trackers``: addresses as ``host:port``. The peer uses the first one that answers.
    * ``identity``: the directory with its certificate, or ``none``. With a certificate it serves
      other machines, and only peers of its cluster.
    * ``bind``: the address to serve on, ``host:port``; port 0 picks a free one. With local trackers
      the default is loopback. With remote trackers and ``insecure`` it is the address that reaches
      them; without ``insecure`` the peer cannot share, and serves only this machine while it
      fetches.
    * ``advertise``: the address announced to other peers, ``host`` or ``host:port``; None:
      ``bind``.
    * ``peer_id``: the name of this peer in every swarm; None generates one. With a certificate, the
      start of the key's id is appended, and only this key can use the name.
    * ``zone``: a label. Peers with the same zone are preferred.
    * ``insecure``: serve other machines, without authentication or encryption.
    * ``up_bytes_s``, ``down_bytes_s``: rate limits for pieces.
    * ``pieces``: with a certificate, ``tls`` encrypts connections to other peers, ``clear`` does
      not, and ``auto`` encrypts those between machines. Of two peers, the stricter one decides.
    * ``http``: where to serve metrics and health, ``host:port``; None: nowhere. Port 0 picks a free
      one, which :attr:`http` has.
    * ``agent``: False: fetch without the agent of this machine (:mod:`peer.agent.client`); a text:
      the path of its socket. Default: the user's agent, if one runs.
    * ``origins``: beginnings of URLs that it may read with the rights of this user, to fetch names
      that are bound to them (:mod:`peer.transfer.origin.opening`).
    * ``signed_by``: as for :meth:`fetch`, for all names that are looked up without it.
    * ``client``: an object to use instead of ``trackers`` (:mod:`peer.trackers`). The caller closes
      it.

    Raises :class:`BadRequest` for invalid arguments; nothing was started.
    """

    _lingering: Lingering | None = None

    def __init__(
        self,
        trackers: Sequence[str] | None = None,
        *,
        settings: Settings | None = None,
        identity: str | os.PathLike[str] | None = None,
        bind: str | None = None,
        advertise: str | None = None,
        peer_id: str | None = None,
        zone: str | None = None,
        insecure: bool | None = None,
        client: object | None = None,
        limits: PeerLimits | None = None,
        lease_s: float = LEASE_S,
        watch_s: float = INTERVAL_S,
        up_bytes_s: int | None = None,
        down_bytes_s: int | None = None,
        pieces: str | None = None,
        http: str | None = None,
        agent: str | bool | None = None,
        origins: Sequence[str] | None = None,
        signed_by: str | Sequence[str] = (),
    ) -> None:
        self.id = check_peer(peer_id) if peer_id is not None else _new_peer_id()
        trackers = () if client is not None and trackers is None else trackers
        meant = settings or Settings.load()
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
        self.zone = meant.zone
        self.settings = meant
        """Internal: an agent takes its switch commands from them."""
        self.scope = Scope()
        """Internal: it owns the threads of this peer."""
        limits, self._fetches = _with_rates(limits or PeerLimits(), meant), FetchCounters()
        self._owns_trackers, self._process = client is None, os.getpid()
        self.trackers = adapted(TrackerClient(settings=meant) if client is None else client)
        """Internal: the trackers, whatever ``client`` is."""
        location = TrackerLocation(self.trackers.configured)
        try:
            tls = self._tls = _identity_of(self.trackers, meant.pieces)
            self.id = _own_id(self.id, tls)
            self._service = SharingService(
                self.trackers,
                self.id,
                meant,
                location,
                self.scope,
                limits=limits,
                lease_s=lease_s,
                watch_s=watch_s,
                tls=tls,
            )
            self._monitoring = None if http is None else self._serve_http(http)
        except P2PError:
            self.scope.close()
            self._close_trackers()
            raise
        host = self.host = Host(meant.agent, self.trackers)
        self._offline = meant.offline
        self._resolver = Resolver(self.trackers, signed_by, host, self.scope)
        sources = self.sources = Sources(
            self.id,
            meant,
            limits,
            self.trackers,
            location,
            tls,
            self._service,
            self._fetches,
            host,
        )
        self._fetcher = Fetcher(self._resolver, sources, self.publish_read)
        self._openers: dict[int, Opener] = {}

    def _serve_http(self, bind: str) -> PeerMonitoring:
        # Imported here: it loads libraries that others do not need.
        from peer.monitoring import PeerMonitoring

        return PeerMonitoring(
            bind, self._service, self._fetches, self.trackers.identity, self.scope
        )

    def share(
        self,
        path: str | os.PathLike[str],
        name: str | None = None,
        *,
        replace: bool = False,
        follow_links: bool = False,
        rehash: bool = False,
        include: Sequence[str] = (),
        exclude: Sequence[str] = (),
        progress: scan.HashProgress | None = None,
        on_withdrawn: Callable[[str], object] | None = None,
    ) -> Shared:
        """Hash ``path``, serve it until :meth:`close`, and publish it as ``name``.

        ``name`` defaults to the last segment of the path. With ``@vN`` or ``@tag`` an existing
        version is served again, if the path holds the same content. ``replace``: publish a new
        version if the name is bound to other content. ``rehash``: ignore the hash cache
        (:mod:`peer.files.hash_cache`). ``progress`` gets the hashed and the total bytes.
        ``on_withdrawn`` is called in another thread, with the reason, when a shared file has
        changed and this peer has left the swarm. ``include``, ``exclude``: patterns as for
        :meth:`fetch`, for the files of a directory. What a ``.p2pignore`` names is left out too.

        Raises :class:`BadRequest`, :class:`LocalError` (see :func:`peer.files.scan.scan`),
        :class:`~tracker_raft.errors.Conflict`, and what the trackers raise. After an error the
        content is neither served nor published, unless the outcome is unknown.
        """
        name = check_new_name(scan.share_name(path)) if name is None else name
        version = version_meant(self.trackers, name)
        address = self._service.start().address  # fail before hashing, which takes long
        listing = list_path(path, follow_links, Selection(include, exclude))
        scanned = scan.hashed(listing, rehash, progress, version.piece_bytes if version else None)
        to = self.trackers, self._service, name, scanned
        record = publish_one(*to, version=version, replace=replace, on_withdrawn=on_withdrawn)
        return Shared(record, Path(path), address, self._service.withdraw)

    def share_each(
        self,
        directory: str | os.PathLike[str],
        prefix: str = "",
        *,
        replace: bool = False,
        follow_links: bool = False,
        rehash: bool = False,
        include: Sequence[str] = (),
        exclude: Sequence[str] = (),
        progress: scan.HashProgress | None = None,
        on_withdrawn: Callable[[str], object] | None = None,
    ) -> list[Shared]:
        """Share each file of ``directory`` as a content of its own, named ``prefix`` and its path
        inside. One operation publishes all of them, 1,000 at most, or none.

        The other arguments are those of :meth:`share`; ``on_withdrawn`` is called for each
        withdrawn file. Raises :class:`~tracker_raft.errors.Unsupported` at cluster version 1.
        """
        address = self._service.start().address
        listing = list_path(directory, follow_links, Selection(include, exclude))
        check_each(prefix, listing.kind, listing.files, listing.links)
        tree = scan.hashed(listing, rehash, progress)
        to = self.trackers, self._service, prefix, tree
        records = publish_each(*to, replace=replace, on_withdrawn=on_withdrawn)
        inside = [Path(directory, record.name.removeprefix(prefix)) for record in records]
        withdraw = self._service.withdraw
        return [Shared(*one, address, withdraw) for one in zip(records, inside, strict=True)]

    def serve(
        self, scanned: scan.Scanned, on_withdrawn: Callable[[str], object] | None = None
    ) -> None:
        """Serve a complete content from where it is, without a name. ``on_withdrawn`` as in
        :meth:`share`. Raises what trackers raise; it is then not served, unless it was before."""
        self._service.serve(scanned, on_withdrawn)

    def listen(self) -> Address:
        """Start serving, which :meth:`share` does by itself. Returns the address that is announced.
        Raises :class:`LocalError`, and :class:`BadRequest` if other peers could not connect."""
        return self._service.start().address

    def add_pages(self, handle: Handler) -> None:
        """Let ``handle`` answer the requests at :attr:`http` that are for neither metrics nor
        health."""
        if self._monitoring is not None:
            self._monitoring.add_pages(handle)

    def unlisted(self) -> Collection[bytes]:
        """Internal: the served contents that the trackers may not list."""
        return self._service.unlisted()

    def withdraw(self, content: bytes) -> None:
        """Stop serving a content."""
        self._service.withdraw(content)

    def wait_for_copies(
        self,
        content: bytes | str,
        copies: int,
        *,
        poll_s: float = COPIES_POLL_S,
        deadline_s: float | None = None,
        stop: Callable[[float], bool] | None = None,
    ) -> bool:
        """Wait until ``copies`` other peers have had a complete copy of ``content``.

        A peer counts even if it has left since. Returns False after ``deadline_s`` seconds (None:
        no limit), or when ``stop`` returns True; ``stop`` waits for the given number of seconds.
        Trackers that do not answer are asked again. Raises :class:`BadRequest` for an invalid
        content id.
        """
        return wait_for_copies(
            self.trackers,
            self.id,
            content_bytes(content),
            copies,
            poll_s=poll_s,
            deadline_s=deadline_s,
            wait=stop or threading.Event().wait,
        )

    def fetch(
        self,
        name_or_id: str | bytes,
        dest: str | os.PathLike[str] | None = None,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        include: Sequence[str] = (),
        update: bool = False,
        sequential: bool = False,
        seed: bool = False,
        progress: Callable[[Progress], None] | None = None,
        durable: bool = False,
        stall_timeout_s: float | None = None,
        deadline_s: float | None = None,
        timeout_s: float | None = None,
        cancel: threading.Event | None = None,
        link: bool = False,
        verify: bool = False,
        local: LocalPieces | None = None,
        previous: scan.Scanned | None = None,
        on_start: Callable[[Download], None] | None = None,
        on_manifest: Callable[[Manifest], object] | None = None,
        on_withdrawn: Callable[[str], object] | None = None,
    ) -> Fetched:
        """Download a name, ``name@vN``, ``name@tag`` or content id to ``dest``.

        ``dest`` defaults to the last segment of the name, in the current directory; with a slash at
        its end it is the directory for that. An interrupted fetch is resumed, a running one is
        waited for. Other content there is an error, unless ``update`` replaces it at the end.

        ``signed_by``: keys or names of publishers, of which one must have signed the name; default:
        who signed it first (:mod:`~client.trust.decision`). ``include``: patterns for the files
        of a directory (:mod:`peer.content.file_filter`). ``sequential``: fetch the pieces in order.
        ``seed``: serve the content until :meth:`close`; ``on_withdrawn`` as in :meth:`share`.
        ``progress`` is called in this thread. ``durable``: sync to disk before the content gets its
        name. ``stall_timeout_s`` (once ``timeout_s``): fail after this time without a byte from any
        peer. ``deadline_s``: fail after this time. ``cancel``: once it is set, raise
        :class:`Cancelled`. ``link``: make hard links to the store of this machine's agent.
        ``verify``: hash the written files again, or the linked ones, also without sign of a change.
        ``local``: what need not be fetched. ``previous``: the base of deltas, in place of what
        ``update`` replaces. ``on_start`` gets the download, and ``on_manifest`` the manifest,
        before anything is written.

        If no tracker answers, a name means the version that this host verified last, provided that
        its store has it; a warning is logged. ``fresh``: fail instead. ``offline``: ask no tracker;
        None: as in the settings. A stored content id needs no tracker. Its first 16 or more digits
        are enough.

        Raises :class:`NotFound`, :class:`NotTrusted`, :class:`LocalError`, :class:`NoSource`, and
        what trackers raise.
        """
        include = (include,) if isinstance(include, str) else include
        if seed and include:
            raise BadRequest("a part of a directory cannot be seeded; fetch all of it")
        until_s = _until(deadline_s)
        request = FetchRequest(
            asked_text(name_or_id),
            DownloadOptions(
                include,
                update,
                durable,
                sequential,
                until_s,
                on_manifest=on_manifest,
                local=local,
                previous=previous,
            ),
            dest,
            signed_by,
            link=link,
            verify=verify,
            seed=seed,
            stall_timeout_s=timeout_s if stall_timeout_s is None else stall_timeout_s,
            on_start=on_start,
            on_withdrawn=on_withdrawn,
            fresh=fresh,
            offline=self.is_offline(fresh, offline),
        )
        with cancellable(cancel, progress) as (token, report):
            return self._fetcher.fetch(dataclasses.replace(request, cancel=token, progress=report))

    def open(
        self,
        name_or_id: str | bytes,
        path: str = "",
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        stall_timeout_s: float | None = None,
        deadline_s: float | None = None,
        timeout_s: float | None = None,
        on_close: Callable[[], object] | None = None,
        on_demand: bool = False,
    ) -> BinaryIO:
        """Open a content as a seekable file object. Pieces that are read first are fetched first.

        ``path``: a file of a directory. ``signed_by``, ``fresh`` and ``offline`` as in
        :meth:`fetch`. ``deadline_s`` limits the time until the file is open; ``stall_timeout_s``
        also applies to its reads. ``on_close`` is called when the file is closed. Until then the
        fetched data is in the directory for temporary files; that of a directory stays for some
        seconds more, unless the peer is closed. ``on_demand``: fetch only the pieces that are read,
        and some ahead of sequential reads. This method and the reads raise what :meth:`fetch`
        raises.
        """
        include = (f"/{glob.escape(path)}",) if path else ()
        request = FetchRequest(
            asked_text(name_or_id),
            DownloadOptions(include, until_s=_until(deadline_s)),
            cancel=interrupting(),
            signed_by=signed_by,
            stall_timeout_s=timeout_s if stall_timeout_s is None else stall_timeout_s,
            fresh=fresh,
            offline=self.is_offline(fresh, offline),
        )
        resolved = self._fetcher.resolved(request)
        return self._opener().open(resolved, path, on_close, on_demand=on_demand)

    def open_content(
        self, content: bytes, path: str, stall_timeout_s: float | None, *, on_demand: bool
    ) -> BinaryIO:
        """Internal: as :meth:`open`, for a content that was looked up before."""
        request = self._request_for(content, stall_timeout_s).resolved(content, None, Path())
        return self._opener().open(request, path, on_demand=on_demand)

    def index(self, content: bytes, stall_timeout_s: float | None) -> Index:
        """Internal: the files of a content. The reader remembers them."""
        return self._opener().reader.index(content, self._request_for(content, stall_timeout_s))

    def _request_for(self, content: bytes, stall_timeout_s: float | None) -> FetchRequest:
        return FetchRequest(
            content.hex(),
            DownloadOptions(),
            stall_timeout_s=stall_timeout_s,
            offline=self._offline,
            is_local=True,
        )

    def _opener(self) -> Opener:
        """That of this process: a forked one cannot use the threads of its parent."""
        if (opener := self._openers.get(os.getpid())) is None:
            # Imported here: most programs open nothing.
            from peer.reading.reader import Reader
            from peer.transfer.fetcher.opening import Opener

            made = Opener(self.sources, lambda scope: Reader(self, scope))
            if (opener := self._openers.setdefault(os.getpid(), made)) is not made:
                made.close()
        return opener

    def list_files(
        self,
        name_or_id: str | bytes,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        deadline_s: float | None = None,
        stall_timeout_s: float | None = None,
    ) -> Manifest:
        """The manifest of a content, with the path and size of each file in
        :attr:`~peer.content.manifest.Manifest.files`. Nothing else is fetched. Raises what
        :meth:`fetch` raises."""
        request = self._request(name_or_id, signed_by, fresh, offline, deadline_s)
        return self._fetcher.list_files(
            dataclasses.replace(request, stall_timeout_s=stall_timeout_s, cancel=interrupting())
        )

    def path(
        self,
        name_or_id: str | bytes,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        deadline_s: float | None = None,
        progress: Callable[[Progress], None] | None = None,
        cancel: threading.Event | None = None,
    ) -> Path:
        """The read-only path of a version on this host. The agent fetches it if the store does not
        have it. The path stays the same when a tag moves, and lasts until the store evicts the
        content. Arguments and errors are those of :meth:`fetch`."""
        request = self._request(name_or_id, signed_by, fresh, offline, deadline_s)
        with cancellable(cancel, progress) as (token, report):
            return self._fetcher.path(dataclasses.replace(request, cancel=token, progress=report))

    def resolve(
        self,
        name_or_id: str | bytes,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        deadline_s: float | None = None,
    ) -> Resolved:
        """What :meth:`fetch` would fetch. Arguments and errors are the same."""
        request = self._request(name_or_id, signed_by, fresh, offline, deadline_s)
        return self._resolver.resolve(request)

    def resolve_first(
        self, names: Sequence[str], *, fresh: bool = False, offline: bool | None = None
    ) -> Resolved:
        """As :meth:`resolve`, for the first of these names that exists. Invalid ones do not."""
        if not names or parse_content_hex(names[0]) is not None:
            return self.resolve("".join(names[:1]), fresh=fresh, offline=offline)
        return self._resolver.first(self._request(names[0], (), fresh, offline, None), names)

    def has(self, name: str) -> bool:
        """Whether this host can resolve a name without trackers, to a content of its store."""
        return self.host.binding(name) is not None

    def is_offline(self, fresh: bool, offline: bool | None) -> bool:
        """Whether a call with these arguments asks no tracker."""
        return self._offline and not fresh if offline is None else offline

    def own_store(self, store: ContentStore) -> None:
        """This peer is the agent of ``store``, so it is never offline by a setting."""
        self.host.own, self._offline = store, False

    def _request(
        self,
        name_or_id: str | bytes,
        signed_by: str | Sequence[str],
        fresh: bool,
        offline: bool | None,
        deadline_s: float | None,
    ) -> FetchRequest:
        return FetchRequest(
            asked_text(name_or_id),
            DownloadOptions(until_s=_until(deadline_s)),
            signed_by=signed_by,
            fresh=fresh,
            offline=self.is_offline(fresh, offline),
        )

    def read_origin(
        self,
        name: str,
        place: Callable[[bytes], os.PathLike[str]],
        *,
        cancel: threading.Event | None = None,
        on_start: Callable[[Download], None] | None = None,
        on_manifest: Callable[[Manifest], object] | None = None,
    ) -> Read | None:
        """Read a name that is bound to an origin, together with other peers, for an agent.

        ``place`` gets the id of the draft (:mod:`peer.transfer.origin`) and returns the
        destination. Serve the result by :meth:`publish_read`. None: the name has no origin, or is
        published by now.
        """
        options = DownloadOptions(on_manifest=on_manifest)
        with cancellable(cancel) as (token, _):
            request = FetchRequest(name, options, seed=True, cancel=token, on_start=on_start)
            return self._fetcher.read_origin(request, place)

    def publish_read(
        self,
        name: str,
        read: Read,
        scanned: scan.Scanned,
        on_withdrawn: Callable[[str], object] | None = None,
    ) -> None:
        """Serve and publish what was read at an origin, wherever it is now. Raises what trackers
        raise."""
        from peer.transfer.origin.lingering import Lingering
        from peer.transfer.origin.publishing import publish_read

        if self._lingering is None:
            self._lingering = Lingering(self._service, self.trackers, self.scope)
        to = self.trackers, self._service, self._lingering
        publish_read(*to, name, read, scanned, on_withdrawn)

    @property
    def fetcher(self) -> Fetcher:
        """Internal: runs the fetches of this peer, for the parts of an agent."""
        return self._fetcher

    @property
    def client(self) -> TrackerClient:
        """The client for the trackers. Raises :class:`BadRequest` if the caller passed an object of
        another type."""
        return native(self.trackers)

    @property
    def address(self) -> Address | None:
        """The address announced to other peers; None before the first :meth:`share`."""
        return self._service.address

    @property
    def http(self) -> Address | None:
        """Where metrics and health are served; None: nowhere."""
        return None if self._monitoring is None else self._monitoring.address

    @property
    def bytes_served(self) -> int:
        """Payload bytes sent to other peers so far."""
        return self._service.bytes_sent

    def close(self) -> None:
        """Leave the swarms and stop serving. Idempotent. In a forked process it does nothing."""
        if self._process == os.getpid():
            close_outside_collector(self._close)

    def _close(self) -> None:
        if self._monitoring is not None:
            self._monitoring.close()
        if self._lingering is not None:
            self._lingering.close()
        if (opener := self._openers.pop(self._process, None)) is not None:
            opener.release()
        self._service.close()
        self.scope.close()
        self._close_trackers()

    def _close_trackers(self) -> None:
        if self._owns_trackers:
            self._owns_trackers = False
            self.trackers.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Peer {self.id} at {self.address}, {len(self._service.contents)} contents>"

    def verify(self, record: FileRecord, asked: str, signed_by: str | Sequence[str] = ()) -> None:
        """Raise :class:`~tracker_raft.errors.NotTrusted` unless ``record``, the answer to a look-up
        of the name ``asked``, is signed as :meth:`fetch` requires. The host remembers it for an
        outage, so it must be a fresh answer."""
        self._resolver.verify(record, asked, signed_by)

    def verify_staged(self, record: FileRecord) -> None:
        """Internal: as :meth:`verify`, for a staged version. It records nothing."""
        self._resolver.check_staged(record)

    def verified(
        self, record: FileRecord, asked: str, signed_by: str | Sequence[str] = ()
    ) -> FileRecord:
        """As :meth:`verify`; returns ``record``, or what has replaced it since it was looked up.

        Another process of this user may have seen that first, and then the older one is refused.
        Raises also what trackers raise.
        """
        return self._resolver.verified(record, asked, signed_by)


def _until(deadline_s: float | None) -> float | None:
    """Raises :class:`BadRequest` unless it is a time above 0."""
    return None if deadline_s is None else time.monotonic() + Deadline(deadline_s).seconds


def _with_rates(limits: PeerLimits, settings: Settings) -> PeerLimits:
    """``limits``, with those rates that are set."""
    rates = {"up_bytes_s": settings.up_bytes_s, "down_bytes_s": settings.down_bytes_s}
    given: dict[str, Any] = {name: rate for name, rate in rates.items() if rate is not None}
    return dataclasses.replace(limits, **given)


def _identity_of(client: Trackers, pieces: PieceEncryption) -> PeerTls | None:
    """That of a client with a certificate, and what the client learns about tickets."""
    return None if client.identity is None else PeerTls(client.identity, pieces, client.tickets)


def _own_id(peer: str, tls: PeerTls | None) -> str:
    """The id for ``peer`` that only the owner of this identity can use."""
    suffix = "" if tls is None else tls.tickets.holder.peer_suffix
    return check_peer(peer.removesuffix(suffix) + suffix)


def _new_peer_id() -> str:
    return f"{host_name()}-{os.getpid()}-{secrets.token_hex(4)}"
