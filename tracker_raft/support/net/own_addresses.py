"""Tells what the addresses and names of this machine stand for. Nothing here sends a packet.

The text of a host does not say who can reach it. Debian maps a machine's own name to 127.0.1.1, and
an address has several spellings. So callers judge the numbers that a host resolves to.
"""

from __future__ import annotations

import errno
import ipaddress
import socket
from collections.abc import Iterable, Sequence
from typing import Final

from tracker_raft.support.address import Address, is_loopback
from tracker_raft.support.net import dialling
from tracker_raft.support.system.this_machine import host_name

LOOK_UP_S: Final = 5.0
_LOOPBACK_NAMES: Final = ("localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback")


def number_of(host: str) -> str:
    """Return the usual spelling of a numeric address, or an empty text for a name. An IPv4-mapped
    address becomes its IPv4 address. Pure."""
    try:
        found = ipaddress.ip_address(host)
    except ValueError:
        try:  # the resolver also takes 127.1 and 0
            return socket.inet_ntoa(socket.inet_aton(host))
        except OSError, ValueError:
            return ""
    return str(getattr(found, "ipv4_mapped", None) or found)


def is_wildcard(host: str) -> bool:
    """Whether ``host`` stands for all addresses of a machine, in any spelling. Pure."""
    return number_of(host) in ("0.0.0.0", "::")


def says_loopback(host: str) -> bool:
    """Whether the text of ``host`` shows that its writer meant loopback. Pure."""
    if number := number_of(host):
        return is_loopback(number)
    labels = host.lower().removesuffix(".").split(".")
    return labels[-1] == "localhost" or (
        labels[0] in _LOOPBACK_NAMES and all(one.startswith("localdomain") for one in labels[1:])
    )


def meant(host: str, numbers: Iterable[str]) -> list[str]:
    """Filter and order the addresses ``numbers`` that ``host`` resolves to, the best first. Pure.

    ``localhost`` never leads to the network, whatever a resolver says. Any other name is meant for
    the network, so its loopback addresses come last.
    """
    plain = dict.fromkeys(number_of(one) or one for one in numbers)
    if says_loopback(host):
        return [one for one in plain if is_loopback(one)]
    return sorted(plain, key=is_loopback)


def numbers_of(host: str) -> list[str]:
    """Resolve ``host``, as :func:`meant` orders it. Raises :class:`OSError`."""
    if number := number_of(host):
        return [number]
    return meant(host, (place[0] for _, place in dialling.places(Address(host, 9), LOOK_UP_S)))


def hidden_loopback(host: str) -> list[str]:
    """Return the addresses of a host name that does not look like loopback but resolves only to
    loopback. For any other host, return an empty list."""
    if number_of(host) or says_loopback(host):
        return []
    try:
        numbers = numbers_of(host)
    except OSError:  # whoever uses the name reports that
        return []
    return numbers if all(map(is_loopback, numbers)) else []


def leads_to_loopback(host: str) -> bool:
    """Whether ``host`` is loopback by its text or by all its addresses. It may resolve a name."""
    return says_loopback(host) or bool(hidden_loopback(host))


def wildcard_for(numbers: Sequence[str]) -> str:
    """Return the wildcard that covers the families of these addresses. Pure."""
    return "::" if any(":" in one for one in numbers) else "0.0.0.0"


def is_own_name(host: str) -> bool:
    """Whether ``host`` is the name of this machine, with or without a domain."""
    own = {name.lower().partition(".")[0] for name in (socket.gethostname(), host_name())}
    return not (number_of(host) or says_loopback(host)) and host.lower().partition(".")[0] in own


def is_own(number: str) -> bool:
    """Return whether the numeric address ``number`` belongs to this machine now. In doubt, return
    True."""
    number = number_of(number) or number
    try:
        family, place = dialling.places(Address(number, 9), 0.0)[0]
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((place[0], 0, *place[2:]))
    except OSError as error:
        return error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
    return True


def loopback() -> str:
    """Return this machine's loopback address: that of IPv4, unless it has only that of IPv6."""
    return "::1" if not is_own("127.0.0.1") and is_own("::1") else "127.0.0.1"


def is_here(host: str) -> bool:
    """Whether ``host`` stands for an address that this machine has now."""
    try:
        return any(map(is_own, numbers_of(host)))
    except OSError:
        return False


def only_here(host: str, numbers: Sequence[str], option: str) -> str:
    """Return the message for a host name that unexpectedly resolves only to loopback, with the
    cure. Pure."""
    return (
        f"{host} is the loopback address {numbers[0]} on this machine, so no other machine can "
        f"connect. Give {option} an address of the network, or correct /etc/hosts; write "
        f"{numbers[0]} if you mean this machine only"
    )


def listening_host(host: str, *, is_protected: bool) -> tuple[str, list[str]]:
    """Return the host to listen on for ``host``, and its addresses if that is a hidden loopback.

    Other machines resolve this machine's own name to an address of the network. So a port that
    demands certificates (``is_protected``) listens on all addresses then. No other port is opened.
    """
    numbers = hidden_loopback(host)
    if numbers and is_protected and is_own_name(host):
        return wildcard_for(numbers), []
    return host, numbers
