"""Finds the listed files that a ``.p2pignore`` file has excluded since they were listed."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from peer.files.source.ignore_file import IgnoreFile
from peer.files.source.listing import rules_at
from peer.files.source.mistakes import IGNORE_FILE
from tracker_raft.errors import P2PError
from tracker_raft.support.bounded import put_newest

PARSED_MAX: Final = 32


class Exclusions:
    """Applies the present ignore files of the tree ``top``. ``listed`` has the stamps of those that
    applied when the files were listed, by the path of their directory. Any thread may use it."""

    def __init__(self, top: str, listed: Mapping[str, bytes]) -> None:
        self._top, self._listed = top, listed
        self._parsed: dict[tuple[str, bytes], IgnoreFile] = {}
        self._lock = threading.Lock()

    def among(self, paths: Iterable[str]) -> Iterator[str]:
        """Yield the excluded ones of ``paths``. While no ignore file has changed, this costs one
        ``stat`` for each directory. One that cannot be read excludes everything below it."""
        found: dict[str, bytes | None] = {}
        has_changed: dict[str, bool] = {}

        def differs(directory: str) -> bool:
            unseen = [] if directory in has_changed else [directory]
            while unseen and unseen[-1] and (up := unseen[-1].rpartition("/")[0]) not in found:
                unseen.append(up)
            for one in reversed(unseen):
                is_above = bool(one) and has_changed[one.rpartition("/")[0]]
                found[one] = rules_at(f"{self._top}/{one}")
                has_changed[one] = is_above or found[one] != self._listed.get(one)
            return has_changed[directory]

        for path in paths:
            if path and differs(path.rpartition("/")[0]) and self._excludes(path, found):
                yield path

    def _excludes(self, path: str, found: Mapping[str, bytes | None]) -> bool:
        nearest_first: list[IgnoreFile] = []
        above = ""
        for name in path.split("/"):
            if (stamps := found[above]) is not None:
                try:
                    nearest_first.insert(0, self._rules(above, stamps))
                except OSError, P2PError:
                    return True
            above = f"{above}/{name}" if above else name
            verdicts = (one.ignores(above, above != path) for one in nearest_first)
            if next((one for one in verdicts if one is not None), False):
                return True
        return False

    def _rules(self, directory: str, stamps: bytes) -> IgnoreFile:
        if (rules := self._parsed.get((directory, stamps))) is None:
            rules = IgnoreFile(f"{self._top}/{directory}/{IGNORE_FILE}", directory)
            with self._lock:
                put_newest(self._parsed, (directory, stamps), rules, PARSED_MAX)
        return rules
