"""Words the warnings about the entries that a live share leaves out or keeps. Pure.

Each entry gets one warning. One cause may strike thousands, so only the first few are named.
"""

from __future__ import annotations

import math
import re
from collections.abc import Container, Mapping
from typing import Final

from peer.sharing import settling
from peer.sharing.in_use import IF_LOCK, IF_LOG, IF_UNUSED

NAMED_MAX: Final = 5
"""The most entries that are named within :data:`settling.WARN_S`."""
REMEMBERED_MIN: Final = 1_000
_OUTCOME: Final = re.compile(
    rf"[;.] [Nn]othing was shared|(?=\. (?:{IF_LOG}|{IF_LOCK}|{IF_UNUSED}))"
)


class Notices:
    """The warnings of one share."""

    def __init__(self) -> None:
        self._since_s: dict[str, float] = {}
        self._told: set[str] = set()
        self._named, self._period_s = 0, -math.inf
        self.again_s = math.inf
        """The time at which a trouble that lasts will get its warning."""

    def due(
        self, troubles: Mapping[str, str], published: Container[str], now_s: float
    ) -> list[str]:
        """Return the warnings about the ``troubles`` of paths that have outlasted a save."""
        if len(self._told) > 2 * len(troubles) + REMEMBERED_MIN:
            self._told.intersection_update(troubles)
        new = (path for path in troubles if path not in self._told)
        self._since_s = {path: self._since_s.get(path, now_s) for path in new}
        lasting = [path for path, s in self._since_s.items() if now_s >= s + settling.QUIET_S]
        warnings = self.at_once({path: troubles[path] for path in lasting}, published, now_s)
        untold = [s for path, s in self._since_s.items() if path not in self._told]
        self.again_s = min(untold, default=math.inf) + settling.QUIET_S
        if self._named > NAMED_MAX:
            self.again_s = max(self.again_s, self._period_s)
        return warnings

    def at_once(
        self, troubles: Mapping[str, str], published: Container[str], now_s: float
    ) -> list[str]:
        """Return the warnings about ``troubles``, however new they are."""
        if now_s >= self._period_s:
            self._named = 0
        if not troubles or self._named > NAMED_MAX:
            return []
        if not self._named:
            self._period_s = now_s + settling.WARN_S
        paths, room = sorted(troubles), NAMED_MAX - self._named
        warnings = [_warning(troubles[path], path in published) for path in paths[:room]]
        if rest := paths[room:]:
            warnings.append(
                f"{len(rest)} more, such as {rest[0]!r}, cannot be published now. Each keeps its "
                f"last published entry, if it has one"
            )
        self._named += len(warnings)
        self._told.update(paths)
        return warnings

    def forget(self, paths: Container[str]) -> None:
        """Note that these paths are published, so that their next trouble gets a warning."""
        self._told = {path for path in self._told if path not in paths}


def _warning(why: str, is_kept: bool) -> str:
    outcome = "keeps its last published entry" if is_kept else "is left out"
    reason, *remedy = _OUTCOME.split(why, maxsplit=1)
    return f"{reason}. It {outcome}, and the other files are shared{''.join(remedy)}"
