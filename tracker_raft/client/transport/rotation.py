"""Knows a client's trackers, and selects the next one for an attempt. Pure except for its lock:
time and randomness are parameters.

Rules
-----
* A client stays with a tracker that replies. The ring of endpoints is shuffled once, so that
  clients spread over the trackers, and over the remaining ones after a failure. Numeric addresses
  come before host names, which need a name server.
* A round tries each endpoint at most once, in ring order from the current one. It skips endpoints
  whose circuit breaker is open, and those that requested a pause (``retry_after``).
* If all breakers are open, the one that closes first is tried anyway: a breaker must not delay a
  call that has no alternative. Requested pauses are always respected.
* The pause between two rounds is random, below a bound that doubles. So clients that lost the same
  tracker do not return at the same time.
* Trackers announce each other in hellos, notifications and replies.
* Endpoints of removed nodes are dropped. Those given by the user are kept and tried last.
* Up to :data:`ENDPOINTS_MAX` endpoints are known. Those given by the user are never dropped;
  learned ones are replaced by newer ones.
* When the given addresses are replaced, the former ones count as learned.
"""

from __future__ import annotations

import math
import random as random_module
import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import Any

from msgspec import Struct, field

from tracker_raft.client.transport.breaker import Breaker
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import BadRequest
from tracker_raft.protocol import wire
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.net.dialling import is_number

ENDPOINTS_MAX = 16


class _Endpoint(Struct, eq=False):
    address: Address
    given: bool
    breaker: Breaker
    gone: bool = False
    """Whether the endpoint belongs to a removed node, so that it is tried last."""
    rest_until: float = -math.inf
    """The end of the pause that the tracker requested."""


class Choice(Struct, frozen=True):
    """The tracker that was chosen for an attempt. ``probe`` says that the attempt tests an open
    circuit breaker."""

    address: Address
    probe: bool = field(default=False)


