"""Parses and prints the address of a TCP port. Pure."""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass

from tracker_raft.errors import BadRequest
from tracker_raft.support.join_scheme import check_no_join_token

ADDRESS_CHARS_MAX = 262
"""The greatest length of an address: a host name of 253 characters, brackets, a colon and a
port."""


@dataclass(frozen=True, slots=True, order=True)
class Address:
    """A host and a TCP port. ``str()`` gives ``host:port`` (IPv6 hosts in brackets).

    Attributes:
        host: The host name or IP address, without brackets.
        port: The number of the TCP port.
    """

    host: str
    port: int

    @classmethod
    def parse(cls, text: object) -> Address:
        """Parse ``host:port`` or ``[v6]:port``. Raises :class:`BadRequest` for anything else."""
        if isinstance(text, str) and "/" in text[:ADDRESS_CHARS_MAX]:
            check_no_join_token(text)
            scheme, mark, rest = text.rpartition("://")
            place = rest.partition("/")[0].rpartition("@")[2][:ADDRESS_CHARS_MAX]
            # Only the host and the port are shown: a URL may have a password.
            raise BadRequest(
                f"address {scheme + mark + place + '/...'!a}: expected host:port, not a URL; leave "
                f"out everything before the host and after the port, as in {place or 'host:7000'}"
            )
        address = cls.logged(text)
        labels = address.host.removesuffix(".").split(".")
        if ":" not in address.host and not all(0 < len(label) <= 63 for label in labels):
            raise BadRequest(f"address {text!r}: each label of a host name has 1 to 63 characters")
        return address

    @classmethod
    def logged(cls, text: object) -> Address:
        """Parse an address in the log. Raises :class:`BadRequest`.

        The check never changes, because all releases must agree on it. It accepts some host names
        that no resolver does.
        """
        if type(text) is not str:
            raise BadRequest(f"address is {type(text).__name__}, expected text: host:port")
        if len(text) > ADDRESS_CHARS_MAX:
            raise BadRequest(f"address of {len(text)} characters, limit {ADDRESS_CHARS_MAX}")
        host, colon, port = text.rpartition(":")
        if host.startswith("[") and host.endswith("]"):
            host = host[1:-1]
        elif ":" in host:
            raise BadRequest(f"address {text!a}: an IPv6 host needs brackets, as in [::1]:7000")
        if not colon or not host or not port.isascii() or not port.isdigit():
            raise BadRequest(f"address {text!a}: expected host:port")
        number = int(port)
        if not 0 < number < 65536 or len(host) > 253 or any(c <= " " or c > "~" for c in host):
            raise BadRequest(f"address {text!a}: expected a host name and a port from 1 to 65535")
        return cls(host, number)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def is_loopback(host: str) -> bool:
    """Whether ``host`` is a loopback address, also an IPv4-mapped one, or ``localhost``."""
    if host == "localhost":
        return True
    try:
        number = ipaddress.ip_address(host)
    except ValueError:
        return False
    return (getattr(number, "ipv4_mapped", None) or number).is_loopback
