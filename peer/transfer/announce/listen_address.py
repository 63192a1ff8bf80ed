"""Decides where a peer listens and what it announces, at its start and when its addresses change.

Rules
-----
* Without ``bind``, a peer listens on the address that leads to the trackers, and follows it.
* A name in ``bind`` is judged by its addresses, and resolved again when its address has gone. If it
  has only loopback addresses while the trackers are on the network, this machine's own name stands
  for the default, and any other name is refused.
* A number in ``bind`` stays, with one exception. If it led to the trackers and has gone, a peer
  with a certificate takes the address that leads there now, until the number is back.
* Loopback that the user has asked for always stays, and so does ``advertise``.
"""

from __future__ import annotations

import contextlib
import ipaddress
import logging
import re
from typing import Final

from peer.transfer.announce.tracker_location import LOOPBACK, TrackerLocation
from tracker_raft.config import Address, is_loopback, require_loopback
from tracker_raft.errors import BadRequest
from tracker_raft.support.net import own_addresses
from tracker_raft.support.net.own_addresses import is_wildcard, loopback, number_of, says_loopback

_PORT: Final = re.compile(r":\d+$")

_log = logging.getLogger(__name__)


class ListenAddress:
    """Chooses the address on which a peer listens, and the one that it announces.

    Its methods may wait for a name server, and one thread at a time may call them. ``is_certified``
    says that the peer demands certificates. Raises :class:`BadRequest` for settings that contradict
    each other.
    """

    def __init__(
        self,
        bind: str | None,
        advertise: str | None,
        location: TrackerLocation,
        *,
        insecure: bool,
        is_certified: bool,
    ) -> None:
        self.serves_others = insecure or is_certified
        self.bind = None if bind is None else parse_bind(bind)
        self.advertise = advertise
        self.has_fixed_port = advertise is not None and bool(_PORT.search(advertise))
        self._location, self._is_certified = location, is_certified
        self._follows_route = self.bind is None
        self._led_to_trackers = False
        self._name: str | None = None
        """The host name to announce when the peer listens on a wildcard that the user did not ask
        for."""
        self._advertised = advertised(advertise, Address(LOOPBACK, 1)).host
        if self.bind is not None:
            require_loopback("peer address", self.bind, self.serves_others)
        if is_wildcard(self._advertised) or (
            advertise is None and self.bind is not None and is_wildcard(self.bind.host)
        ):
            raise BadRequest(
                f"other peers cannot connect to {advertise or self.bind}: give the address to "
                f"advertise (--advertise HOST)"
            )

    @property
    def is_of_use(self) -> bool:
        """Whether other peers can connect."""
        return (
            self.bind is not None
            or self.serves_others
            or is_loopback(self._location.route_address())
        )

    @property
    def may_move(self) -> bool:
        """Whether the address on which the peer listens can ever change. See :meth:`moved`."""
        if self.bind is None:
            return self.serves_others
        return not (says_loopback(self.bind.host) or is_wildcard(self.bind.host))

    def first(self) -> Address:
        """Return the address to listen on. Raises :class:`BadRequest`."""
        if self.bind is None:
            return Address(self._default(), 0)
        return Address(self._given(self.bind.host), self.bind.port)

    def announced(self, listening: Address) -> Address:
        """Return the address at which other peers reach a peer that listens on ``listening``."""
        return advertised(self.advertise or self._name, listening)

    def warn_if_cut_off(self, announced: Address) -> None:
        if says_loopback(announced.host) and not self._location.any_local():
            _log.warning(
                "this peer announces the loopback address %s to trackers on another machine, so "
                "no other machine can fetch from it. Set %s to an address of the network",
                announced,
                "--listen" if self.advertise is None else "--advertise",
            )

    def moved(self, now: str) -> str:
        """Return the host to listen on instead of the current IP address ``now``, or "" to stay."""
        if is_wildcard(now):
            return ""
        if self._follows_route:
            ways = self._ways_out()
            return "" if now in ways else next(iter(ways), "")
        assert self.bind is not None
        given = number_of(self.bind.host)
        if given and given != now and own_addresses.is_own(given):
            return given
        if own_addresses.is_own(now):
            return ""
        if not given:
            with contextlib.suppress(OSError):
                for one in own_addresses.numbers_of(self.bind.host):
                    if not is_loopback(one) and own_addresses.is_own(one):
                        return one
        return next(iter(self._ways_out()), "") if self._led_to_trackers else ""

    def _ways_out(self) -> list[str]:
        """Return this machine's addresses that lead to the trackers. A tunnel may begin in any
        network, so only a peer that demands certificates looks beyond one."""
        return self._location.ways_out(through_tunnels=self._is_certified)

    def _default(self) -> str:
        if not self.serves_others:
            if is_loopback(host := self._location.route_address()):
                return loopback()
            raise BadRequest(
                f"the trackers are on another machine, and peers there cannot connect to a "
                f"loopback address; nothing was shared. Get a certificate with 'p2p-cluster join "
                f"TOKEN', use --insecure to serve anybody on {host}, or --listen {LOOPBACK}:0 to "
                f"serve this machine only"
            )
        if ways := self._ways_out():
            return ways[0]
        number = number_of(self._advertised)
        if number and not is_loopback(number) and own_addresses.is_own(number):
            self._follows_route, self.bind = False, Address(number, 0)
            return number
        return self._by_own_name(self._advertised, *self._location.names()) or loopback()

    def _by_own_name(self, *hosts: str) -> str:
        """Return a wildcard address to listen on if one of ``hosts`` is this machine's name and
        resolves to loopback here, or else "". Other machines know this one by that name, so the
        name is announced."""
        for name in filter(own_addresses.is_own_name, hosts):
            host, _ = own_addresses.listening_host(name, is_protected=self._is_certified)
            if host != name:
                self._name = name
                return host
        return ""

    def _given(self, host: str) -> str:
        try:
            numbers = own_addresses.numbers_of(host)
        except OSError:  # the seeder reports it
            return host
        if not numbers:
            raise BadRequest(f"{host} has no loopback address here; use --listen {LOOPBACK}:PORT")
        if says_loopback(host) or is_wildcard(numbers[0]):
            return numbers[0]
        if not is_loopback(numbers[0]):
            best = next(filter(own_addresses.is_own, numbers), numbers[0])
            self._led_to_trackers = self._is_certified and best in self._ways_out()
            return best
        ways, is_own = self._ways_out(), own_addresses.is_own_name(host)
        if ways and is_own:
            _log.info("%s is a loopback address here, so this peer listens on %s", host, ways[0])
            self._follows_route = True
            return ways[0]
        if wildcard := self._by_own_name(host):
            return wildcard
        why = own_addresses.only_here(host, numbers, "--listen")
        if not self._location.any_local():
            raise BadRequest(f"{why}. Nothing was shared")
        _log.warning("%s", why)
        return numbers[0]


def parse_bind(text: str) -> Address:
    """Parse ``host:port``; port 0 picks a free one. The port is required, so an IPv6 address is
    unambiguous without brackets, as templates such as ``$(POD_IP):7100`` write it."""
    host, _, port = text.rpartition(":")
    with contextlib.suppress(ValueError):
        host = f"[{ipaddress.IPv6Address(host)}]"
        text = f"{host}:{port}"
    try:
        if port == "0":
            return Address(Address.parse(f"{host}:1").host, 0)
        return Address.parse(text)
    except BadRequest as error:
        raise BadRequest(f"listen: {error}") from None


def advertised(advertise: str | None, listening: Address) -> Address:
    """Return the address to announce. ``advertise`` is ``host:port``, or a host that takes the port
    of ``listening``. None means ``listening`` itself."""
    if advertise is None:
        return listening
    try:
        if _PORT.search(advertise):
            return Address.parse(advertise)
        return Address.parse(f"{advertise}:{listening.port}")
    except BadRequest as error:
        raise BadRequest(f"advertise: {error}") from None


def local_address(listening: Address) -> Address:
    """Return the address at which other processes of this machine reach ``listening``."""
    return Address(loopback(), listening.port) if is_wildcard(listening.host) else listening
