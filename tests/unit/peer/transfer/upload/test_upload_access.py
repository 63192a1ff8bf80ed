"""Which contents a peer may get here, one test for each rule of
:mod:`peer.transfer.upload.access`."""

from __future__ import annotations

import pytest

from peer.transfer.upload.access import CONTENTS_MAX, INVALID_MAX, SHOWN_MAX, SHOWN_PERIOD_S, Access
from tracker_raft.errors import BadRequest
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.identity.tickets import Tickets

OWN, OTHER = "a" * 64, "b" * 64
GOOD, BAD = b"good", b"bad"


class Checked(Tickets):
    """Accepts one ticket until it has ended."""

    def __init__(self) -> None:
        super().__init__(Principal(AccessRole.READER, "ann", OWN))
        self.ended = self.revoked = False

    def check(self, ticket: bytes, content: bytes, holder: str) -> int | None:
        return 1 if ticket == GOOD and holder == OTHER and not self.ended else None

    def has_ended(self, until_ms: int) -> bool:
        return self.ended

    def has_good_signer(self, ticket):
        return not self.revoked


def test_each_request_needs_a_ticket_that_has_not_ended() -> None:
    """Broken: one valid ticket opens a connection for all contents, or for as long as it stays."""
    tickets = Checked()
    access = Access(tickets, OTHER)
    assert not access.allows(b"x")
    access.show(b"x", BAD)
    assert not access.allows(b"x")
    access.show(b"x", GOOD)
    assert access.allows(b"x") and not access.allows(b"y")
    access.show(b"x", BAD)
    assert access.allows(b"x"), "the better one still counts"
    tickets.ended = True
    assert not access.allows(b"x")


def test_peers_of_one_key_need_no_ticket() -> None:
    """Broken: somebody cannot fetch from the own machine what has no name."""
    assert Access(Checked(), OWN).allows(b"x")


def test_a_flood_of_invalid_tickets_ends_the_connection() -> None:
    """Broken: one peer keeps a seeder busy with signatures."""
    access = Access(Checked(), OTHER)
    for _ in range(2):
        for _ in range(INVALID_MAX):
            access.show(b"x", BAD)
        access.show(b"x", GOOD)
    for _ in range(INVALID_MAX):
        access.show(b"x", BAD)
    with pytest.raises(BadRequest, match="invalid tickets"):
        access.show(b"x", BAD)


def test_a_flood_of_valid_tickets_ends_the_connection() -> None:
    """Broken: one peer keeps a seeder busy with signatures, if they are good ones."""
    now_s = [1000.0]
    access = Access(Checked(), OTHER, lambda: now_s[0])
    for _ in range(SHOWN_MAX):
        access.show(b"x", GOOD)
    for _ in range(3):
        now_s[0] += SHOWN_PERIOD_S
        access.show(b"x", GOOD)
    with pytest.raises(BadRequest, match="tickets at once"):
        access.show(b"x", GOOD)


def test_few_tickets_are_kept() -> None:
    """Broken: a connection needs more and more memory."""
    access = Access(Checked(), OTHER)
    contents = [number.to_bytes(32, "big") for number in range(CONTENTS_MAX + 1)]
    for content in contents:
        access.show(content, GOOD)
    assert [access.allows(content) for content in contents] == [False] + [True] * CONTENTS_MAX


def test_a_shown_ticket_ends_when_its_tracker_is_revoked():
    access = Access(tickets := Checked(), OTHER)
    access.show(b"x", GOOD)
    tickets.revoked = True
    assert not access.allows(b"x")


def test_a_connection_carries_any_number_of_downloads_and_each_shows_its_tickets():
    access = Access(Checked(), OTHER, lambda: 0.0)
    for _ in range(10 * SHOWN_MAX):
        access.show(b"x", GOOD)
        access.show(b"base", BAD)
        assert access.allows(b"x")
        access.release()
        assert not access.allows(b"x")
