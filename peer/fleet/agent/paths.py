"""Keeps a link for each name that is placed on this host (:mod:`peer.fleet.store.local.directory`).

Jobs open a placed name by its path, even without trackers or after a power cut. They must always
find one whole version there. So each version has a path that never changes, and a switch replaces
only the link to it. A *binding* records on disk which version the name stands for.

Rules
-----
* The data, the version's path and the binding are durable before a link switches. The link is
  durable before :meth:`PlacedPaths.switch` returns.
* A call for one name costs the same however many names there are, and its failure affects no other.
* A link is removed when the trackers no longer place its name. All links stay while the trackers
  are absent, and while no agent runs.
* Before a link moves forward, everything that its way back needs is on disk
  (:mod:`peer.fleet.store.local.link_history`). On the way back, the other writes may come later.
"""

from __future__ import annotations

import logging
import math
import threading
from collections import deque
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.content.manifest import parents_of
from peer.files.destination import explained
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.store.local.bindings import Bindings, bindings_for
from peer.fleet.store.local.directory import PATHS, Readers, prepare
from peer.fleet.store.local.link_history import LinkHistory, key_of
from peer.fleet.store.local.links import VERSIONS, Links, link_of
from peer.fleet.store.local.trees import inside
from peer.fleet.store.local.versions import VersionPaths
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import (
    BadRequest,
    LocalError,
    NotFound,
    OutcomeUnknown,
    P2PError,
    Unavailable,
)
from tracker_raft.protocol.records import FileRecord

LOOK_S: Final = 2.0
""":meth:`PlacedPaths.tend` runs at this interval while paths may have changed
(:mod:`peer.fleet.agent.tending`)."""
LINKS_A_PASS: Final = 16
OTHERS_A_PASS: Final = 4
"""A pass checks this many broken links, and this many paths without a link. Few suffice, because
the ``path`` command checks a path itself before it prints it."""
ENTRIES_A_LOOK: Final = 32
"""A path that has more files and directories than this counts as several paths."""
PRUNE_S: Final = 3600.0
ASK_S: Final = 2.0

_log = logging.getLogger(__name__)


class _Round[T]:
    """Cycles through ``items()``, and checks a few of them in each call."""

    def __init__(self, items: Callable[[], Iterable[T]], look: Callable[[T], int]) -> None:
        """Set up the cycle. ``look`` checks one item, and returns how many files and directories it
        has examined."""
        self._items, self._look = items, look
        self._left = deque[T]()
        self.owed = 0
        """The cycles that must end before each item was checked since :meth:`owe`."""

    def owe(self) -> None:
        self.owed = 2 if self._left else 1

    def advance(self, looks: int) -> float:
        """Check the next items until ``looks`` are used up, and return how many were used."""
        if not self._left:
            self._left.extend(self._items())
        taken = 0.0
        while self._left and taken < looks:
            taken += max(self._look(self._left.popleft()) / ENTRIES_A_LOOK, 1)
        if self.owed and not self._left:
            self.owed -= 1
        return taken


