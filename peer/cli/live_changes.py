"""Words what each version of a live share changes, for the output of ``follow``. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from peer.content.comparing import changed_paths
from peer.content.manifest import Manifest
from peer.content.paths import entry_at
from peer.progress import Fetched
from tracker_raft.support.output.units import first_few

NAMED_MAX = 3


class LiveChanges:
    """Compares each delivered version with the one before."""

    def __init__(self) -> None:
        self._last: tuple[Fetched, Manifest] | None = None

    def line(self, fetched: Fetched, manifest: Manifest | None) -> str:
        """Return the line for ``fetched``, or empty text unless a live version follows another. A
        new edit or file of the user's is named once."""
        record, last = fetched.record, self._last
        if record is None or manifest is None or not record.is_live:
            self._last = None
            return ""
        self._last = fetched, manifest
        if last is None:
            return ""
        before, old = last
        changed = {
            x for x in changed_paths(old, manifest) if entry_at(old, x) != entry_at(manifest, x)
        }
        changed = {x for x in changed.union(before.missing) if entry_at(manifest, x) is not None}
        parts = (
            ("changed", changed.difference(fetched.missing)),
            ("deleted", fetched.deleted),
            ("waiting for", fetched.missing),
            ("keeping your edit of", {*fetched.edited} - {*before.edited}),
            ("leaving your own", {*fetched.own_files} - {*before.own_files}),
        )
        said = "; ".join(f"{what} {_named(paths, fetched)}" for what, paths in parts if paths)
        return f"{fetched.path}: {said or 'no file has changed'} ({record.versioned})"


def _named(paths: Iterable[str], fetched: Fetched) -> str:
    return first_few([repr(path or fetched.path.name) for path in sorted(paths)], NAMED_MAX)
