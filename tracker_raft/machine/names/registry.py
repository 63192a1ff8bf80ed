"""Names and their versions: the permanent half of the tracker's state. Pure.

Rules
-----
* A name has versions 1, 2, 3..., of which the newest ``versions_per_name_max`` are kept. A number
  is never reused. Removing the last version removes the name, and only its numbers are remembered
  (:mod:`~machine.names.removed`).
* A new version drops those that have no reason to stay (:mod:`~machine.names.retention_policy`).
* Publishing the newest content again changes nothing, unless it comes with other metadata. That,
  like other content, makes the next version and needs ``replace``.
* The content id determines size, manifest length and piece length. A publish with the same id and
  other values is refused.
* A push reserves its number (:mod:`~machine.names.release_rules`), so numbers can have gaps.
* What each key has published is counted (:mod:`tracker_raft.machine.access.accounts`).

Storage
-------
Millions of names must fit in memory and must not slow the garbage collector, which scans every
object that can refer to others. So the record of a name is **one byte string**
(:mod:`~machine.names.record`), which the digest hashes and a snapshot stores. The collector then
meets only a few dicts (:mod:`tracker_raft.machine.wide_dict`), and no object for each name.
:mod:`~machine.names.name_index` has the names in order. UTF-8 sorts like code points, so byte order
and the order of Python strings are the same.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import compress, islice, repeat
from operator import itemgetter
from typing import Any

import msgpack

from tracker_raft.config import MachineLimits
from tracker_raft.errors import BadRequest, Conflict, LimitReached, NotFound
from tracker_raft.machine.access.accounts import Account, AccountTable
from tracker_raft.machine.access.namespaces import View
from tracker_raft.machine.names import record as naming
from tracker_raft.machine.names.backed_up import BackedUp
from tracker_raft.machine.names.checks import check_files
from tracker_raft.machine.names.content_index import ContentIndex
from tracker_raft.machine.names.history import ChangeHistory
from tracker_raft.machine.names.name_index import NameIndex
from tracker_raft.machine.names.record import (
    ACCOUNT_AT,
    RECORDS_MAX,
    UNSIGNED,
    NewName,
    Version,
    VersionHistory,
    bound,
    have_lineage,
    not_found,
    numbers_of,
    row_of,
    with_pair,
    without,
)
from tracker_raft.machine.names.release_rules import ReleaseRules, StagedVersions
from tracker_raft.machine.names.removed import RemovedNames
from tracker_raft.machine.names.retention_policy import RetentionPolicy
from tracker_raft.machine.names.search import NameSearch
from tracker_raft.machine.names.version_info import About, about_of, add_to_wire
from tracker_raft.machine.names.written_records import WrittenRecords
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.settings import ReplicatedSettings
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.machine.swarm.unseeded import UnseededContents
from tracker_raft.machine.wide_dict import WideDict, any_in, get_each, set_each
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.batches import NewFile, PublishMany
from tracker_raft.protocol.changes import TAGGED, UNTAGGED, Place
from tracker_raft.protocol.deletion_rules import Pressure
from tracker_raft.protocol.fields import split_reference, split_version
from tracker_raft.protocol.files import Publish, Remove
from tracker_raft.protocol.records import TAGS_MAX, FileRecord
from tracker_raft.protocol.retention import Tag, Untag
from tracker_raft.protocol.signatures import are_for_first_versions, time_of
from tracker_raft.versions import Features

Homes = list[dict[str, bytes]]
"""The shard of the name table in which each of several names belongs (:meth:`WideDict.homes`)."""


class Registry(StatePart):
    """The table of all published names, with their versions and tags. A method that raises has
    changed nothing."""

    def __init__(
        self,
        limits: MachineLimits,
        digest: Digest,
        features: Features,
        changes: ChangeHistory,
        settings: ReplicatedSettings,
        unseeded: UnseededContents,
        accounts: AccountTable,
        staged: StagedVersions,
        rules: ReleaseRules,
    ) -> None:
        self.versions = 0
        """The total number of versions of all names."""
        self.wall_ms = 0
        """The Unix time of the current entry. If it is 0, new versions record no time or
        publisher."""
        self.backed_up = BackedUp(digest, settings)
        self._features = features
        self._removed = RemovedNames(digest)
        self._removed_names = self._removed.rows
        self._limits = limits
        self._digest = digest
        self._changes = changes
        self._unseeded = unseeded
        self.accounts = accounts
        self._staged, self._pushed_names = staged, staged.names
        self._rules, self._rule_rows = rules, rules.rows
        self._files: WideDict[str, bytes] = WideDict()
        self._written = WrittenRecords()
        self._count = 0
        self._names = NameIndex()
        self._contents = ContentIndex()
        self.search = NameSearch(self._files, self._names, self._contents)
        self.retention = RetentionPolicy(
            self.history,
            self._contents,
            staged,
            rules,
            self.backed_up,
            settings,
            limits,
            features,
            digest,
        )
        self._pack = msgpack.Packer(use_bin_type=True).pack

    def __len__(self) -> int:
        return self._count

    # -- writes -----------------------------------------------------------------------------------

    def publish(
        self, wanted: Publish | NewFile, signature: bytes, actor: Actor | None = None
    ) -> dict[str, Any]:
        """Publish a content as a new name, or as the next version of a name. ``actor`` is the
        publisher, if the cluster has an identity. Raises :class:`Conflict`, :class:`LimitReached`
        or :class:`BadRequest`."""
        account = self._account_of(actor)
        file = naming.fields_of(wanted, signature, self.about(actor, naming.meta_of(wanted)))
        if wanted.name not in self._files:
            self.accounts.require(account, 1, wanted.size)
            if wanted.name not in self._pushed_names and wanted.name not in self._removed_names:
                return self._bind(file, signature, account)
            naming.require_next(wanted.name, signature, self._reserved(wanted.name))
            self._require_name(wanted.name)
            first = Version.of(self.next_version(wanted.name)[0], file, account.id)
            self._add(wanted.name, first)
            return {"file": first.to_wire(wanted.name), "created": True}
        history = self._check_bound(wanted, signature)
        newest = history.kept[-1]
        is_repeat = newest.is_repeated_by(wanted)
        if not is_repeat:
            self.accounts.require(account, newest.account != account.id, wanted.size)
        self._unseeded.forget(wanted.content)  # the publisher is about to serve it
        if is_repeat:
            return {"file": newest.to_wire(wanted.name, history.tags), "created": False}
        version = Version.of(history.highest + 1, file, account.id)
        if isinstance(wanted, Publish) and wanted.expected_newest:  # an undo
            version = self._rules.published_again(history, version)
        stay = self.retention.staying(wanted.name, history, version.version)
        self._replace(wanted.name, history, version.version, [*stay, version], drops=True)
        self.retention.note_applied(wanted.name)
        return {"file": version.to_wire(wanted.name, history.tags), "created": True}

    def about(self, actor: Actor | None, meta: str = "") -> About:
        """Return the time, publisher and metadata to store with a version that ``actor`` publishes
        now."""
        return about_of(self.wall_ms, "" if actor is None else actor.name, meta)

    def _account_of(self, actor: Actor | None) -> Account:
        return self.accounts.of("" if actor is None else actor.key)

    @property
    def _tags_max(self) -> int:
        return TAGS_MAX if self._features.own_retention else self._limits.tags_per_name_max

    @property
    def index(self) -> int:
        """The index of the log entry whose operation runs."""
        return self._changes.place[0]

    def _has_rules(self, versions: Sequence[Version]) -> bool:
        """Whether the rules of pushes and rollouts can concern a change of these versions."""
        return any(self._rule_rows) or have_lineage(versions)

    def trim(self, name: str, place: Place) -> list[int]:
        """Drop the surplus versions, each as a change from ``place`` on. Return their numbers."""
        dropped = self.drop(name, self.retention.surplus(name), place)
        self.retention.note_applied(name)
        return dropped

    def drop(
        self, name: str, versions: Sequence[Version], place: Place, pointer: bytes = b""
    ) -> list[int]:
        """Drop versions for retention, each as a change from ``place`` on, and return their
        numbers. ``pointer`` is the signed statement of which version is then the newest."""
        going = {one.version: one for one in versions}
        if going:
            history, self._changes.place = self.history(name), place
            left = [one for one in history.kept if one.version not in going]
            # This notes the first change, and the loop notes the others.
            self._replace(name, history, history.highest, left, pointer, drops=True)
            for at, one in enumerate([*going.values()][1:], place[1] + 1):
                self._changes.place = place[0], at
                self._changes.note(name, [one, left[-1]], left[-1:])
        return [*going]

    def set_own_retention(self, name: str, keep: int) -> dict[str, Any]:
        """Set and apply the retention of one name. Raises :class:`NotFound`."""
        if not (history := self.history(name)).kept:
            raise not_found(name, None, history)
        if is_changed := keep != history.keep:
            self.store(name, history._replace(keep=keep))
        return {"changed": is_changed, "dropped": self.trim(name, self._changes.place)}

    def _check_bound(self, wanted: Publish | NewFile, signature: bytes) -> VersionHistory:
        """The history of a bound name. Raises if ``wanted`` cannot be published under it."""
        history = self._reserved(wanted.name)
        newest = history.kept[-1]
        if newest.content == wanted.content:
            naming.require_same(newest, wanted)
            if newest.is_repeated_by(wanted):
                return history
            if not wanted.replace:
                raise Conflict(
                    f"{wanted.name!r} has these files as version {newest.version}, with other "
                    f"metadata; nothing was changed. Publish with replace to make the next version"
                )
        elif not wanted.replace:
            raise Conflict(
                f"{wanted.name!r} is bound to content {newest.content.hex()} as version "
                f"{newest.version}, not to {wanted.content.hex()}; nothing was changed. "
                f"Publish with replace to make it the next version"
            )
        naming.require_next(wanted.name, signature, history)
        self.retention.staying(wanted.name, history, history.highest + 1)
        return history

    def _bind(self, file: NewName, signature: bytes, account: Account) -> dict[str, Any]:
        naming.require_next(file[0], signature, VersionHistory())
        self._require_name(file[0])
        self.bind_one(file, self._changes.place[1], account)
        return bound(file)

    def _require_name(self, name: str) -> None:
        if self._count >= self._limits.files_max:
            raise LimitReached(
                f"{self._count} names, limit {self._limits.files_max}; {name!r} was not published"
            )

    def require_room(self, name: str, version: int, size: int, actor: Actor | None) -> None:
        """Raise :class:`LimitReached` unless ``actor`` can add this version."""
        history, account = self.history(name), self._account_of(actor)
        if not history.kept:
            self._require_name(name)
        newest = history.kept[-1] if history.kept else None
        names = newest is None or (newest.version < version and newest.account != account.id)
        if actor is None or not actor.is_operator or account.operating or account.quota:
            self.accounts.require(account, names, size)  # an operator may have no session yet
        self.retention.staying(name, history, version)

    def require_tags(self, name: str, tags: Sequence[str]) -> None:
        """Raise :class:`LimitReached` unless ``name`` has room for these tags too."""
        count = len({*dict(self.history(name).tags), *tags})
        if count > self._tags_max:
            raise LimitReached(
                f"{name!r} would have {count} tags, limit {self._tags_max}; "
                f"nothing was published. Remove some with 'p2p-cluster untag', or give fewer"
            )

    def add_staged(self, name: str, version: Version, actor: Actor | None) -> None:
        """Add a version that ``actor`` has staged, after :meth:`require_room`."""
        self._add(name, version._replace(account=self._account_of(actor).id))

    def _add(self, name: str, version: Version) -> None:
        """Add a version with a number that was reserved."""
        history = self.history(name)
        after = sorted([*self.retention.staying(name, history, version.version), version])
        self._unseeded.forget(version.content)
        if not history.kept:
            self._removed.forget(name)
            self._files[name] = b""
            self._digest.add("file", name, b"")
            self._names.add(name)
            self._count += 1
            self._note_move(name, None)
        self._replace(name, history, max(history.highest, version.version), after, drops=True)
        if after[-1] is version:
            self.retention.note_applied(name)

    def homes(self, names: Sequence[str]) -> Homes | None:
        """Return the table shard of each of these distinct names, for :meth:`bind`. None means that
        a name exists, was removed or is being pushed, or that the limit is reached."""
        if len(names) > self._limits.files_max - self._count:
            return None
        if self._pushed_names and any(name in self._pushed_names for name in names):
            return None
        if self._removed_names and not self._removed_names.keys().isdisjoint(names):
            return None
        homes = self._files.homes(names)
        return None if any_in(homes, names) else homes

    def is_free(self, name: str) -> bool:
        """Whether ``name`` is new, was not removed, has no push, and the limit is not reached."""
        is_new = name not in self._files and name not in self._pushed_names
        return is_new and name not in self._removed_names and self._count < self._limits.files_max

    def is_new(self, name: str) -> bool:
        """Whether ``name`` has no version."""
        return name not in self._files

    def bind_one(self, file: NewName, position: int, account: Account | None = None) -> None:
        """Publish version 1 of a name for which :meth:`is_free` is true. ``account`` is the
        publisher's."""
        name, content = file[0], file[1]
        (packed,) = self._first_records((file,), (account or self.accounts.nobody,))
        self._files[name] = packed
        self._digest.add("file", name, packed)
        self._names.add(name)
        self._contents.add(content, name)
        self._unseeded.forget(content)
        self._changes.published((name,), (packed,), (position,))
        self._count += 1
        self.versions += 1

    def _first_records(self, files: Sequence[NewName], accounts: Sequence[Account]) -> list[bytes]:
        """Return the record of each new name, and count it for its publisher."""
        packed, pack = [], self._pack
        for at, file in enumerate(files):
            _, content, size, manifest_bytes, piece_bytes, owner, group, signature, about = file
            if id := (account := accounts[at]).id:
                account.names += 1
                account.size += size
            row = 1, content, size, manifest_bytes, piece_bytes, owner, group, signature, id, about
            packed.append(pack((1, (row if about else row_of(row[:UNSIGNED], signature, id),))))
        return packed

    def bind(
        self,
        files: Sequence[NewName],
        homes: Homes,
        positions: Iterable[int],
        accounts: Sequence[Account],
    ) -> None:
        """Publish version 1 of many new names, into the shards that :meth:`homes` returned.

        This is the most frequent change, so each step handles all names at once. ``positions``
        locates the changes in the current entry, and ``accounts`` are the publishers'.
        """
        names, contents = [file[0] for file in files], [file[1] for file in files]
        packed = self._first_records(files, accounts)
        set_each(homes, names, packed)
        self._digest.add_many([*zip(repeat("file"), names, packed)])
        self._names.update(names)
        self._contents.add_many(contents, names)
        if self._unseeded:  # the publisher is about to serve it
            for content in contents:
                self._unseeded.forget(content)
        self._changes.published(names, packed, positions)
        self._count += len(names)
        self.versions += len(names)

    def publish_many(self, wanted: PublishMany, actor: Actor | None = None) -> dict[str, Any]:
        """Publish all files or none. Raises as :meth:`publish`, with the position of the file.

        Each change has a log position of its own.
        """
        count = len(wanted.names)
        index, position = self._changes.place
        homes = None if wanted.meta else self.homes(wanted.names)
        signatures, about = wanted.whole_signatures, self.about(actor)
        described = add_to_wire({}, about, wanted.signer)
        if signatures and not are_for_first_versions(signatures):
            homes = None
        if homes is not None:
            numbers = wanted.sizes, wanted.manifest_bytes, wanted.piece_bytes
            labels = wanted.owners or repeat("", count), wanted.groups or repeat("", count)
            ends = signatures or repeat(b""), repeat(about)
            columns = wanted.names, wanted.content_ids, *numbers, *labels, *ends
            account = self._account_of(actor)
            self.accounts.require(account, count, sum(wanted.sizes))
            new: list[NewName] = [*zip(*columns, strict=False)]
            self.bind(new, homes, range(position, position + count), [account] * count)
            return {"versions": [1] * count, "unchanged": [], **described}
        each = (
            Publish(*file, meta=wanted.meta) if wanted.meta else file for file in wanted.files()
        )
        files = [*zip(each, signatures or repeat(b""), strict=False)]
        self._check_many(files, actor)
        versions, unchanged = [], []
        for at, file in enumerate(files):
            self._changes.place = index, position + at
            done = self.publish(*file, actor)
            versions.append(done["file"]["version"])
            if not done["created"]:
                unchanged.append(at)
        return {"versions": versions, "unchanged": unchanged, **described}

    def _check_many(
        self, files: Sequence[tuple[Publish | NewFile, bytes]], actor: Actor | None
    ) -> None:
        """Raise if one of ``files``, each with its signature, cannot be published."""
        new = sum(file.name not in self._files for file, _ in files)
        if self._count + new > self._limits.files_max:
            raise LimitReached(
                f"{self._count} names and {new} more, limit {self._limits.files_max}; none was "
                f"published"
            )
        account, names, size = self._account_of(actor), new, sum(file.size for file, _ in files)
        for at, (file, signature) in enumerate(files):
            try:
                if file.name in self._files:
                    newest = self._check_bound(file, signature).kept[-1]
                    if newest.is_repeated_by(file):
                        size -= file.size
                    else:
                        names += newest.account != account.id
                else:
                    naming.require_next(file.name, signature, self._reserved(file.name))
            except (Conflict, LimitReached, BadRequest) as error:
                raise type(error)(f"file {at} of {len(files)}: {error.message}") from None
        self.accounts.require(account, names, size)

    def remove(self, wanted: Remove) -> dict[str, Any]:
        """Remove one version, or a name with all its versions. Raises :class:`NotFound` or
        :class:`Outdated`."""
        name, version = split_version(wanted.name)
        history = self.history(name)
        kept = history.kept
        removed = kept if version is None else [r for r in kept if r.version == version]
        if not removed:
            raise not_found(name, version, history)
        if wanted.listed is not None:
            listed = {*wanted.listed} - {removed[-1].version}  # that record has the present tags
            known = [one.version for one in removed if one.version in listed]
            removed = [one for one in removed if one.version not in listed]
            if len(removed) > RECORDS_MAX:
                return {"removed": [], "too_many": True}
        remaining = [] if version is None else [r for r in kept if r.version != version]
        if remaining and wanted.pointer:
            signed = name, wanted.pointer
            naming.require_signed(*signed, remaining[-1].version, history.signed_ms)
        self._replace(name, history, history.highest, remaining, wanted.pointer)
        reply = {"removed": history.to_wire(name, removed)}
        return {**reply, "listed": known} if wanted.listed else reply

    def take_away(self, name: str, versions: Sequence[int], place: Place) -> int:
        """Remove these unseeded versions if they may go, and return the number of changes.

        Each is a change of its own from ``place`` on. If no version is left, there is one change.
        """
        index, position = place
        history = self.history(name)
        may_go = self.retention.may_go(name, Pressure.ROOM)
        going = [version for version in versions if version in may_go]
        if len(going) == len(history.kept):
            self._changes.place = place
            self._replace(name, history, history.highest, [])
            return 1
        for at, version in enumerate(going):
            self._changes.place = index, position + at
            remaining = [record for record in history.kept if record.version != version]
            self._replace(name, history, history.highest, remaining)
            history = self.history(name)
        return len(going)

    def tag(self, wanted: Tag, *, by_push: bool = False) -> dict[str, Any]:
        """Point a tag at a version. Raises :class:`NotFound`, :class:`Conflict`, :class:`Outdated`
        or :class:`LimitReached`."""
        name, tag = wanted.name, wanted.tag
        history = self.history(name)
        version = history.require(name, wanted.version)
        before = history.tagged(tag)
        naming.require_expected(wanted, before)
        if before == version.version:
            return {"file": version.to_wire(name, history.tags), "before": before, "changed": False}
        if not before and len(history.tags) >= self._tags_max:
            raise LimitReached(
                f"{name!r} has {len(history.tags)} tags, limit {self._tags_max}; "
                f"{tag!r} was not added"
            )
        after_ms = time_of(history.pointer(tag))
        naming.require_signed(f"{name}@{tag}", wanted.pointer, version.version, after_ms)
        tags = with_pair(history.tags, tag, version.version)
        kept = history.kept
        if wanted.pointers or self._has_rules(kept):
            kept = self._rules.tag_moved(history, wanted, version.version, by_push)
        left = VersionHistory(history.highest, kept, tags, history.pointers, history.keep)
        self.store(name, left.with_pointers({tag: wanted.pointer}))
        self._note_move(f"{name}@{tag}", history.find(before))
        self._changes.tagged(TAGGED, history.kept[-1].version, name, version, tag)
        return {"file": version.to_wire(name, tags), "before": before, "changed": True}

    def untag(self, wanted: Untag) -> dict[str, Any]:
        """Remove a tag. Raises :class:`NotFound` or :class:`Conflict`."""
        name, tag = wanted.name, wanted.tag
        history = self.history(name)
        version = history.require(name, tag)
        naming.require_expected(wanted, version.version)
        tags = with_pair(history.tags, tag, None)
        self.store(name, history._replace(tags=tags).with_pointers({}))
        self._note_move(f"{name}@{tag}", version)
        self._changes.tagged(UNTAGGED, history.kept[-1].version, name, version, tag)
        record = version.record(name, tags, history.pointer(tag))
        return {"file": record.to_wire()}

    def _note_move(self, reference: str, former: Version | None) -> None:
        if self._features.backup_contents and former is not None:
            self.backed_up.moved(reference, former.content, self.index)
        elif self._features.young_references:
            self.backed_up.created(reference, self.index)

    def store(self, name: str, history: VersionHistory) -> None:
        """Store the history of ``name``, which must be bound. This records no change for watches,
        and updates no index."""
        before, self._files[name] = self._files[name], self._written.pack(name, history)
        self._digest.replace("file", name, before, self._files[name])

    def _replace(
        self,
        name: str,
        history: VersionHistory,
        highest: int,
        after: list[Version],
        pointer: bytes = b"",
        *,
        drops: bool = False,
    ) -> None:
        """Replace the versions of the existing ``name`` by ``after``, and drop the tags of removed
        versions. ``pointer`` is the signed statement of which version is now the newest. ``drops``
        says that retention is the cause."""
        before = history.kept
        kept = self._rules.replaced(name, before, after) if self._has_rules(after) else after
        gone, new = list[Version](), after[len(before) :]
        if after[: len(before)] != before:
            gone, new = without(before, numbers_of(after)), without(after, numbers_of(before))
        if after:
            tags = history.tags
            if gone:
                stay = map(numbers_of(after).__contains__, map(itemgetter(1), tags))
                tags = tuple(compress(tags, stay))
            left = VersionHistory(highest, kept, tags, history.pointers, history.keep)
            if pointer or history.pointers:
                if after[-1].version == before[-1].version:
                    pointer = pointer or history.pointer()
                left = left.with_pointers({"": pointer})
            self.store(name, left)
        else:
            if self._features.continued_numbers:
                self._removed.add(name, self._reserved(name), self.wall_ms)
            self._digest.remove("file", name, self._files[name])
            del self._files[name]
            self._count -= 1
            self._names.remove(name)
        if before and after and before[-1].version != after[-1].version:
            self._note_move(name, before[-1])
        self._changes.note(name, before, after)
        self.versions += len(after) - len(before)
        self._recount(-1, before, gone)
        self._recount(1, after, new)
        for content in _contents_only_of(gone, after):
            if self._contents.remove(content, name):
                self._unseeded.forget(content)
                self.retention.note_unnamed(content, name, is_dropped=drops)
        for content in _contents_only_of(new, before):
            self._contents.add(content, name)

    def _recount(self, sign: int, versions: Sequence[Version], changed: Sequence[Version]) -> None:
        """Charge the publishers for the ``changed`` ones among a name's ``versions``, and for its
        newest one. A ``sign`` of -1 takes that back."""
        for one in changed:
            if one.account:
                self.accounts.charge(one.account, sign * (one is versions[-1]), sign * one.size)
        if versions and versions[-1].account and not (changed and changed[-1] is versions[-1]):
            self.accounts.charge(versions[-1].account, sign, 0)

    # -- reads ------------------------------------------------------------------------------------

    def by_name(self, text: str) -> FileRecord:
        """The record of ``name`` (newest version), ``name@vN`` or ``name@tag``. Raises
        :class:`NotFound`."""
        name, wanted = split_reference(text)
        return self.history(name).record(name, wanted)

    def by_name_or_staged(self, text: str) -> FileRecord:
        """Return the record that a reference names, where ``name@vN`` may also be a staged version.
        Raises :class:`NotFound`."""
        try:
            return self.by_name(text)
        except NotFound:
            staged = self._staged.running(*split_reference(text)) if self._pushed_names else None
            if staged is None:
                raise
            return staged.record()

    def is_staged(self, text: str) -> bool:
        """Whether ``name@vN`` is staged, and not published."""
        if not self._pushed_names:
            return False
        name, wanted = split_reference(text)
        if not isinstance(wanted, int) or self._staged.running(name, wanted) is None:
            return False
        return not self.history(name).has(wanted)

    def staged_with(self, content: bytes, sees: View | None = None) -> list[FileRecord]:
        """Return the staged versions with ``content`` whose names the caller may see."""
        if not self._pushed_names:
            return []
        found = (one.record() for one in self._staged.running_with(content))
        return [one for one in found if sees is None or sees(one.name)]

    def next_version(self, name: str) -> tuple[int, int]:
        """The number of the next version of ``name``, and the time of its newest signature."""
        history = self._reserved(name)
        return history.highest + 1, history.signed_ms

    def names_after(self, name: str, limit: int) -> list[str]:
        """Up to ``limit`` names after ``name`` in order; from the first if ``name`` is empty."""
        return list(islice(self._names.after(name or None), limit))

    def names_of(self, content: bytes, limit: int) -> list[str]:
        """The first names of ``content`` in order."""
        return list(islice(self._contents.names_of(content), limit))

    def versions_of(self, name: str) -> Sequence[Version]:
        """The kept versions of ``name``, oldest first."""
        return self.history(name).kept

    def records_of(self, name: str) -> list[FileRecord]:
        """The kept versions of ``name`` as records, oldest first."""
        history = self.history(name)
        records = [one.record(name, history.tags) for one in history.kept]
        if pointer := history.pointer():
            records[-1] = replace(records[-1], pointer=pointer)
        return records

    def _reserved(self, name: str) -> VersionHistory:
        """Return the history of ``name``, counting the version numbers that pushes have reserved as
        used."""
        history = self.history(name)
        highest = self._staged.highest(name) if name in self._pushed_names else 0
        return history._replace(highest=highest) if highest > history.highest else history

    def history(self, name: str) -> VersionHistory:
        """Return the versions and tags of ``name``. They are empty if it is not published."""
        packed = self._files.get(name)
        return self._removed.history(name) if packed is None else self._written.unpack(name, packed)

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``files``: (name, packed versions and tags), sorted by
        name."""
        rows = "files", "file", itemgetter(1), self._rows_after
        files = Table(*rows, check_files, self.load, all_rows, self._many_after)
        return files, *self.retention.dropped.tables(), self._removed.table()

    def _rows_after(self, name: str | None) -> Iterator[tuple[str, Row]]:
        for found in self._names.after(name):
            yield found, (found, self._files[found])

    def _many_after(self, name: str | None, most: int) -> tuple[list[str], list[Row]]:
        names = [*islice(self._names.after(name), most)]
        return names, [*zip(names, get_each(self._files.homes(names), names), strict=True)]

    def load(self, rows: Iterable[tuple[str, bytes]]) -> None:
        """Load rows of a snapshot, in order, into an empty registry."""
        for name, packed in rows:
            self._names.add(name)
            self._files[name] = packed
            self._count += 1
            self._digest.add("file", name, packed)
            versions = msgpack.unpackb(packed)[1]
            self.versions += len(versions)
            for row in versions:
                if len(row) > ACCOUNT_AT and row[ACCOUNT_AT]:
                    self.accounts.charge(row[ACCOUNT_AT], row is versions[-1], row[2])
            for content in dict.fromkeys(row[1] for row in versions):
                self._contents.add(content, name)


def _contents_only_of(versions: Sequence[Version], others: Sequence[Version]) -> list[bytes]:
    """Return each content of ``versions`` once and in order, unless one of ``others`` has it."""
    known = set(map(itemgetter(1), others if versions else ()))
    return [*dict.fromkeys(one.content for one in versions if one.content not in known)]
