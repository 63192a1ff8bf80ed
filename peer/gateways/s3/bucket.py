"""The cluster's names as the keys of one bucket.

Listings show each name in its newest version. Tags and older versions appear below a prefix with
``@``, and a content id only below itself.
"""

from __future__ import annotations

import hashlib
import heapq
import logging
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from peer.content.tree import is_one_file
from peer.gateways.access import Access
from peer.gateways.holds import Hold, Holds, VersionGone, is_dropped, is_freed
from peer.gateways.polls import Ask
from peer.gateways.reader import AgentReader
from peer.gateways.references import divisions
from peer.gateways.s3.calls import KEYS_MAX, ListObjects
from peer.gateways.s3.listing import Entry, Object, Prefix, common_prefix, in_key_order
from peer.gateways.s3.manifests import Manifests
from peer.reading.index import Index
from peer.trackers import Trackers
from peer.transfer.download.errors import NoSource
from peer.transfer.download.request import Resolved
from tracker_raft.errors import BadRequest, Forbidden, NotFound, Unavailable
from tracker_raft.protocol.fields import NAME_BYTES_MAX, check_text, parse_content_hex
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.checks import is_plain_path

_LAST: Final = "\U0010ffff"

_log = logging.getLogger(__name__)


class ResolvedKey(NamedTuple):
    reference: str
    path: str
    hold: Hold
    is_local: bool
    """Whether the reference was resolved without the trackers, because none answered or it is a
    content id. A name that is only bound counts too."""
    record: FileRecord | None
    """The trackers' record of the version that is served, or None once the reference points to
    another version."""
    is_unconfirmed: bool = False
    """Whether this host stood in for trackers that did not answer."""

    def object(self, path: str, size: int) -> Object:
        key = f"{self.reference}/{path}" if path else self.reference
        return Object(key, size, _tag(self.hold.content, path), self.hold.modified_s)


def version_gone(reference: str) -> VersionGone:
    return VersionGone(
        f"the version of {reference!r} that this load was reading has been dropped. Begin again to "
        f"get the present one; a tag of your own keeps a version for a long load"
    )


def _tag(content: bytes, path: str) -> str:
    """Return the ETag of a file. It ends in ``-1``, because clients would take 32 digits without a
    suffix for an MD5, and compare it."""
    return f'"{hashlib.sha256(content + path.encode()).hexdigest()[:32]}-1"'


def _may_begin_name(text: str) -> bool:
    try:
        check_text("prefix", text, NAME_BYTES_MAX)
    except BadRequest:
        return False
    return "@" not in text


