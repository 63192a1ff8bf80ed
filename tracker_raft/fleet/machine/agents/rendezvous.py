"""Which agents each placement gets, by rendezvous hashing (Thaler and Ravishankar, 1998). Pure.

Each pair of agent and placement has a weight, and a placement for N copies gets the N matching
agents with the highest weights. So all trackers choose alike, whatever the order of events. When an
agent goes, only its own copies move, and they spread over all others.

The weight is the product of two odd hashes modulo 2**64, because a hash of each pair would take ten
times as long. All of this follows from the tables of agents and placements, so it is neither in
snapshots nor in the digest.

Choosing anew takes 1 to 10 ms for 10,000 agents. That is needed for a new placement, after rights
have changed, and after many of its agents have gone. So it is put off until somebody asks, and
:meth:`ChosenAgents.settle` does it in slices.

From cluster version 4 on, this module chooses only for placements on all matching agents. The
others are demands (:mod:`~tracker_raft.fleet.machine.copies`), which use the same weights.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator, Mapping, Set
from hashlib import blake2b
from heapq import nlargest
from math import inf
from typing import Final

from msgspec import Struct, field

from tracker_raft.fleet.protocol.agents import parse_labels
from tracker_raft.protocol.namespaces import namespace_of

PlacementKey = tuple[str, str]
"""The name and the selector of a placement."""
MayHave = Callable[[str], bool]
"""A function that says whether the agent with a given peer id may have one particular name."""

SPARES: Final = 32
"""The number of runner-up agents that a placement remembers, to replace chosen ones that leave."""
SLICE_WEIGHTS: Final = 20_000
"""The number of rendezvous weights computed in one slice of work, which takes about 4 ms."""
_MASK: Final = 2**64 - 1


def number_of(text: str) -> int:
    """Hash ``text`` to an odd number below 2**64."""
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest()) | 1


def weight_of(agent_number: int, name_number: int) -> int:
    return agent_number * name_number & _MASK


def by_weight(agents: Mapping[str, int], name_number: int) -> list[str]:
    """Return the peer ids in ``agents``, which has their hashes, by falling weight."""
    weights = {peer: one * name_number & _MASK for peer, one in agents.items()}
    return sorted(weights, key=weights.__getitem__, reverse=True)


class _Choice(Struct, eq=False):
    """The agents that are chosen for one placement that asks for a fixed number of copies."""

    name: str
    copies: int
    number: int
    best: list[tuple[int, str]] = field(default_factory=list)
    """The best-ranked agents as (weight, peer), lowest first: some runners-up, then the chosen
    ones. The runners-up make it cheap when an agent comes or goes."""
    is_all: bool = False
    """Whether :attr:`best` holds every agent that could have a copy."""
    is_limited: bool = False
    """Whether access rights exclude some agents from this name."""

    @property
    def chosen(self) -> list[tuple[int, str]]:
        return self.best[-self.copies :]

    @property
    def is_known(self) -> bool:
        """Whether :attr:`best` holds enough agents to say which are chosen, without ranking all
        again."""
        return self.is_all or len(self.best) >= self.copies

    def rank(self, peer: str, number: int) -> tuple[int, str]:
        return weight_of(number, self.number), peer

    def has(self, peer: str, number: int) -> bool:
        at = self._find(self.rank(peer, number))
        return at is not None and at >= len(self.best) - self.copies

    def _find(self, rank: tuple[int, str]) -> int | None:
        at = bisect_left(self.best, rank)
        return at if self.best[at : at + 1] == [rank] else None

    def choose(self, agents: Mapping[str, int]) -> None:
        weights = [one * self.number & _MASK for one in agents.values()]
        ranks = zip(weights, agents, strict=True)
        count = self.copies + SPARES
        many = count * 8 > len(agents)  # then it is faster to sort them all
        self.best = sorted(ranks if many else nlargest(count, ranks))[-count:]
        self.is_all = len(self.best) == len(agents)

    def add(self, peer: str, number: int) -> str | None:
        """Rank a new agent. Return the agent that loses its copy to the new one, if any."""
        rank = self.rank(peer, number)
        if not self.is_all and rank < self.best[0]:
            return None
        insort(self.best, rank)
        last = len(self.best) - self.copies - 1
        lost = self.best[last][1] if last >= 0 and rank > self.best[last] else None
        if len(self.best) > self.copies + 2 * SPARES:
            del self.best[:SPARES]
            self.is_all = False
        return lost

    def remove(self, peer: str, number: int) -> str | None:
        """Remove an agent. Return the agent that takes over its copy, if the choice still
        :attr:`is_known`."""
        at = self._find(self.rank(peer, number))
        if at is None:
            return None
        had = at >= len(self.best) - self.copies
        del self.best[at]
        return self.best[-self.copies][1] if had and len(self.best) >= self.copies else None


class _Group(Struct, eq=False):
    """All placements with one selector, and the agents that match it."""

    selector: Mapping[str, str]
    agents: dict[str, int] = field(default_factory=dict)
    """The rendezvous hash of each matching agent, by peer id."""
    whole: dict[PlacementKey, None] = field(default_factory=dict)
    """The placements that go on every matching agent."""
    some: dict[PlacementKey, _Choice] = field(default_factory=dict)
    watched: dict[PlacementKey, None] = field(default_factory=dict)
    admitted: dict[str, tuple[object, dict[str, int]]] = field(default_factory=dict)
    """A cache of the agents that may have the names of each closed namespace, with the stamp of
    the rights that it is valid for."""


class ChosenAgents:
    """An index of the agents that each placement is assigned to. ``limits`` returns a test for
    which agents may have a name, or None if all may. The test is the same for all names of a
    namespace, and its answers stay the same as long as ``rights`` returns equal stamps."""

    def __init__(
        self, limits: Callable[[str], MayHave | None], rights: Callable[[], object] = object
    ) -> None:
        self._rights = rights
        self.affected: dict[str, None] = {}
        """The agents whose placements may have changed. The code that reads this clears it."""
        self._limits = limits
        self._groups: dict[str, _Group] = {}
        self._labels: dict[str, Mapping[str, str]] = {}
        """The labels of each live agent, by peer id."""
        self._apart: set[str] = set()
        self.numbers: dict[str, int] = {}
        """The rendezvous hash of each live agent. Other classes only read it."""
        self._stale: dict[PlacementKey, None] = {}
        """Placements that lost an agent and may get another one."""

    # -- changes ----------------------------------------------------------------------------------

    def place(self, key: PlacementKey, copies: int) -> None:
        """Add a placement, which must be new. If ``copies`` is 0, it goes on all matching
        agents."""
        name, group = key[0], self._group(key[1])
        if copies:
            group.some[key] = _Choice(name, copies, number_of(name))
            self._stale[key] = None
        else:
            group.whole[key] = None
            self.affected.update(dict.fromkeys(group.agents))

    def watch(self, key: PlacementKey) -> None:
        """Track which agents match a placement, for :meth:`count_possible`, without choosing
        any."""
        self._group(key[1]).watched[key] = None

    def _group(self, on: str) -> _Group:
        group = self._groups.get(on)
        if group is None:
            group = self._groups[on] = _Group(parse_labels(on))
            group.agents = {**self.numbers}
            for peer in self._apart:
                del group.agents[peer]
            for label, value in group.selector.items():
                agents, labels = group.agents.items(), self._labels
                group.agents = {peer: n for peer, n in agents if labels[peer].get(label) == value}
        return group

    def unplace(self, key: PlacementKey) -> None:
        group = self._groups[key[1]]
        self._stale.pop(key, None)
        if key not in group.watched:
            self.affected.update(dict.fromkeys(self.of(key)))
        group.watched.pop(key, None)
        group.some.pop(key, None)
        group.whole.pop(key, None)
        if not group.some and not group.whole and not group.watched:
            del self._groups[key[1]]

    def enter(self, peer: str, labels: Mapping[str, str], *, is_apart: bool = False) -> None:
        """Add a live agent, or update its labels. No selector matches one that ``is_apart``."""
        if self._labels.get(peer) == labels and is_apart == (peer in self._apart):
            return
        self.leave(peer)
        self._labels[peer] = labels
        self.affected[peer] = None
        self.numbers[peer] = number = number_of(peer)
        if is_apart:
            self._apart.add(peer)
            return
        for group in self._groups.values():
            if not _match(group, labels):
                continue
            group.agents[peer] = number
            for namespace, (_, admitted) in group.admitted.items():
                if (may_have := self._limits(f"{namespace}/")) is None or may_have(peer):
                    admitted[peer] = number
            for key, choice in group.some.items():
                may_have = self._limits(choice.name)
                if key not in self._stale and (may_have is None or may_have(peer)):
                    self._note(choice.add(peer, number))

    def _note(self, peer: str | None) -> None:
        if peer is not None:
            self.affected[peer] = None

    def leave(self, peer: str) -> None:
        """Remove an agent that is gone from all placements."""
        if self._labels.pop(peer, None) is None:
            return
        del self.numbers[peer]
        self._apart.discard(peer)
        self.affected[peer] = None
        for group in self._groups.values():
            number = group.agents.pop(peer, None)
            if number is None:
                continue
            for _, admitted in group.admitted.values():
                admitted.pop(peer, None)
            for key, choice in group.some.items():
                self._note(choice.remove(peer, number))
                if not choice.is_known:
                    self._stale[key] = None

    def choose_again(self) -> None:
        """Mark the placements that depend on access rights to be chosen again, after rights have
        changed."""
        for group in self._groups.values():
            stamp = self._rights()
            group.admitted = {o: known for o, known in group.admitted.items() if known[0] == stamp}
            for key, choice in group.some.items():
                if choice.is_limited or self._limits(choice.name) is not None:
                    self._stale[key] = None

    def settle(self, weights_max: float = inf) -> None:
        """Choose agents for the placements that are new or lost an agent, until ``weights_max``
        weights are computed."""
        while self._stale and weights_max > 0:
            key = next(iter(self._stale))
            weights_max -= len(self._groups[key[1]].agents)
            self._choose(key)

    def _choose(self, key: PlacementKey) -> None:
        del self._stale[key]
        group = self._groups[key[1]]
        choice = group.some[key]
        may_have = self._limits(choice.name)
        choice.is_limited = may_have is not None
        agents = self._eligible(group, may_have)
        before = dict.fromkeys(choice.chosen)
        choice.choose(agents)
        after = dict.fromkeys(choice.chosen)
        self.affected.update({peer: None for _, peer in before.keys() ^ after.keys()})

    def _eligible(self, group: _Group, may_have: MayHave | None) -> Mapping[str, int]:
        if may_have is None:
            return group.agents
        return {peer: number for peer, number in group.agents.items() if may_have(peer)}

    @property
    def is_settled(self) -> bool:
        return not self._stale

    # -- reads ------------------------------------------------------------------------------------

    def count(self, key: PlacementKey) -> int:
        """The number of agents of a placement."""
        found, group = self.count_possible(key), self._groups[key[1]]
        return min(found, group.some[key].copies) if key in group.some else found

    def count_possible(self, key: PlacementKey) -> int:
        """Return how many agents match a placement and may have its name, whatever its number of
        copies."""
        return len(self.possible(key))

    def possible(self, key: PlacementKey) -> Mapping[str, int]:
        """Return the rendezvous hash of each agent that matches a placement and may have its
        name."""
        group, namespace = self._groups[key[1]], namespace_of(key[0])
        if (may_have := self._limits(key[0])) is None:
            return group.agents
        stamp, known = self._rights(), group.admitted.get(namespace)
        if known is None or known[0] != stamp:
            known = group.admitted[namespace] = stamp, {**self._eligible(group, may_have)}
        return known[1]

    def of(self, key: PlacementKey) -> Set[str]:
        """The agents of a placement."""
        if key in self._stale:
            self._choose(key)
        group = self._groups[key[1]]
        if key in group.some:
            return dict.fromkeys(peer for _, peer in group.some[key].chosen).keys()
        return self.possible(key).keys()

    def placed_on(self, peer: str) -> Iterator[PlacementKey]:
        """The placements that an agent has, in no order."""
        self.settle()
        for group in self._groups.values():
            number = group.agents.get(peer)
            if number is None:
                continue
            for key in group.whole:
                may_have = self._limits(key[0])
                if may_have is None or may_have(peer):
                    yield key
            for key, choice in group.some.items():
                if choice.has(peer, number):
                    yield key


def _match(group: _Group, labels: Mapping[str, str]) -> bool:
    return group.selector.items() <= labels.items()
