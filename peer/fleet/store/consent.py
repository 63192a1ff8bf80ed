"""Agrees an eviction with the trackers, which alone know the copies on other hosts.

A content stays if the cluster needs it, or if the trackers cannot be asked. A store may have many
thousands of contents, so only those that are next in the order are ranked.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from copy import replace
from itertools import starmap
from typing import Final, NamedTuple, Protocol

from peer.fleet.store.eviction import Holding, to_examine
from tracker_raft.errors import P2PError
from tracker_raft.protocol.deletion_rules import Rank, Reason, Worth, worth_of

RANKED_FIRST: Final = 100
"""This many contents are ranked at first. The number doubles while a plan needs others."""

Plan = Callable[[Sequence[Holding]], list[Holding] | None]
"""A function that chooses the contents to evict, or returns None if that cannot make the room."""


class CopyGuard(Protocol):
    """Knows which copies the cluster needs. Its methods raise :class:`P2PError`, and must not
    change the store."""

    def needed(self, *, with_surplus: bool = False) -> Collection[bytes]:
        """Contents that :meth:`release` would refuse now; it may refuse others too."""

    def worths(self, contents: Sequence[bytes]) -> Mapping[bytes, Worth]:
        """Return what the cluster would lose with each content, as far as that is known."""

    def release(
        self,
        contents: Collection[bytes],
        *,
        only_duplicates: bool = False,
        with_surplus: bool = False,
    ) -> Collection[bytes]:
        """Ask to evict ``contents``, and return those that must stay. If none must, the cluster
        has stopped counting on them. ``with_surplus`` also asks for surplus copies, for a caller
        that knows them from :meth:`worths` and spares them while it can."""


class Consent(NamedTuple):
    going: list[Holding] | None
    """The contents to evict. None means that evicting cannot make enough room."""
    needed: frozenset[bytes] = frozenset()
    """The contents that stay because the cluster needs them."""
    problem: P2PError | None = None
    """The error that kept the trackers from being asked about the eviction."""


def with_consent(
    holdings: Sequence[Holding],
    plan: Plan,
    guard: CopyGuard | None,
    own_reasons: Callable[[bytes], Collection[Reason]] = lambda content: (),
) -> Consent:
    """Run ``plan`` until it evicts only contents that ``guard`` releases, and return the result. A
    content that was never whole needs no consent. ``own_reasons`` are those that the store has."""
    talk = _Talk(holdings, guard, own_reasons)
    while going := _sparing_surplus([*talk.holdings.values()], plan):
        try:
            if not talk.ranks_more(going) and talk.releases(going):
                break
        except P2PError as error:
            talk.problem = error
            talk.keep(one.content for one in (*holdings, *going) if one.needs_consent)
    return Consent(going, frozenset(talk.needed), talk.problem)


def released(holdings: Sequence[Holding], guard: CopyGuard | None) -> list[Holding]:
    """Return all of ``holdings`` that may go, last copies too. That needs no ranks."""
    talk = _Talk([replace(one, worth=Worth(Rank.LAST_COPY)) for one in holdings], guard)
    while going := [one for one in talk.holdings.values() if not one.kept]:
        try:
            if talk.releases(going):
                break
        except P2PError:
            return [one for one in going if not one.needs_consent]
    return going


def _sparing_surplus(holdings: Sequence[Holding], plan: Plan) -> list[Holding] | None:
    """A plan frees more than it must, for the reserve. Surplus copies go only if there is no other
    room, or in place of a higher rank."""
    going = plan([replace(one, kept=True) if one.worth.is_surplus else one for one in holdings])
    is_cheap = going is not None and all(one.worth.rank <= Rank.DUPLICATE for one in going)
    if is_cheap or not any(one.worth.is_surplus and not one.kept for one in holdings):
        return going
    return plan(holdings)


class _Talk:
    """What one eviction has learnt about the contents so far."""

    def __init__(
        self,
        holdings: Sequence[Holding],
        guard: CopyGuard | None,
        own_reasons: Callable[[bytes], Collection[Reason]] = lambda content: (),
    ) -> None:
        self.holdings = {one.content: one for one in holdings}
        self.needed: set[bytes] = set()
        self.problem: P2PError | None = None
        self._guard, self._own_reasons = guard, own_reasons
        self._asked, self._looked = set[bytes](), set[bytes]()
        """The contents that the trackers have ranked, and those that the store has."""
        self._was_refused = self._knows_surplus = False

    def keep(self, contents: Iterable[bytes]) -> None:
        for content in self.holdings.keys() & contents:
            self.holdings[content] = replace(self.holdings[content], kept=True)
            self.needed.add(content)

    def ranks_more(self, going: Sequence[Holding]) -> bool:
        """Rank ``going`` and some that would go next. Return whether that changed any rank."""
        changes = list[bool]()
        due = self._next(going, self._asked, self.holdings.keys(), RANKED_FIRST)
        if self._guard is not None and (asked := [o.content for o in due if o.needs_consent]):
            worths = self._guard.worths(asked)
            self._knows_surplus |= bool(worths)
            changes += starmap(self._set, worths.items())
        for one in self._next(going, self._looked, self._asked, 0):  # these only raise a rank
            worth = worth_of(self._own_reasons(one.content), self.holdings[one.content].worth)
            changes.append(self._set(one.content, worth))
        return any(changes)

    def _next(
        self, going: Sequence[Holding], done: set[bytes], known: Set[bytes], least: int
    ) -> list[Holding]:
        """Add to ``done`` what is to be ranked now of ``going`` and ``known``, and return it."""
        due = to_examine(going, (self.holdings[one] for one in known), done, least)
        done.update(one.content for one in due)
        return due

    def _set(self, content: bytes, worth: Worth) -> bool:
        before = self.holdings[content]
        self.holdings[content] = replace(before, worth=worth)
        return worth != before.worth

    def releases(self, going: Sequence[Holding]) -> bool:
        """Ask for the contents of a plan, and return whether all of them may go."""
        asked = {
            one.content: self.holdings[one.content].worth for one in going if one.needs_consent
        }
        if self._guard is None or not asked:
            return True
        only_duplicates = all(one.rank < Rank.LAST_COPY for one in asked.values())
        refused = asked.keys() & self._guard.release(
            asked.keys(), only_duplicates=only_duplicates, with_surplus=self._knows_surplus
        )
        if refused and not self._was_refused:  # else each of thousands would take a request
            self._was_refused = True
            self.keep(self._guard.needed(with_surplus=self._knows_surplus))
        if not only_duplicates:
            self.keep(refused)
        for content in refused:  # another host may have evicted its copy since the ranking
            self._set(content, asked[content]._replace(rank=Rank.LAST_COPY))
        return not refused
