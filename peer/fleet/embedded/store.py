"""The public class :class:`Store`."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path
from typing import Final, NoReturn, Self

from peer.content.manifest import Manifest
from peer.fetching.calls import text_of
from peer.fleet.embedded import backups
from peer.fleet.embedded.census import Census
from peer.fleet.embedded.instance import Instance
from peer.fleet.embedded.parcels import Body
from peer.fleet.embedded.putting import Putting
from peer.fleet.embedded.reading import Reading, Version
from peer.fleet.embedded.results import StoreStatus
from peer.fleet.store.reserve import reserve_of
from peer.peer import Peer
from peer.reading.file_object import VersionFile, buffered
from peer.trackers import embedded_id
from tracker_raft.client.base import AddressesOrCluster
from tracker_raft.client.references import Reference
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest
from tracker_raft.fleet.protocol.agents import check_store_word
from tracker_raft.fleet.protocol.copies import KEPT_COPIES_MAX
from tracker_raft.protocol.fields import INTEGER_MAX, check_int, check_tag
from tracker_raft.protocol.meta import Meta, given_meta, meta_text
from tracker_raft.protocol.records import FileRecord
from tracker_raft.settings import Settings
from tracker_raft.support.arguments import Duration, Size, checked_methods, in_bytes, in_seconds
from tracker_raft.support.system.linux_only import require_linux

WAIT_S: Final = 600.0
"""The default time limit of the calls that wait for copies."""
LOOK_S: Final = 10.0
"""The interval at which an instance checks the sizes and times of its files."""


@checked_methods
class Store:
    """Keeps replicated files inside a program. Each *instance* of the program opens one.

    Applications use these calls::

        put(name, body)         store a new version, with its copies
        read(reference)         get all of its bytes
        open(reference)         read it as a file
        remove(reference)       remove a name or a version, and free its space

    The other members, by task::

        Folders: list_files
        Copies and instances: status, wait_for_copies, drain, undrain
        Backups: backup, load, delete_unknown
        The instance itself: close, client, id, name

    The constructor does not wait for the trackers, so instances start in any order. Any thread may
    use a store, but no forked child. ``docs/embedding.md`` is the guide.

    Args:
        trackers: A :class:`~tracker_raft.TrackerNode`, a :class:`~tracker_raft.Cluster`, or a list
            of addresses. None uses the settings.
        directory: Where this instance keeps its files. It must be new, empty, or the instance's
            own.
        name: The name of the store, which all its instances share.
        copies: The number of instances that keep each version that this one puts.
        id: The id of this instance. The default is that of the ``TrackerNode``. Without one, a
            new directory gets a random id and keeps it.
        limit: The most that this instance's files may take, such as ``"200G"``. None leaves it to
            the disk.
        reserve: The free space that this instance leaves on its disk, such as ``"10%"`` or
            ``"5G"``. The default is 5%, but at most 1 GiB.
        zone: The location of this instance, such as a rack. Copies spread over the zones. Without
            one, here or in the settings, they spread over machines.
        bind: The address at which it listens for the other instances, as for :class:`Peer`. The
            default is a free port on the address that reaches the trackers.
        advertise: The address at which the others reach it, if that is another one.
        identity: The directory of its key, which needs a publisher's rights. The default is that of
            ``trackers``, or of the settings.
        insecure: Serve other machines although the cluster has no identity.
        settings: The settings to use in place of the environment and ``p2p.toml``.

    Raises:
        LocalError: The directory has other files, belongs to another instance, or is in use.
        BadRequest: An argument is invalid.

    Example:
        >>> with Store(node, "files", name="artifacts", copies=2) as store:
        ...     store.put("art/build-7", b"...", meta={"branch": "main"})
        ...     data = store.read("art/build-7")
    """

    def __init__(
        self,
        trackers: AddressesOrCluster | None,
        directory: str | os.PathLike[str],
        *,
        name: str,
        copies: int = 2,
        id: str | None = None,
        limit: Size | None = None,
        reserve: str | int | None = None,
        zone: str | None = None,
        bind: str | None = None,
        advertise: str | None = None,
        identity: str | os.PathLike[str] | None = None,
        insecure: bool | None = None,
        settings: Settings | None = None,
    ) -> None:
        require_linux("a Store")
        self._copies = check_int("copies", copies, 1, KEPT_COPIES_MAX)
        own = embedded_id(trackers) if id is None else id

        def make_peer(peer_id: str) -> Peer:
            return Peer(
                trackers,
                settings=settings,
                identity=identity,
                bind=bind,
                advertise=advertise,
                peer_id=peer_id,
                zone=zone,
                insecure=insecure,
                watch_s=LOOK_S,
                agent=False,
            )

        self._instance = Instance(
            _path_of(directory),
            check_store_word("name", name),
            None if own is None else check_store_word("id", own),
            make_peer,
            None if limit is None else check_int("limit", in_bytes(limit), 1, INTEGER_MAX),
            None if reserve is None else reserve_of(reserve),
        )
        self._reading = Reading(self._instance)

    @property
    def name(self) -> str:
        """The name of the store."""
        return self._instance.member.store

    @property
    def id(self) -> str:
        """The id of this instance."""
        return self._instance.member.id

    @property
    def client(self) -> TrackerClient:
        """A client of the trackers, to list, tag and watch names. It closes with the store."""
        return self._instance.client

    def put(
        self,
        name: str,
        body: Body,
        *,
        size: Size | None = None,
        tag: str | None = None,
        meta: Meta | None = None,
        expect: int | None = None,
        keep: int | None = None,
        deadline_s: Duration | None = None,
    ) -> FileRecord:
        """Store ``body`` as the next version of ``name``.

        The call returns once ``copies`` instances have synced the bytes, and nobody sees the
        version before that. Each call makes a new version, even of the same bytes. Only after
        :class:`OutcomeUnknown` may a call that raised have published it. What ``body`` raises
        passes through.

        Args:
            name: The name, without a tag or version.
            body: Bytes, a binary file object, an iterable of chunks, or the ``Path`` of a file or
                folder. A ``str`` is refused. A folder leaves out what :meth:`Peer.share` does.
            size: The length that ``body`` must have. No more is read from a file object.
            tag: A tag that moves to the new version in the same step.
            meta: The metadata of the version. Each value is stored as text. The limit is 32 keys
                and 1,024 bytes.
            expect: Publish only if ``tag``, or else the name, is at this version. 0 expects none.
            keep: The number of newest versions that the name keeps from now on, besides the tagged
                ones. None leaves that number, and 0 resets it to the cluster's, which is 16.
            deadline_s: The time for the whole call. Without one, the call fails after 10 seconds
                in which neither trackers nor instances make progress.

        Returns:
            The record of the new version.

        Raises:
            Conflict: The name is not at ``expect``.
            TooFewCopies: Too few instances have taken the bytes.
            StoreFull: Too few instances have room.
            LimitReached: The cluster has 100,000 stored versions, or a quota is used up.
            BadRequest: An argument is invalid, ``body`` has another length than ``size``, or a
                folder has credentials.
            LocalError: The path cannot be read, or has changed during the call.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the version may exist, with its copies.

        Example:
            >>> store.put("settings", b"{}", expect=0, keep=1)
        """
        length = None if size is None else check_int("size", in_bytes(size), 0, INTEGER_MAX)
        with self._instance.calling(in_seconds(deadline_s)) as limit:
            record = Putting(
                self._instance,
                name,
                copies=self._copies,
                tag="" if tag is None else check_tag(tag),
                meta=meta_text(given_meta(meta)),
                expected=expect,
                keep=keep,
                limit=limit,
            ).run(body, length)
            self._instance.names.note(name, record)
            if tag is not None:
                self._instance.names.note(f"{name}@{tag}", record)
            return record

    def read(
        self,
        reference: Reference | bytes,
        path: str = "",
        *,
        offline: bool = False,
        deadline_s: Duration | None = None,
    ) -> bytes:
        """Return all bytes of a version, verified. :meth:`open` describes the arguments and errors.

        Example:
            >>> store.read("art/build-7@stable")
        """

        def whole(version: Version) -> bytes:
            with self._reading.open(version, path, limit, is_whole=True) as file:
                return file.readall()

        with self._instance.calling(in_seconds(deadline_s), as_member=False) as limit:
            return self._reading.using(reference, text_of(reference), whole, limit, offline=offline)

    def open(
        self,
        reference: Reference | bytes,
        path: str = "",
        *,
        offline: bool = False,
        deadline_s: Duration | None = None,
    ) -> VersionFile:
        """Open a version as a read-only, seekable binary file that gives only verified bytes.

        A local copy is read in place. A missing or damaged piece comes from another instance, and
        the local copy is repaired.

        Args:
            reference: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. A name is
                resolved by the trackers, so the call sees every put that has returned.
            path: The file inside a version that is a folder.
            offline: Ask no tracker and no other instance. A name then means the version that this
                instance has last put or read under it, which may be out of date.
            deadline_s: The time for the call. Without one, and in each later read, it fails after
                10 seconds without progress.

        Returns:
            The file. Its ``record`` is that of the version, or None for a content id.

        Raises:
            NotFound: The name, the version or the file does not exist.
            NoSource: No instance that answers has an intact copy.
            NotTrusted: The version's signature is not valid.
            Unavailable: No tracker answered, or the cluster has no leader. Offline, this instance
                lacks the version.

        Example:
            >>> with store.open("art/site", "index.html") as file:
            ...     print(file.record.version, file.read(80))
        """

        def opened(version: Version) -> VersionFile:
            file = self._reading.open(version, path, limit, is_whole=False)
            file.limit = partial(self._instance.limit, None)
            version.settle()
            result = buffered(file)
            result.record = version.record
            return result

        with self._instance.calling(in_seconds(deadline_s), as_member=False) as limit:
            return self._reading.using(
                reference, text_of(reference), opened, limit, offline=offline
            )

    def list_files(
        self,
        reference: Reference | bytes,
        *,
        offline: bool = False,
        deadline_s: Duration | None = None,
    ) -> Manifest:
        """List the files of a version. :meth:`open` describes the arguments and errors.

        Example:
            >>> paths = [file.path for file in store.list_files("art/site").files]
        """

        def listed(version: Version) -> Manifest:
            return self._reading.index(version, limit).manifest

        with self._instance.calling(in_seconds(deadline_s), as_member=False) as limit:
            return self._reading.using(
                reference, text_of(reference), listed, limit, offline=offline
            )

    def remove(
        self, reference: Reference, *, expect: int | None = None, deadline_s: Duration | None = None
    ) -> tuple[FileRecord, ...]:
        """Remove a name with all its versions, or one version. The instances free the space.

        Args:
            reference: ``NAME``, ``NAME@vN`` or a record.
            expect: Remove only if this is the newest version of the name.
            deadline_s: The time for the whole call. None uses the default of the client.

        Returns:
            The records of the removed versions.

        Raises:
            NotFound: The name or version does not exist.
            Conflict: The name is not at ``expect``.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the removal may have happened.

        Example:
            >>> store.remove("art/build-7")
        """
        with self._instance.calling(in_seconds(deadline_s), as_member=False) as limit:
            removed = self.client.remove(reference, expected=expect, deadline_s=limit.for_trackers)
            for record in removed:
                tagged = (f"{record.name}@{tag}" for tag, _ in record.tags)
                for gone in (record.name, record.versioned, *tagged):
                    self._instance.names.note(gone, None)
            return removed

    def status(self, *, deadline_s: Duration | None = None) -> StoreStatus:
        """Return the store's instances and versions, and the files of this instance.

        It asks each instance, and waits up to a second for one that is silent.

        Raises:
            Unavailable: No tracker answered, or the cluster has no leader.
        """
        with self._instance.calling(in_seconds(deadline_s)) as limit:
            return Census(self._instance, limit).status()

    def wait_for_copies(self, *, deadline_s: Duration = WAIT_S) -> None:
        """Wait until each version of the store has all its copies.

        Only instances that answer during the call count. Call it after you have replaced an
        instance, before you replace the next.

        Args:
            deadline_s: The longest time to wait.

        Raises:
            TooFewCopies: Some versions still lack copies.
            Unavailable: No tracker answered, or the cluster has no leader.
        """
        with self._instance.calling(in_seconds(deadline_s)) as limit:
            Census(self._instance, limit).wait()

    def drain(self, id: str | None = None, *, deadline_s: Duration = WAIT_S) -> None:
        """Move an instance's copies to the others, and wait until it can leave.

        It gets no more copies until :meth:`undrain`, or until it starts with an empty directory.
        It can still put and read. The call needs an operator's key, such as a tracker's.

        Args:
            id: The instance, which may be dead. None means this one.
            deadline_s: The longest time to wait, as for :meth:`wait_for_copies`.

        Raises:
            TooFewCopies: Too few other instances run, or some versions still lack copies.
            NotFound: The store has no such instance.
            Unavailable: No tracker answered, or the cluster has no leader.
        """
        with self._instance.calling(in_seconds(deadline_s)) as limit:
            Census(self._instance, limit).drain(self.id if id is None else id, self._copies)

    def undrain(self, id: str | None = None, *, deadline_s: Duration | None = None) -> None:
        """Let a drained instance get copies again. :meth:`drain` describes the arguments."""
        with self._instance.calling(in_seconds(deadline_s)) as limit:
            Census(self._instance, limit).undrain(self.id if id is None else id)

    def backup(
        self, directory: str | os.PathLike[str], *, deadline_s: Duration | None = None
    ) -> int:
        """Save the trackers' backup, and each of the store's versions that it lists.

        The directory gets ``trackers.backup`` and ``files``. Only what it lacks is fetched, and
        nothing there is deleted. After an error it still has its last backup. The call needs an
        operator's key, such as a tracker's.

        Args:
            directory: Where to save. It is created if it is missing.
            deadline_s: The time for the whole call. None sets no limit while it makes progress.

        Returns:
            The number of versions in the backup.

        Raises:
            NoSource: No instance that answers has the files of a version.
            Conflict: The directory has the backup of another cluster.
            LocalError: The directory cannot be written, or its disk is full.
            Unavailable: No tracker answered, or the cluster has no leader.
        """
        with self._instance.calling(in_seconds(deadline_s)) as limit:
            return backups.Backup(self._instance, self._reading, _path_of(directory), limit).run()

    def load(self, directory: str | os.PathLike[str], *, deadline_s: Duration | None = None) -> int:
        """Give the versions that lack copies their files from a backup, and wait for the copies.

        Call it at one instance after the trackers' :func:`~tracker_raft.restore`. It publishes
        nothing, and can be repeated.

        Args:
            directory: The directory of :meth:`backup`.
            deadline_s: The time for the whole call. None sets no limit while it makes progress.

        Returns:
            The number of versions that were loaded.

        Raises:
            Conflict: The trackers were not restored from a backup of that cluster.
            NotFound: The backup lacks the files of a lost version. The others were loaded.
            TooFewCopies: Too few instances have taken the files.
            StoreFull: Too few instances have room.
            LocalError: The directory has no backup, or cannot be read.
        """
        with self._instance.calling(in_seconds(deadline_s)) as limit:
            loaded = backups.load(self._instance, _path_of(directory), limit)
            wait_s = max(min(limit.total_left_s, WAIT_S), LOOK_S)
            Census(self._instance, self._instance.limit(wait_s)).wait()
            return loaded

    def delete_unknown(self) -> int:
        """Delete this instance's files that the trackers do not know, and return their number.

        After a restore, these are the versions that were put since the backup. :meth:`status`
        counts them, and nothing else deletes them.

        Raises:
            Unavailable: No tracker answered, or the cluster has no leader.
        """
        with self._instance.calling(None):
            return self._instance.sweeper.delete_unknown()

    def close(self) -> None:
        """Stop this instance, and free its port, its directory and its threads. Idempotent.

        Running calls of other threads raise :class:`Cancelled`, unless they are publishing. The
        other instances wait a minute for its return, and then replace its copies.
        """
        self._instance.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a Store cannot be pickled. Send the worker a record, for peer.open")

    def __repr__(self) -> str:
        return f"<Store {self.name}, instance {self.id} in {self._instance.store.directory}>"


def _path_of(directory: str | os.PathLike[str]) -> Path:
    if not os.fspath(directory):
        raise BadRequest("the directory is empty text; nothing was done")
    return Path(directory).expanduser().absolute()
