"""If a test here fails, a name in the trackers makes peers reach what only they can reach, or makes
many of them connect to one address."""

from __future__ import annotations

import pytest

from peer.transfer.swarm.reach import (
    FRUITLESS_MAX,
    Dials,
    not_to_be_dialled,
)


@pytest.mark.parametrize("host", ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"])
def test_loopback_is_dialled_only_when_named_from_here(host: str) -> None:
    """Broken: another machine makes this one connect to its own services."""
    assert "is a loopback address that another machine named" in not_to_be_dialled(
        host, named_locally=False
    )
    assert not_to_be_dialled(host, named_locally=True) == ""


@pytest.mark.parametrize("host", ["169.254.169.254", "fe80::1", "fe80::1%eth0"])
def test_a_neighbour_is_dialled_only_when_named_from_here(host: str) -> None:
    """Broken: another machine reaches what only neighbours of this one can."""
    assert "is a link-local address that another machine named" in not_to_be_dialled(
        host, named_locally=False
    )
    assert not_to_be_dialled(host, named_locally=True) == ""


@pytest.mark.parametrize("named_locally", [False, True])
@pytest.mark.parametrize("host", ["0.0.0.0", "::", "224.0.0.1", "ff02::1", "255.255.255.255"])
def test_what_is_no_machine_is_never_dialled(host: str, named_locally: bool) -> None:
    """Broken: an address that means many, or nobody, is connected to."""
    assert not_to_be_dialled(host, named_locally=named_locally)


@pytest.mark.parametrize("host", ["10.0.0.5", "2001:db8::1", "tracker.example"])
def test_other_machines_are_dialled(host: str) -> None:
    """Broken if peers on other machines cannot be reached any more."""
    assert not_to_be_dialled(host, named_locally=False) == ""


def test_one_address_is_one_peer_and_given_up_after_a_while() -> None:
    """Broken: a thousand names make a thousand connections to one address."""
    dials, now_s = Dials(), 0.0
    for _ in range(FRUITLESS_MAX):
        assert dials.useless("a:1") is None
        assert dials.may("a:1", "one", now_s)
        dials.began("a:1", "one")
        assert not dials.may("a:1", "two", now_s)
        dials.ended("a:1", now_s, failed=True, fruitless=True)
        assert not dials.may("a:1", "two", now_s), "what went wrong makes every name wait"
        now_s += 3600.0
    assert not dials.may("a:1", "two", now_s)
    assert "delivered nothing" in (dials.useless("a:1") or "")
    assert dials.may("b:1", "two", now_s)
