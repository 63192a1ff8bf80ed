"""Waits until hosts run a version. :mod:`~tracker_raft.fleet.client.rollout_wait` decides the
end."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

from tracker_raft.client.decoding import decode, read_key
from tracker_raft.client.references import Reference, check_same, reference_of
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.outages import Trouble, are_reported
from tracker_raft.errors import NotFound, NoTracker, OutcomeUnknown, P2PError, Unavailable
from tracker_raft.fleet.client.calls.placements import PlacementCalls
from tracker_raft.fleet.client.results import Release, Rollout
from tracker_raft.fleet.client.rollout_pages import FEW_HOSTS, RolloutPages
from tracker_raft.fleet.client.rollout_wait import RolloutFailed, Wait, WaitFailure, heir
from tracker_raft.fleet.protocol.releases import ReadReleases
from tracker_raft.origins.protocol.placed_repos import placed_name, repo_url
from tracker_raft.protocol.fields import VERSION_MAX, check_int, split_reference
from tracker_raft.support.arguments import (
    Duration,
    checked,
    in_seconds,
)
from tracker_raft.support.awaiting import Polls, run_polls
from tracker_raft.support.output.hints import quoted_command

POLL_S: Final = 1.0
POLL_S_MIN, HOSTS_PER_S = 0.2, 200
"""The shortest pause between two reads of a rollout, and the number of hosts for each second of
pause. Small fleets are read more often, so that a wait ends soon after the last host is ready."""
FIRST_POLL_S: Final = 0.025
"""The first pause of a wait is short, because after a push the hosts often only have to switch."""
SILENT_S: Final = 3.0
"""A wait that runs out of time blames the trackers only if they were silent for this long."""
OUTAGE_S: Final = 300.0
"""How long the trackers may be silent before a wait without a time limit gives up."""

_log = logging.getLogger(__name__)


@checked
def rollout_polls(
    client: PlacementCalls,
    name: Reference,
    *,
    version: int | None = None,
    progress: Callable[[Rollout], object] | None = None,
    deadline_s: Duration | None = None,
) -> Polls[Rollout]:
    """Do :meth:`PlacementCalls.wait_for_rollout`, but leave the pauses to the caller."""
    given, name = name, placed_name(reference_of(name))
    if version is not None:
        check_int("version", version, 1, VERSION_MAX)
    limit = None if deadline_s is None else Deadline(in_seconds(deadline_s), client._clock)
    waiter = Waiter(client, [name], limit, version=version, has_released=False)
    found = (yield from waiter.polls(progress))[0]
    check_same(given, found.file)
    return found


def is_unreachable(client: PlacementCalls, error: P2PError) -> bool:
    """Whether no tracker has ever accepted a connection, as with a wrong address. That ends a wait
    without a time limit."""
    return isinstance(error, NoTracker) and not client._requester.has_reached


def note_outage(trouble: Trouble, left_s: float) -> None:
    """Say once that a wait outlasts a call that the trackers did not answer."""
    if left_s > SILENT_S and not are_reported():
        trouble.began(
            f"still no answer from the trackers; waiting up to {left_s:.0f} s more. --timeout "
            f"(deadline_s) sets that limit, and 'p2p-cluster status' shows which trackers run"
        )


class Waiter:
    """Waits for the rollouts of ``names`` together, so that the first failure ends the wait.

    :class:`Wait` explains ``version`` and ``is_strict``. ``has_answered`` says that the caller has
    just reached the trackers, so silence is an outage and no wrong address. ``has_released`` says
    that the caller has just released ``version``, so its newest release counts even if the first
    read comes too late. With ``has_change``, the wait is for a change that ``version`` has made.
    That function says whether another version has the change too.
    """

    def __init__(
        self,
        client: PlacementCalls,
        names: Sequence[str],
        limit: Deadline | None,
        *,
        version: int | None = None,
        is_strict: bool = True,
        has_answered: bool = False,
        has_released: bool = True,
        has_change: Callable[[int], bool] | None = None,
    ) -> None:
        self._client, self._clock = client, client._clock
        self._names, self._limit = names, limit
        self._version, self._is_strict = version, is_strict
        self._has_answered, self._has_released = has_answered, has_released
        self._has_change = has_change
        self._own_releases: dict[str, int] = {}
        """For each name that has left it, the number of the release of ``version``."""
        self._answered_s = self._clock()
        self._pages: dict[str, RolloutPages | None] = {}
        self.waits: dict[str, Wait] = {}
        """The state of the wait for each name for which the trackers have answered."""

    @property
    def rollouts(self) -> tuple[Rollout, ...]:
        return tuple(one.found for one in self.waits.values())

    def run(self, progress: Callable[[Rollout], object] | None = None) -> tuple[Rollout, ...]:
        """Poll until all rollouts are complete, and return them. Raises the errors of
        :meth:`PlacementCalls.wait_for_rollout`."""
        return run_polls(self.polls(progress), self._client._requester.pause)

    def polls(self, progress: Callable[[Rollout], object] | None) -> Polls[tuple[Rollout, ...]]:
        least_s, trouble = FIRST_POLL_S, Trouble(_log, "rollout")
        while True:
            outage = self._read()
            # After an outage, the history of a reference that has moved may be unread.
            settled = (one for one in self.waits.values() if not (outage and one.moved))
            if failed := next((one for one in settled if one.obstacle), None):
                raise failed.failure()
            if not (names := self._open()):
                return self.rollouts
            if late := self._late(outage):
                if outage is not None and not self._has_answered:
                    raise outage
                raise self._given_up(names[0], late) from outage
            if outage is not None:
                unlimited_s = self._answered_s + OUTAGE_S - self._clock()
                note_outage(trouble, unlimited_s if self._limit is None else self._left_s())
            if progress is not None and names[0] in self.waits:
                progress(self.waits[names[0]].found)
            hosts = sum(len(one.hosts) for one in self.rollouts)
            pause_s = min(POLL_S, max(least_s, hosts / HOSTS_PER_S), self._left_s())
            least_s = min(2 * least_s, POLL_S_MIN)
            yield pause_s

    def _open(self) -> list[str]:
        waits = self.waits
        return [one for one in self._names if one not in waits or not waits[one].is_complete]

    def _left_s(self) -> float:
        return math.inf if self._limit is None else self._limit.left_s()

    def _read(self) -> P2PError | None:
        """Read each unfinished rollout once. Return the error if the trackers cannot answer now."""
        for name in self._open():
            try:
                self._look(name)
            except (Unavailable, OutcomeUnknown) as error:
                self._has_answered |= not isinstance(error, NoTracker)
                is_endless = self._limit is None and not self._has_answered
                if is_endless and is_unreachable(self._client, error):
                    raise
                return error
        return None

    def _ask_s(self) -> float:
        return min(self._client.config.deadline_s, max(self._left_s(), POLL_S))

    def _look(self, name: str) -> None:
        wait = self.waits.get(name)
        if wait is not None and self._looks_at_a_page(name, wait):
            return
        # The first answer gets its usual time, so that even a short wait has a state to report.
        found = self._client.rollout(name, deadline_s=self._ask_s() if wait else None)
        self._has_answered, self._answered_s = True, self._clock()
        self._pages[name] = RolloutPages(found) if len(found.hosts) > FEW_HOSTS else None
        if wait is None:
            wait = Wait(found, self._answered_s, is_strict=self._is_strict, version=self._version)
            self.waits[name] = wait
        else:
            wait.update(found, self._answered_s)
        if wait.moved and found.file and found.release and (wait.file or self._has_released):
            self._look_back(name, wait)
        has_left = wait.moved or name in self._own_releases
        if self._has_change and has_left and not wait.is_complete:
            self._follow_change(name, wait, self._has_change)

    def _follow_change(self, name: str, wait: Wait, has_change: Callable[[int], bool]) -> None:
        """Go on with the release that decides about the change, if there is one."""
        with suppress(NotFound):  # the placement has been removed
            while history := self._history(name):
                own = next((one.number for one in history if one.version == self._version), 0)
                first = self._own_releases.setdefault(name, own)
                since = [one for one in reversed(history) if one.number >= first > 0]
                release = heir(since, has_change)
                if release is not None and release.version == wait.version:
                    return
                found = self._client.rollout(name, deadline_s=self._ask_s())
                if found.release is not None and found.release.number != history[0].number:
                    continue  # it has moved again between the two reads
                if release is None:
                    wait.update(found, self._clock())
                else:
                    wait = self.waits[name] = Wait(found, self._clock(), version=release.version)
                    self._pages[name] = None
                if wait.moved:
                    self._look_back(name, wait)
                return

    def _looks_at_a_page(self, name: str, wait: Wait) -> bool:
        """Update the wait for a large rollout from one page. Return False if that is not enough,
        because only a whole read may end a wait."""
        pages = self._pages.get(name)
        if pages is None or self._left_s() <= 0 or wait.moved:
            return False
        try:
            found = pages.refresh(partial(self._client.call, deadline_s=self._ask_s()))
        except NotFound:  # the whole read words that
            return False
        if found is None:
            return False
        self._answered_s = self._clock()
        return wait.goes_on_with(found, self._answered_s)

    def _look_back(self, name: str, wait: Wait) -> None:
        """Let the wait succeed if its release completed before the reference moved."""
        with suppress(NotFound):  # the placement or the version has been removed
            if (release := wait.look_back(self._history(name))) is not None:
                versioned = f"{split_reference(name)[0]}@v{release.version}"
                file = wait.file or self._client.lookup(versioned, deadline_s=self._ask_s())
                wait.update(Rollout(name, file, (), release=release, is_past=True), self._clock())

    def _history(self, name: str) -> list[Release]:
        """Read the releases of one reference. It sorts first among those that begin with it."""
        read = ReadReleases(split_reference(name)[0], prefix=name, limit=1)

        def releases_in(rows: Iterable[dict[str, Any]]) -> list[Release]:
            own = (row for row in rows if row["name"] == name)
            return [decode(Release, one) for row in own for one in row["releases"]]

        reply = self._client.call(read, deadline_s=self._ask_s())
        return read_key(read, reply, "references", releases_in)

    def _late(self, outage: P2PError | None) -> str:
        """Return why the wait has run out of time, or an empty string if it goes on."""
        if self._limit is None:
            if outage is None or self._clock() < self._answered_s + OUTAGE_S:
                return ""
            return f"the trackers have not answered for {OUTAGE_S:g} s ({outage})"
        if not self._limit.over:
            return ""
        # The last read gets little time, so one late answer shows no outage.
        is_silent = not self.waits or self._clock() - self._answered_s > SILENT_S
        silent = f", and the trackers do not answer ({outage})" if outage and is_silent else ""
        return f"not all hosts have it after {self._limit.seconds:g} s{silent}"

    def _given_up(self, name: str, late: str) -> RolloutFailed:
        if name in self.waits:
            return self.waits[name].failure(late)
        again = quoted_command("rollout", repo_url(name), "--wait")
        text = f"{repo_url(name)}: {late}. To wait again, run {again}"
        return RolloutFailed(text, reason=WaitFailure.TIMEOUT)