class Rotation:
    """Keeps one client's tracker addresses, and chooses which to try next. It is thread-safe, and
    no method blocks."""

    def __init__(
        self, given: Sequence[Address], config: ClientConfig, random: random_module.Random
    ) -> None:
        given = list(dict.fromkeys(given))
        if not 1 <= len(given) <= ENDPOINTS_MAX:
            raise BadRequest(f"{len(given)} trackers given, expected 1 to {ENDPOINTS_MAX}")
        self._given = given
        self._config = config
        self._random = random
        self._lock = threading.Lock()
        self._ring = [self._endpoint(address, given=True) for address in given]
        random.shuffle(self._ring)
        self._ring.sort(key=lambda endpoint: not is_number(endpoint.address.host))
        self._current = self._ring[0]
        self._answered = False
        self._index = 0
        """Log index of the newest list of members."""
        self.is_open = False
        """Whether the last tracker that sent a hello serves every user of its machine."""
        self.may_be_too_old = False
        """Whether a tracker has sent a hello without its release, as all before 0.11.0 do."""
        self.on_hello: Callable[[Mapping[str, Any]], None] = lambda hello: None
        """The callback that gets the tracker's hello on each connection."""
        self.on_learned: Callable[[list[Address]], None] = lambda addresses: None
        """The callback that gets each announced list of trackers."""

    def after_fork(self) -> Rotation:
        """Return a rotation for a forked child, with the given trackers and the same callbacks."""
        fresh = Rotation(self._given, self._config, self._random)
        fresh.on_hello, fresh.on_learned = self.on_hello, self.on_learned
        return fresh

    @property
    def given(self) -> tuple[Address, ...]:
        """The endpoints that were given, in their order."""
        return tuple(self._given)

    def replace_given(self, addresses: Sequence[Address]) -> None:
        """Take ``addresses`` as the given endpoints. Unless a tracker answers, the next attempt
        goes to the first of them."""
        with self._lock:
            self._given = given = [*dict.fromkeys(addresses)][:ENDPOINTS_MAX]
            ring = [self._find(one) or self._endpoint(one, given=True) for one in given]
            ring += [one for one in self._ring if one.address not in given]
            self._ring = ring[:ENDPOINTS_MAX]
            for endpoint in self._ring:
                endpoint.given = endpoint.address in given
            if not self._answered or self._current not in self._ring:
                self._current, self._answered = self._ring[0], False

    @property
    def in_use(self) -> Address | None:
        """The endpoint that replied last; None before the first reply and after a failure."""
        with self._lock:
            return self._current.address if self._answered else None

    @property
    def addresses(self) -> tuple[Address, ...]:
        """All endpoints known, in ring order."""
        with self._lock:
            return tuple(endpoint.address for endpoint in self._ring)

    def choose(self, tried: Collection[Address], now: float) -> Choice | None:
        """The next endpoint of a round that has tried ``tried``; None at the end of the round.

        The caller must report each choice by one of :meth:`answered`, :meth:`declined`,
        :meth:`failed` and :meth:`abandoned`.
        """
        with self._lock:
            at = self._ring.index(self._current)
            order = [e for e in self._ring[at:] + self._ring[:at] if e.address not in tried]
            order.sort(key=lambda endpoint: endpoint.gone)
            awake = [e for e in order if e.rest_until <= now]
            for endpoint in awake:
                if endpoint.breaker.admits(now):
                    return Choice(endpoint.address, endpoint.breaker.enter())
            if tried or not awake:
                return None
            soonest = min(awake, key=lambda e: e.breaker.retry_at or now)
            return Choice(soonest.address, soonest.breaker.enter())

    def pause_s(self, retries: int, now: float) -> float:
        """Draw the pause before the next round of a call that has paused ``retries`` times.

        Full jitter after M. Brooker, "Exponential Backoff And Jitter" (2015): of the variants
        measured there it causes the least work and nearly the shortest time.
        """
        bound_s = backoff_s(retries, self._config.backoff_min_s, self._config.backoff_max_s)
        return max(self._random.uniform(0.0, bound_s), self.wake_in_s(now))

    def wake_in_s(self, now: float) -> float:
        """Seconds until an endpoint is available again; 0 if one is."""
        with self._lock:
            return max(0.0, min(e.rest_until for e in self._ring) - now)

    def answered(self, choice: Choice) -> None:
        """Stay with the chosen tracker, which gave a conclusive reply. A late reply from a former
        tracker does not draw the client away from one that answers."""
        with self._lock:
            if endpoint := self._find(choice.address):
                endpoint.breaker.succeeded()
                if not self._answered or self._current.gone:
                    self._current, self._answered = endpoint, True

    def waits_at(self, address: Address) -> None:
        """Lead the next calls to the tracker at which a long poll begins, unless another one
        answers. The poll's own reply may take minutes."""
        with self._lock:
            if endpoint := self._find(address):
                endpoint.breaker.succeeded()
                if not self._answered:
                    self._current = endpoint

    def declined(self, choice: Choice, rest_until: float) -> None:
        """Avoid the chosen tracker until ``rest_until``, because it replied that it cannot serve
        now."""
        with self._lock:
            if endpoint := self._find(choice.address):
                endpoint.breaker.succeeded()
                endpoint.rest_until = max(endpoint.rest_until, rest_until)
                self._move_on(endpoint)

    def failed(self, choice: Choice, now: float) -> None:
        """Count a failure of the chosen tracker, which did not reply, and move on to the next."""
        with self._lock:
            if endpoint := self._find(choice.address):
                endpoint.breaker.failed(now, choice.probe)
                self._move_on(endpoint)

    def abandoned(self, choice: Choice) -> None:
        """End an attempt without counting it, because it stopped for a reason unrelated to the
        tracker."""
        with self._lock:
            if endpoint := self._find(choice.address):
                endpoint.breaker.abandoned(choice.probe)

    def notified(self, message: wire.Message) -> None:
        """Learn tracker addresses from a hello, or from a notification of new members."""
        announced = message.get("ok")
        if isinstance(announced, dict):
            self.is_open = not announced.get("private")
            self.may_be_too_old |= "release" not in announced
            self.on_hello(announced)
            self._announced(announced.get("trackers"), announced.get("members", 0))
        else:
            self.learn_from_reply(message)

    def learn_from_reply(self, message: wire.Message) -> None:
        """Learn the tracker addresses that a reply includes, if any."""
        match message.get("trackers"):
            case (int(index), tuple(trackers)):
                self._announced(trackers, index)

    def _announced(self, trackers: object, index: object) -> None:
        """Call :meth:`learn` with what is valid of the values that a tracker sent."""
        addresses = []
        for text in trackers[:ENDPOINTS_MAX] if isinstance(trackers, tuple) else ():
            with suppress(BadRequest):  # skip invalid addresses
                addresses.append(Address.parse(str(text)))
        self.learn(addresses, index if type(index) is int else 0)
        self.on_learned(addresses)

    def learn(self, addresses: Collection[Address], index: int = 0) -> None:
        """Add endpoints that a tracker announced. In a full ring they replace other learned ones.

        ``index`` is the log index of this full list of members, or 0 if the list may be partial.
        Older lists are ignored. Endpoints missing in a full list are marked as gone.
        """
        with self._lock:
            if index < self._index:
                return
            self._index = index
            if index and addresses:
                self._mark_gone(addresses)
            known = {endpoint.address for endpoint in self._ring}
            for address in dict.fromkeys(addresses):
                if address in known or not self._make_room(addresses):
                    continue
                place = self._random.randint(0, len(self._ring))
                self._ring.insert(place, self._endpoint(address, given=False))

    def state(self, address: Address, now: float) -> str:
        """The state of an endpoint's breaker: ``closed``, ``open`` or ``half-open``."""
        with self._lock:
            endpoint = self._find(address)
            return endpoint.breaker.state(now) if endpoint else "closed"

    def __repr__(self) -> str:
        with self._lock:
            current = self._current.address
            others = [str(e.address) for e in self._ring if e is not self._current]
        return f"<Rotation current={current} others={others}>"

    # -- under the lock ---------------------------------------------------------------------------

    def _endpoint(self, address: Address, *, given: bool) -> _Endpoint:
        config = self._config
        breaker = Breaker(
            config.breaker_failures, config.breaker_open_min_s, config.breaker_open_max_s
        )
        return _Endpoint(address, given, breaker)

    def _find(self, address: Address) -> _Endpoint | None:
        return next((e for e in self._ring if e.address == address), None)

    def _move_on(self, endpoint: _Endpoint) -> None:
        if endpoint is self._current:
            at = self._ring.index(endpoint)
            self._current = self._ring[(at + 1) % len(self._ring)]
            self._answered = False

    def _mark_gone(self, members: Collection[Address]) -> None:
        """Drop learned endpoints that are not in ``members``. Given ones stay: they may be another
        name of a member."""
        for endpoint in list(self._ring):
            endpoint.gone = endpoint.address not in members
            if endpoint.gone and not endpoint.given:
                self._move_on(endpoint)
                self._ring.remove(endpoint)

    def _make_room(self, announced: Collection[Address]) -> bool:
        if len(self._ring) < ENDPOINTS_MAX:
            return True
        for endpoint in self._ring:
            stays = endpoint.given or endpoint.address in announced or endpoint is self._current
            if not stays:
                self._ring.remove(endpoint)
                return True
        return False