class PlacedPaths:
    """Manages the links in ``directory``. Any thread may call its methods.

    ``cluster`` returns the cluster of the bindings. ``ask`` looks an unplaced reference up at the
    trackers, because its binding must end if the name was removed or closed.

    Raises :class:`LocalError` if ``directory`` cannot be used.
    """

    def __init__(
        self,
        store: ContentStore,
        cluster: Callable[[], Collection[str]],
        directory: Path | None = None,
        readers: Readers | None = None,
        *,
        ask: Callable[[str], object] | None = None,
    ) -> None:
        self._store, self._cluster, self._ask = store, cluster, ask
        self._readers = readers or Readers()
        self.directory = prepare(store.directory, directory, self._readers, store.disk)
        if (barrier := self._readers.barred_at(self.directory)) is not None:
            _log.warning(
                "other users cannot pass %s, so only containers that mount %s can read it; name "
                "another directory with --paths",
                barrier,
                self.directory,
            )
        self._versions = VersionPaths(store)
        self._bindings = Bindings(store.directory, store.disk)
        self._links = Links(self.directory, store.disk)
        self._history = LinkHistory(store.directory, store.disk)
        self._lock = threading.Lock()
        """A thread holds this while it changes a link."""
        with explained(f"read {self.directory}"):
            self._shown = self._links.all()
            """The id of the content that each link leads to."""
            keys = self._history.keys()
            self._limited = {
                link: ""
                for link in self._shown
                if key_of(link) in keys and self._history.is_limited(link)
            }
            """The links whose hosts take turns to switch. Each maps to its reference, or to ""
            until the trackers answer."""
        self._orphans = keys - set(map(key_of, self._shown))
        """The keys of the link histories whose link may no longer exist."""
        self._unrecorded: dict[str, str] = {}
        """This maps each link whose history is out of date to its reference."""
        self._unbound: dict[str, tuple[str, FileRecord]] = {}
        """The links that have moved back to an earlier version whose binding is not on disk yet."""
        self._placed: dict[str, str] = {}
        """This maps each reference that the trackers place here to its link."""
        self._knows_placed = False
        self._calls: dict[str, object] = {}
        """This identifies the latest call of :meth:`switch` for each link."""
        self._surplus = set[str]()
        """These links are no longer placed, and must be removed."""
        self._unplaced = set[str]()
        self._problems: dict[str, str] = {}
        self._warned: dict[object, str] = {}
        self._prune_at_s = -math.inf
        self._has_failed = False
        """Whether a check or a write has failed since :meth:`check_all`."""
        self.on_change: Callable[[], object] = lambda: None
        """This is called when a link has changed, or :meth:`tend` has work left to do."""
        self._rounds = (
            (_Round(lambda: sorted(self._problems), self._look_at_link), OTHERS_A_PASS),
            (_Round(lambda: sorted(self._shown), self._look_at_link), LINKS_A_PASS),
            (_Round(self._all_versions, self._look_at_version), OTHERS_A_PASS),
        )

    # -- one name ---------------------------------------------------------------------------------

    def prepare(self, reference: str, record: FileRecord) -> None:
        """Make a version and its path durable. The link does not move.

        Raises :class:`NotFound` unless the store has all of it, and :class:`LocalError`.
        """
        link_of(reference)  # refuses a name that can have no link
        self._prepare_directory()
        self._versions.secure(record.content)

    def switch(self, reference: str, record: FileRecord, *, back: bool = False) -> None:
        """Move the link and the binding to this version, whether it is newer or older.

        This includes :meth:`prepare`, and raises the same errors. It also raises if a later call
        switches or removes the name before this one has moved the link.

        ``back`` marks a return or a rollback. That needs no room on the disk if it leads to one of
        the link's last versions.
        """
        try:
            self._switch(reference, record, back=back)
        finally:
            self.on_change()

    def _switch(self, reference: str, record: FileRecord, *, back: bool) -> None:
        link, call = link_of(reference), object()
        with self._lock:
            self._calls[link] = call
            before = self._shown.get(link)
        self.prepare(reference, record)
        if before is not None and before != record.content:
            self._versions.date_after(record.content, before)
        with self._lock, explained(f"switch the path of {reference}"):
            if self._calls.get(link) is not call:
                raise LocalError(f"{reference} has changed while v{record.version} was prepared")
            is_unwritten = link in self._unrecorded or link in self._unbound
            if back or (is_unwritten and self._shown.get(link) == record.content):
                self._go_back(link, reference, record)
            else:
                moves = self._shown.get(link) not in (None, record.content)
                if moves or link in self._limited or key_of(link) in self._orphans:
                    self._record(link, reference, record)
                self._bindings.secure(reference, record, self._cluster())
                self._unbound.pop(link, None)
                self._set(link, record.content)
            self._problems.pop(link, None)

    def _go_back(self, link: str, reference: str, record: FileRecord) -> None:
        with suppress(OSError, LocalError):  # tend repeats it, and says why it cannot
            self._record(link, reference, record)
        self._unrecorded[link] = reference  # a spare link is used up
        self._set(link, record.content, self._history.place(link))
        self._unbound[link] = reference, record
        try:
            self._bind(link)
        except LocalError:
            with suppress(LocalError):  # another disk may take it
                self._bindings.remember(reference, record, self._cluster())

    def _bind(self, link: str) -> None:
        reference, record = self._unbound[link]
        if self._shown.get(link) == record.content:
            self._bindings.secure(reference, record, self._cluster())
        del self._unbound[link]

    def _record(self, link: str, reference: str, coming: FileRecord | None = None) -> None:
        """Write the history of a link, with the version that it has and the one that is coming."""
        cluster, shown = self._cluster(), self._shown.get(link)
        if shown is None:
            self._orphans.add(key_of(link))  # the link may never come
        new = [] if coming is None else [bindings_for(reference, coming, cluster)[-1]]
        known = [one for one in self._history.versions(link) if one.record.content == shown]
        if known:
            new += known
        elif reference and (record := self.record(reference)) is not None:
            new.append(bindings_for(reference, record, cluster)[-1])
        contents: set[bytes] = {one.record.content for one in self._history.add(link, new)}
        self._history.set_limited(link, link in self._limited)
        if shown is not None:
            contents.add(shown)
        self._links.keep_spares(link, contents, self._history.place(link))
        self._history.sync(link)

    def _set(self, link: str, content: bytes, spares: Path | None = None) -> None:
        try:
            if spares is not None:
                self._links.use_spares(link, content, spares)
            self._links.set(link, content)
        except OSError:
            with suppress(OSError):  # the first error says more
                if self._links.get(link) == content:  # only a later step has failed
                    self._show(link, content)
                elif link not in self._shown:
                    self._links.remove(link)  # the directories that were made for it
            raise
        self._show(link, content)

    def current(self, reference: str) -> bytes | None:
        """Return the content that the link of ``reference`` leads to."""
        try:
            return self._shown.get(link_of(reference))
        except BadRequest:  # switching it gives the reason
            return None

    def is_placed(self, reference: str) -> bool | None:
        """Return whether ``reference`` has a link or will get one. None means that it has none, and
        the trackers have not answered yet."""
        if self._knows_placed:
            return reference in self._placed
        return None if self.current(reference) is None else True

    def record(self, reference: str) -> FileRecord | None:
        """Return the version that the reference's link leads to. Raises :class:`LocalError`."""
        content = self.current(reference)
        if content is None:
            return None
        return self._bindings.version_of(reference, content, self._cluster())

    def path_of(self, content: bytes) -> Path:
        """Return the path of a prepared version. The path never changes."""
        return self.directory / VERSIONS / content.hex()

    def problem(self, reference: str) -> str | None:
        """Return why the link of ``reference`` is broken, if :meth:`tend` has found it so."""
        return self._problems.get(link_of(reference)) if self._problems else None

    def _show(self, link: str, content: bytes) -> None:
        self._surplus.discard(link)
        self._orphans.discard(key_of(link))
        before, self._shown[link] = self._shown.get(link), content
        if before not in (None, content):
            self._versions.touch(before)  # jobs may still read it, so it is evicted last

    # -- all names --------------------------------------------------------------------------------

    def contents(self) -> set[bytes]:
        """Return the contents that links lead to. They must stay in the store."""
        return set(self._shown.copy().values())

    def retain(self, references: Collection[str]) -> None:
        """Keep the links of these references, and remove all others. This raises nothing."""
        with self._lock:
            before, placed = self._placed, {}
            for reference in references:
                with suppress(BadRequest):  # switching it gives the reason
                    placed[reference] = before.get(reference) or link_of(reference)
            self._placed, self._knows_placed = placed, True
            self._unplaced.update(before.keys() - self._placed.keys())
            links = set(self._placed.values())
            self._calls = {link: call for link, call in self._calls.items() if link in links}
            self._surplus = self._shown.keys() - links
            self._remove_surplus()
            self._remove_orphans()
        self.on_change()

    def limit(self, references: Collection[str]) -> None:
        """Record that these references are paced, so that jobs get the versions of their links.
        This raises nothing, because :meth:`tend` repeats what has failed."""
        with self._lock:
            before, self._limited = self._limited, {}
            for reference in references:
                with suppress(BadRequest):  # switching it gives the reason
                    self._limited[link_of(reference)] = reference
            for link in before.keys() ^ self._limited.keys():
                self._unrecorded[link] = self._limited.get(link) or before[link]
            self._catch_up()
        self.on_change()

    def _catch_up(self) -> None:
        """Write the histories and bindings that existing links still lack."""
        for link in sorted({*self._unrecorded, *self._unbound}):
            try:
                with explained(f"record the versions of the path {link}"):
                    if link in self._unrecorded and link in self._shown:
                        if link not in self._limited:  # first, because it needs no room
                            self._history.set_limited(link, False)
                        self._record(link, self._unrecorded[link])
                    self._unrecorded.pop(link, None)
                    if link in self._unbound:
                        self._bind(link)
            except P2PError as error:
                self._warn(key_of(link), error)
            else:
                self._warned.pop(key_of(link), None)

    def _remove_orphans(self) -> None:
        for key in sorted(self._orphans):
            try:
                with explained("remove the spare hard links of a path"):
                    self._history.remove(key)
            except P2PError as error:
                self._warn(key, error)
            else:
                self._orphans.remove(key)
                self._warned.pop(key, None)

    def _remove_surplus(self) -> None:
        for link in sorted(self._surplus):
            try:
                with explained(f"remove the path {link}"):
                    self._links.remove(link)
            except P2PError as error:
                self._warn(link, error)
            else:
                self._surplus.remove(link)
                self._orphans.add(key_of(link))
                self._versions.touch(self._shown.pop(link))
                self._problems.pop(link, None)
                self._warned.pop(link, None)

    # -- what others do to the paths --------------------------------------------------------------

    def watched(self, most: int) -> set[str] | None:
        """Return the paths in which the damage shows that :meth:`tend` repairs. If they are more
        than ``most``, leave out the files. Return None if they are still too many."""
        links, top = self._shown.copy(), self.directory
        above = {str(self._store.directory / PATHS), str(top), str(top / VERSIONS)}
        above.update(inside(top, one) for one in parents_of(links))
        for files in (True, False):
            found = self._versions.examined({*links.values()}, files=files)
            if len(above) + sum(map(len, found.values())) <= most:
                places = ((f"{top}/{VERSIONS}/{key.hex()}", one) for key, one in found.items())
                return above.union(inside(at, one) for at, entries in places for one in entries)
        return None

    def check_all(self) -> None:
        """Count every link and path as unchecked."""
        self._has_failed = False
        for one, _ in self._rounds:
            one.owe()

    @property
    def is_checked(self) -> bool:
        """Whether :meth:`tend` has checked every link and path since :meth:`check_all`."""
        return not any(one.owed for one, _ in self._rounds)

    @property
    def is_sound(self) -> bool:
        """Whether :meth:`tend` has nothing to repeat."""
        left = self._problems, self._surplus, self._orphans, self._unrecorded, self._unbound
        return not (self._has_failed or self._unplaced or any(left))

    def tend(self, now_s: float, wakeups: Wakeups | None = None, *, once: bool = False) -> float:
        """Check and repair a few links and paths, and return the time until the next pass.

        With ``once``, a sound link or path is checked only once after :meth:`check_all`. This wakes
        the reconciler if a :meth:`problem` has begun or ended. Raises :class:`LocalError`.
        """
        before = self._problems.copy()
        try:
            with self._lock:
                self._remove_surplus()
                self._remove_orphans()
                self._catch_up()
            try:
                self._prepare_directory()
            except P2PError as error:  # each link shows what follows from that
                self._warn(None, error)
            broken = self._rounds[0][0]
            looks = sum(o.advance(n) for o, n in self._rounds if o.owed or o is broken or not once)
        finally:
            if wakeups is not None and self._problems != before:
                wakeups.reconciler.set()
        if now_s >= self._prune_at_s:
            self._prune_at_s = now_s + PRUNE_S
            self._bindings.prune()
        self._ask_unplaced()
        return LOOK_S * max(looks / (LINKS_A_PASS + 2 * OTHERS_A_PASS), 1)

    def _prepare_directory(self) -> None:
        """Create the directory again if another process has deleted it."""
        with self._lock:
            prepare(self._store.directory, self.directory, self._readers, self._store.disk)

    def _look_at_link(self, link: str) -> int:
        if (content := self._shown.get(link)) is None or link in self._surplus:
            return 0
        try:
            try:
                entries = self._versions.secure(content)
            except NotFound:
                self._versions.tend(content)  # takes damaged files out of the path
                raise
            with self._lock, explained(f"mend the path {link}"):
                if self._shown.get(link) == content:
                    if not self._links.leads_to(link, content):
                        self._links.set(link, content)
                    self._problems.pop(link, None)
                    self._warned.pop(link, None)
        except P2PError as error:
            with self._lock:
                if self._shown.get(link) == content:
                    self._problems[link] = str(error)
                    self._warn(link, error)
            return 0
        return entries

    def _all_versions(self) -> list[bytes | None]:
        """List the versions whose directories the agent checks for changes, a few in each pass.

        A version that a placed link points to is checked with that link. It appears here as None,
        so that the remaining versions are not checked needlessly often.
        """
        linked, found = self.contents(), self._versions.all()
        return [*sorted(found - linked), *(None for _ in found & linked)]

    def _look_at_version(self, content: bytes | None) -> int:
        if content is None:
            return 0
        try:
            entries = self._versions.tend(content)
        except NotFound:
            entries = 0
        except P2PError as error:
            self._warn(content, error)
            return 0
        self._warned.pop(content, None)
        return entries

    def _warn(self, about: object, error: P2PError) -> None:
        self._has_failed = True
        if self._warned.get(about) != str(error):
            self._warned[about] = str(error)
            _log.warning("%s", error)

    def _ask_unplaced(self) -> None:
        """Look up the unplaced references. Stop at an outage, where each call would time out."""
        while self._unplaced:
            with self._lock:
                reference = self._unplaced.pop()
            try:
                if self._ask is not None:
                    self._ask(reference)
            except Unavailable, OutcomeUnknown:
                return
            except P2PError:
                continue  # the refusal has ended the binding
