"""Saves a store into a directory, and loads it from there.

The directory has the trackers' backup, and in ``files`` a content store with every version that the
backup lists. The new backup replaces the old one last, so an interrupted call leaves the old one
whole.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from typing import Final

from peer.files.destination import explained
from peer.fleet.embedded import parcels, putting
from peer.fleet.embedded.census import NAMED_MAX, Census
from peer.fleet.embedded.connections import Target, Use
from peer.fleet.embedded.handover import RENEW_S, Handover
from peer.fleet.embedded.instance import Instance
from peer.fleet.embedded.others import Others
from peer.fleet.embedded.reading import Reading, StoreFile, Version
from peer.fleet.embedded.time_limit import TimeLimit
from peer.fleet.store.disk import DISK
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.refusal import NoRoom
from peer.fleet.store.store import ContentStore
from peer.transfer.protocol.messages import Keep
from tracker_raft.admin.backup.restore import read_backup
from tracker_raft.admin.backup.take import DEADLINE_S, write_backup
from tracker_raft.errors import Busy, Conflict, Damaged, LocalError, NotFound, P2PError
from tracker_raft.fleet.protocol.agents import store_selector
from tracker_raft.fleet.protocol.stores import PlanPut
from tracker_raft.protocol.founding import as_text
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.locks import try_lock

TRACKERS: Final = "trackers.backup"
FILES: Final = "files"
ROUNDS_MAX: Final = 5
"""The most backups that one call takes while versions go before their files are saved."""


class _Pauses:
    """Keeps the instances that answer from freeing files, until :meth:`close`."""

    def __init__(self, instance: Instance, limit: TimeLimit) -> None:
        self._ends, self._uses = ExitStack(), list[Use]()
        self._request = request = Keep(instance.member.store, pauses=True)
        self._renewed_s = time.monotonic()
        listed = Census(instance, limit).count().instances
        self._ends.enter_context(instance.sweeper.paused())
        for one in (o for o in listed if o.is_live and o.peer != instance.member.peer):
            with suppress(P2PError):
                target = Target(one.peer, one.address)
                use, _ = instance.connections.use(target, lambda u: u.ask(request), limit.cancel)
                self._ends.callback(use.end, is_clean=False)
                self._uses.append(use)

    def renew(self) -> None:
        if time.monotonic() - self._renewed_s > RENEW_S:
            self._renewed_s = time.monotonic()
            for use in self._uses:
                with suppress(P2PError):
                    use.ask(Keep(self._request.store))

    def close(self) -> None:
        self._ends.close()


class Backup:
    """One call that saves the store of ``instance`` into ``directory``."""

    def __init__(
        self, instance: Instance, reading: Reading, directory: Path, limit: TimeLimit
    ) -> None:
        self._instance, self._reading, self._limit = instance, reading, limit
        self._directory = directory

    def run(self) -> int:
        """Return the number of versions in the backup. :meth:`peer.Store.backup` has the errors."""
        directory, limit = self._directory, self._limit
        _require_apart(directory, self._instance)
        new = directory / f"{TRACKERS}.new"
        with ExitStack() as ends:
            with explained(f"write to {directory}"):
                DISK.make_directories(directory, sync=True)
                ends.callback(os.close, fd := DISK.open(directory, os.O_RDONLY))
            if not try_lock(fd):
                raise Busy(f"another backup writes to {directory}; nothing was done")
            with suppress(Damaged):  # nothing could restore it
                if _is_foreign(directory / TRACKERS, self._instance, limit):
                    raise Conflict(
                        f"{directory} has the backup of another cluster, or of this one before it "
                        f"was founded anew; nothing was changed. Restore that backup, or choose "
                        f"another directory"
                    )
            ends.callback(new.unlink, missing_ok=True)
            files = ContentStore(directory / FILES, reserve=self._instance.store.reserve)
            files.intake.recover()
            for _ in range(ROUNDS_MAX):
                with closing(_Pauses(self._instance, limit)) as pauses:
                    write_backup(self._instance.client, new, True, limit.for_trackers or DEADLINE_S)
                    listed = _listed_in(new, self._instance.member.store)
                    if all([self._save(files, *version, pauses) for version in listed]):  # noqa: C419
                        with explained(f"write to {directory}"):
                            DISK.rename(new, directory / TRACKERS)
                            DISK.sync(directory)
                        return len(listed)
        raise Busy(
            f"versions were freed before their files were saved, {ROUNDS_MAX} times; {directory} "
            f"keeps its last backup. Repeat the call, or give the store more room"
        )

    def _save(self, files: ContentStore, versioned: str, content: bytes, pauses: _Pauses) -> bool:
        """Fetch a content unless ``files`` has it. Return False if its version has gone."""
        instance, limit = self._instance, self._limit.again()
        limit.check()
        pauses.renew()
        if files.find(content) is not None and files.make_durable(content):
            return True
        exists = partial(instance.client.lookup, content, deadline_s=limit.for_trackers)
        version = Version(content, None, Others(instance, content, versioned, exists))

        def pieces(numbers: Sequence[int]) -> Iterator[memoryview]:
            for number in numbers:
                with StoreFile(instance, version, manifest, number, limit.again) as file:
                    for piece in file.pieces():
                        limit.check()
                        pauses.renew()
                        yield piece

        try:
            manifest = self._reading.index(version, limit).manifest
            files.intake.take(
                manifest, manifest.encode(), [versioned], pieces, is_verified=True
            ).close()
        except NotFound:
            return False
        except NoRoom as error:
            raise LocalError(f"{error}; {self._directory} keeps its last backup") from None
        return True


def _require_apart(directory: Path, instance: Instance) -> None:
    own = instance.store.directory.resolve()
    if (directory / FILES).resolve().is_relative_to(own):
        raise LocalError(
            f"a backup in {directory} would be in the store's own directory; nothing was done. "
            f"Choose a directory on another disk"
        )


def _is_foreign(backup: Path, instance: Instance, limit: TimeLimit) -> bool:
    """Whether ``backup`` exists, and the running cluster does not descend from its founding."""
    with explained(f"read {backup}"):
        if not backup.exists():
            return False
    saved = read_backup(backup)[1].founding
    Census(instance, limit).count()  # from now on the tracker that answers knows its founding
    running = instance.client.status(deadline_s=limit.for_trackers).get("founding")
    return saved is not None and as_text(saved.id) != running


def _listed_in(backup: Path, store: str) -> list[tuple[str, bytes]]:
    demands = read_backup(backup)[1].placements.copies.demands.all.values()
    return [(one.name, one.content) for one in demands if one.on == store_selector(store)]


def load(instance: Instance, directory: Path, limit: TimeLimit) -> int:
    """Give each version that lacks copies its files from a backup, and return their number.
    :meth:`peer.Store.load` has the errors."""
    _require_apart(directory, instance)
    if not StoreLayout(directory / FILES).exists():
        raise LocalError(
            f"{directory} has no backup of a store; nothing was done. Name the directory that "
            f"backup() was given"
        )
    if _is_foreign(directory / TRACKERS, instance, limit):
        raise Conflict(
            f"the trackers were not restored from the backup in {directory}, so they do not know "
            f"its versions; nothing was done. Stop all instances, empty the directories of all "
            f"trackers, and restore {directory / TRACKERS} first"
        )
    files, member = ContentStore(directory / FILES), instance.member
    loaded, absent = 0, list[str]()
    for versioned, content, copies in Census(instance, limit).lacking():
        if (found := files.find(content)) is None:
            absent.append(versioned)
            continue
        name, step = versioned.partition("@")[0], limit.again()
        asked = PlanPut(
            member.store, name, member.id, found.manifest.size, content, is_published=True
        )
        plan = partial(putting.plan, instance, asked, step)
        with closing(Handover(instance, name, parcels.of_files(found), copies, plan, step)) as one:
            one.gather()
        loaded += 1
    living = Census(instance, limit).answering() if absent else set()
    if lost := [one for one in absent if _is_lost(instance, one, living, limit)]:
        raise NotFound(
            f"{directory} lacks the files of {len(lost):,} versions, such as "
            f"{', '.join(lost[:NAMED_MAX])}; the other {loaded:,} were loaded. Load a later "
            f"backup, or remove those versions"
        )
    return loaded


def _is_lost(instance: Instance, versioned: str, living: set[str], limit: TimeLimit) -> bool:
    """Whether none of the peers ``living`` has a version. A dead one stays listed for a minute."""
    with suppress(NotFound):
        listed = instance.client.peers(versioned, deadline_s=limit.for_trackers).peers
        return not any(one.complete and one.peer in living for one in listed)
    return False
