"""Keeps a copy of a large rollout, and refreshes one page of its hosts at a time.

So a wait costs the trackers the same each second, whatever the size of the fleet. The copy may be
many seconds old. It serves for display and to notice an end, which a whole read must then confirm.

Rules
-----
* Each reply also has the state of the whole rollout. When that changes, all pages are stale.
* The pages with unfinished hosts take turns. Every :data:`ANY_PAGE`-th read takes any page.
* A tracker leaves out the hosts of a page that has not changed.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import count
from typing import Any, Final

from msgspec import Struct

from tracker_raft.client.decoding import decode, decode_key, read_reply
from tracker_raft.client.transport.call import Reply
from tracker_raft.fleet.client.calls.placements import PAGE
from tracker_raft.fleet.client.results import Rollout, RolloutHost
from tracker_raft.fleet.client.verdict.tally import UNCOUNTED, Standing, standing_of
from tracker_raft.fleet.protocol.placements import ReadRollout

FEW_HOSTS: Final = 200
"""A rollout of up to this many hosts is read whole each time."""
ANY_PAGE: Final = 4


class _Page(Struct):
    after: str
    hosts: list[RolloutHost]
    turn: int = 0
    """The number of the read that last refreshed this page."""
    mark: str = ""
    """The tracker's hash of the page."""

    @property
    def is_finished(self) -> bool:
        return all(standing_of(one) in (Standing.READY, *UNCOUNTED) for one in self.hosts)


def _state_of(found: Rollout) -> tuple[object, ...]:
    release = found.release and (found.release.number, found.release.state)
    file = found.file and (found.file.version, found.file.content)
    return file, release, found.halted, found.blocked, found.unproven, found.is_bound


class RolloutPages:
    """The hosts of ``found``, a whole read of a rollout."""

    def __init__(self, found: Rollout) -> None:
        self._found, hosts = found, found.hosts
        self._pages = [
            _Page(hosts[at - 1].peer if at else "", [*hosts[at : at + PAGE]])
            for at in range(0, len(hosts), PAGE)
        ]
        self._turns = count(1)

    def refresh(self, call: Callable[[ReadRollout], Reply]) -> Rollout | None:
        """Read one page, and return the copy. None means that it needs a whole read."""
        turn, pages = next(self._turns), self._pages
        is_any = turn % ANY_PAGE == 0
        at = min(
            range(len(pages)), key=lambda n: (not is_any and pages[n].is_finished, pages[n].turn)
        )
        pages[at].turn = turn
        read = ReadRollout(self._found.name, pages[at].after, PAGE, pages[at].mark)
        return read_reply(read, call(read), lambda body: self._take(at, body))

    def _take(self, at: int, body: dict[str, Any]) -> Rollout | None:
        found, page = decode(Rollout, body, name=self._found.name, hosts=()), self._pages[at]
        if _state_of(found) != _state_of(self._found):
            return None
        if not page.mark or body.get("page") != page.mark:
            hosts = [*decode_key(body, "hosts", tuple[RolloutHost, ...])]
            self._replace(at, hosts, has_more=decode_key(body, "more", bool))
            page.mark = str(body.get("page", ""))
        return replace(found, hosts=tuple(one for each in self._pages for one in each.hosts))

    def _replace(self, at: int, hosts: list[RolloutHost], *, has_more: bool) -> None:
        """Set the hosts of a page. If new hosts have pushed others out, those get a new page."""
        page = self._pages[at]
        end = self._pages[at + 1].after if at + 1 < len(self._pages) else None
        if has_more and hosts and (end is None or hosts[-1].peer < end):
            last = hosts[-1].peer
            self._pages.insert(at + 1, _Page(last, [o for o in page.hosts if o.peer > last]))
        page.hosts = [one for one in hosts if end is None or one.peer <= end]
