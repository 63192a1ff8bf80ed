"""Takes one download from the checks of its destination to its final name.

:mod:`peer.files.partials.piece_files` holds the pieces in between, and :mod:`.delivery` decides
what is synced, and which rights the files get. A live version may be finished without some files
(:mod:`peer.files.live_fetch`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from peer.content.file_filter import select_files
from peer.content.manifest import Kind, Manifest
from peer.files import failpoints
from peer.files.deliveries.delivery import Delivery
from peer.files.destination import (
    FreeBytes,
    check_destination,
    check_kind,
    explained,
    free_bytes,
    part_path,
)
from peer.files.partials.leftovers import (
    for_this_user,
)
from peer.files.partials.partial import Partial, PartialChanged
from peer.files.partials.piece_files import PieceFiles, raise_if_stopped
from peer.files.partials.relay import Relay
from peer.files.partials.resume import (
    LocalPieces,
)
from peer.files.volume import volume_at
from tracker_raft.errors import LocalError
from tracker_raft.support.system.stopping import finishing

if TYPE_CHECKING:
    from peer.files.deliveries.inventory import Inventory
    from peer.files.deliveries.ownership import Ownership
    from peer.files.live_fetch import LiveFetch


class IncomingFiles(PieceFiles):
    """The pieces of one download, and their delivery. Use :meth:`finish` and then :meth:`close` at
    the end."""

    def __init__(
        self,
        manifest: Manifest,
        content: bytes,
        destination: Path,
        *,
        encoded: bytes | None = None,
        include: Sequence[str] = (),
        update: bool = False,
        durable: bool = False,
        local: LocalPieces | None = None,
        free: FreeBytes = free_bytes,
        open_files_max: int | None = None,
        stopped: Callable[[], bool] = lambda: False,
        sparse: bool = False,
        verify: bool = False,
        owned: Ownership | None = None,
        relay: Relay | None = None,
        inventory: Inventory | None = None,
        live: LiveFetch | None = None,
    ) -> None:
        """Create the partial, which holds the pieces until the end, or resume that of an earlier
        fetch.

        ``encoded`` is the encoded manifest, if the caller has it. ``include`` has patterns for the
        files of a tree (:mod:`peer.content.file_filter`). ``update`` replaces what differs at the
        destination, and copies equal pieces from it. Files that ``local`` has are left out, and its
        equal pieces are copied. ``stopped`` aborts the hashing of existing data.

        ``sparse`` reserves no space, because few pieces may arrive. ``verify`` makes :meth:`finish`
        hash all files again. ``owned`` records what is written, and says which files an update may
        destroy; without it, all. ``relay`` brings the partial of another version, and takes this
        one at the end. ``inventory`` knows the files at the destination, and learns the new ones.
        ``live`` is given for a live version.

        Raises :class:`LocalError`, or :class:`BadRequest` for ``include``. No new file is left
        then.
        """
        selected = select_files(manifest, include, local.has_file if local else None)
        is_tree = manifest.kind is Kind.TREE
        self._verifies_all, self._may_lack_files = verify, live is not None and is_tree
        check_destination(destination, update=update, owned=owned, live=live)
        check_kind(destination, tree=is_tree)
        usual = part_path(destination, content)
        volume = volume_at(usual.parent)
        beside = for_this_user(usual, volume)
        target = Partial(beside, destination, manifest, selected, volume)
        self._delivery = Delivery(
            target,
            beside,
            destination,
            manifest,
            include=include,
            update=update,
            durable=durable,
            owned=owned,
            inventory=inventory,
            live=live,
        )
        with explained(f"write {destination}"):
            self._delivery.begin(partial(raise_if_stopped, stopped, destination))
        self.inventory = self._delivery.inventory
        super().__init__(
            manifest,
            content,
            target,
            selected,
            encoded=encoded,
            is_filtered=bool(include),
            old=self._delivery.changes,
            local=local,
            open_files_max=open_files_max,
            sparse=sparse,
            relay=relay or Relay(),
            live=live,
        )
        # Otherwise each restart of a subscriber would leave another partial.
        is_repeated = live is not None or (owned is not None and owned.follows)
        with explained(f"write {destination}"):
            self.will_sync = self._delivery.syncs()
            self.prepare(local, free, stopped, removes_leftovers=is_repeated)

    @property
    def users_paths(self) -> set[str]:
        """The user's entries at the destination that the version lacks."""
        return set() if (changes := self._delivery.changes) is None else changes.first.own

    @property
    def old_version(self) -> Manifest | None:
        """The version whose files are replaced, if that is known without a look at all files."""
        return None if (changes := self._delivery.changes) is None else changes.old_version

    def can_finish_in_part(self) -> bool:
        """Return whether this is a live version, and there is something to deliver besides the
        files that lack pieces: the other changes of an update, or a complete file."""
        return self._may_lack_files and (
            self._delivery.changes is not None or self.has_complete_file()
        )

    def finish(
        self,
        verifying: Callable[[], object] = lambda: None,
        confirm: Callable[[], object] = lambda: None,
    ) -> None:
        """Verify the content and give it its final name. Every wanted piece must be present, unless
        it :meth:`can_finish_in_part`. ``verifying`` is called before each piece is hashed, and
        ``confirm`` once all are. Both may raise.

        Raises :class:`PartialChanged` and :class:`LocalError`; the partial then still exists, and
        the error names it.
        """
        failpoints.reach("finish.begun")
        try:
            with explained(f"write {self.destination}"), ExitStack() as ends:
                self.seal(ends)
                self._delivery.sync_ahead()
                self.verify(verifying, self._delivery.verified, hashes_all=self._verifies_all)
                failpoints.reach("finish.links")
                self._deliver(confirm, verifying)
        except PartialChanged:
            raise
        except LocalError as error:
            raise LocalError(f"{error.message}{self.what_is_kept()}") from error

    def _deliver(self, confirm: Callable[[], object], verifying: Callable[[], object]) -> None:
        try:
            self._delivery.prepare(confirm, verifying)
            with finishing():
                self.move(self._delivery.move)
                self._delivery.settle()
                self.remove_staged()
        finally:
            self._delivery.end()

    def close(self) -> None:
        super().close()
        self._delivery.forget()

    def discard(self) -> None:
        super().discard()
        self._delivery.forget()