class Bucket:
    """The cluster's names as an S3 bucket, as one request sees them.

    ``load`` identifies the requests that stay on one version (:mod:`holds`). ``access`` limits what
    the caller may read, and is None for the agent's user. The methods pass on the errors of
    trackers and fetches.
    """

    def __init__(
        self,
        reader: AgentReader,
        trackers: Trackers,
        holds: Holds,
        manifests: Manifests,
        load: str,
        access: Access | None,
    ) -> None:
        self._reader, self._trackers, self._holds = reader, trackers, holds
        self._load, self._access = load, access
        self._manifests = manifests
        self.held_back: Resolved | None = None
        """A reference of this request that resolved to the version that this host runs instead of
        the tag's version, if any."""

    def find(self, key: str, ask: Ask) -> tuple[ResolvedKey, Object]:
        """Resolve an S3 key to its version and object. Raises :class:`NotFound` and
        :class:`Forbidden`."""
        place = self._place(key, ask)
        self._holds.note(place.hold, place.path, ask)
        size = self._index(place).file(place.path).size
        return place, place.object(place.path, size)

    def entries(self, call: ListObjects) -> Iterator[Entry]:
        """Return the objects and prefixes of a listing in key order, for
        :func:`~peer.gateways.s3.listing.page`. Raises :class:`Forbidden`."""
        opened = () if self._access is None else self._access.opened
        if not (self._may_read(call.prefix) or any(one.startswith(call.prefix) for one in opened)):
            raise self._denied()
        return self._below(call.prefix, call)

    def _may_read(self, text: str) -> bool:
        return self._access is None or self._access.is_opened(text)

    def _denied(self) -> Forbidden:
        return Forbidden(
            "only the agent's user may read this; 'agent --s3-names PREFIX' opens names"
        )

    def _place(self, key: str, ask: Ask = Ask.LISTING) -> ResolvedKey:
        if not self._may_read(key):
            raise self._denied()
        if not is_plain_path(key):
            raise NotFound("a key must have no empty, '.' or '..' segment")
        found, path = self._resolve(key)
        if not self._may_read(found.asked):  # a shorter name than the opened one
            raise NotFound(
                "no published name, version or tag matches; 'p2p-cluster ls' lists the names"
            )
        # After a return, the server must not load the failed version again.
        is_held_back = found.tag_version is not None
        is_polled = self._holds.is_poll_due(self._load, found.asked, path, ask)
        hold = self._holds.keep(
            self._load,
            found.asked,
            found.content,
            overrides=is_held_back or (is_polled and found.age_s is None),
            record=None if is_held_back else found.record,
        )
        if hold.content != found.content and not found.is_local and self._is_gone(hold.content):
            self._holds.end(hold, path)
            raise version_gone(found.asked)
        record = found.record if found.content == hold.content else None
        if is_held_back:
            self.held_back = found
        is_local = found.is_local or found.record is None
        return ResolvedKey(found.asked, path, hold, is_local, record, found.age_s is not None)

    def _resolve(self, key: str) -> tuple[Resolved, str]:
        """A load keeps its version anyway, so it does not wait long for silent trackers. Many
        clients would give up first."""
        if any(self._holds.find(self._load, one) for one, _ in divisions(key)):
            with suppress(Unavailable):
                found, path = self._reader.resolve(key, or_bound=True, is_hurried=True)
                if found.age_s is None or self._holds.find(self._load, found.asked):
                    return found, path
        return self._reader.resolve(key, or_bound=True)

    def _is_gone(self, content: bytes) -> bool:
        # With identity, the agent fetches only contents that have a name.
        is_out_of_reach = is_freed if self._trackers.identity is None else is_dropped
        return not self._reader.is_stored(content) and is_out_of_reach(self._trackers, content)

    def _index(self, place: ResolvedKey, *, is_hurried: bool = False) -> Index:
        content = place.hold.content
        try:
            return self._manifests.index(content) if is_hurried else self._reader.index(content)
        except NoSource as error:
            _log.info("no manifest for %r: %s", place.reference, error)
        raise NoSource(
            f"no peer sent the list of files of {place.reference!r}; share it again, or check "
            f"that this host can reach its peers"
            + ". Else remove it, or list only other names"
            * is_hurried
        )

    def _listed_index(self, place: ResolvedKey, call: ListObjects) -> Index:
        """Return the file index of a version for a listing. Without it the listing fails, because
        ``sync --delete`` would delete what it omits."""
        is_alone = f"{call.prefix}/".startswith(f"{place.reference}/")
        return self._index(place, is_hurried=not is_alone)

    def _below(self, prefix: str, call: ListObjects) -> Iterator[Entry]:
        """Return the entries below ``prefix`` in key order. They include both a name's files and
        the longer names below it."""
        directory, place = prefix.rpartition("/")[0], None
        if directory and self._may_read(directory):
            try:
                place = self._place(directory)
            except NotFound:
                if "@" in directory and is_plain_path(directory):
                    raise  # a missing tag is not an empty directory
            except BadRequest:
                pass
        files = iter(()) if place is None else self._files(place, prefix, call)
        if "@" not in directory and place is not None and place.is_unconfirmed:
            below = f"{directory}/"
            if self._holds.has_shown(below) or self._reader.has_names_below(below):
                raise Unavailable(
                    f"no tracker answers, so the names below {below!r} would be missing. List "
                    f"NAME@TAG/ instead, or try again later"
                )
            return files
        if "@" in directory or (place is not None and parse_content_hex(place.reference)):
            return files
        if "@" in prefix:
            named = self._references(prefix, call)
        else:
            named = in_key_order(self._names(prefix, call))
        return heapq.merge(self._entered(named, call), files, key=lambda one: one.key)

    def _files(self, place: ResolvedKey, prefix: str, call: ListObjects) -> Iterator[Entry]:
        top = f"{place.reference}/"
        if call.after[: len(top)] > top:
            return
        index = self._listed_index(place, call)
        if index.is_file:
            return
        is_exact = place.is_local or "@" in place.reference
        longer = set() if is_exact else self._names_below(prefix.rpartition("/")[0])
        after = call.after[len(top) :] if call.after.startswith(top) else ""
        for path, file in index.walk(prefix[len(top) :], after=after, delimiter=call.delimiter):
            if not (longer and self._is_hidden(top + path, longer)):
                self._holds.note(place.hold, path, Ask.LISTING)
                yield Prefix(top + path) if file is None else place.object(path, file.size)

    def _names_below(self, directory: str) -> set[str]:
        found, after = set[str](), ""
        if not _may_begin_name(f"{directory}/"):
            return found
        while True:
            page = self._trackers.list(f"{directory}/", after=after, limit=KEYS_MAX)
            found.update(record.name for record in page.files)
            if not page.more:
                return found
            after = page.files[-1].name

    def _is_hidden(self, key: str, longer: set[str]) -> bool:
        """Whether a read of ``key`` would go to one of the ``longer`` names."""
        for reference, _ in divisions(key):
            if reference in longer:
                return True
            if reference.partition("@")[0] in longer:
                with suppress(NotFound, BadRequest):
                    self._reader.look_up(reference)
                    return True
        return False

    def _entered(self, entries: Iterator[Entry], call: ListObjects) -> Iterator[Entry]:
        for entry in entries:
            if isinstance(entry, Object) or common_prefix(entry.key, call):
                yield entry
            elif entry.key >= call.after[: len(entry.key)]:
                yield from self._below(entry.key, call)

    def _top(self, reference: str, call: ListObjects) -> Entry:
        place = self._place(reference)
        if place.record is not None:  # no peer may have the manifest of an old version
            size, is_file = place.record.size, is_one_file(place.record)
        else:
            index = self._listed_index(place, call)
            size, is_file = index.manifest.size, index.is_file
        if not is_file:
            return Prefix(f"{reference}/")
        self._holds.note(place.hold, "", Ask.LISTING)
        return place.object("", size)

    def _references(self, prefix: str, call: ListObjects) -> Iterator[Entry]:
        name, found = prefix.partition("@")[0], set[str]()
        with suppress(NotFound, BadRequest):
            for record in self._trackers.versions(name):
                found |= {record.versioned, *(f"{name}@{tag}" for tag, _ in record.tags)}
        return in_key_order(
            (one, self._top(one, call)) for one in sorted(found) if one.startswith(prefix)
        )

    def _names(self, prefix: str, call: ListObjects) -> Iterator[tuple[str, Entry]]:
        """Yield each readable name that begins with ``prefix``, with its object or folder in the
        listing."""
        for record in self._reader.as_linked(self._records(prefix, call.after)):
            name = record.name
            if not self._may_read(name):
                continue
            if (slash := name.find("/", len(prefix))) >= 0:
                yield name, Prefix(name[: slash + 1])
            elif self._holds.find(self._load, name):
                yield name, self._top(name, call)
            elif is_one_file(record):  # no hold begins: nothing has checked its signature
                modified_s = self._holds.modified_s(name, record.content, record)
                yield name, Object(name, record.size, _tag(record.content, ""), modified_s)
            else:
                yield name, Prefix(f"{name}/")

    def _records(self, prefix: str, after: str) -> Iterator[FileRecord]:
        """Yield the records of the names below ``prefix`` that have keys past ``after``, in order.
        Only some names of each subdirectory are included."""
        if not _may_begin_name(prefix):
            return
        after = after[:NAME_BYTES_MAX]
        while after and not _may_begin_name(
            after.replace("@", "")
        ):  # the trackers refuse such a marker
            after = after[:-1]
        if after.startswith(prefix):
            after = prefix + after[len(prefix) :].partition("/")[0]
            for end in range(max(len(prefix), 1), len(after) + 1):
                # The keys of the name 'a' follow 'a.txt'.
                if after[end : end + 1] < "/" and "@" not in after[:end]:
                    first = self._trackers.list(after[:end], limit=1).files
                    yield from (one for one in first if one.name == after[:end])
        while True:
            page = self._trackers.list(prefix, after=after, limit=KEYS_MAX)
            yield from page.files
            if not page.more:
                return
            after = page.files[-1].name
            past = after[: after.find("/", len(prefix)) + 1] + _LAST
            if past != _LAST and len(past.encode()) <= NAME_BYTES_MAX and self._may_read(after):
                after = max(after, past)
