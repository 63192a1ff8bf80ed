"""Which keys belong to a user, and to those whom the user invited."""

from __future__ import annotations

from copy import replace

from tracker_raft import KeyState
from tracker_raft.client.calls.users import invited_by, joined_like, keys_of

ANN, DESK, BOB, EVE, ZOE, SUE = (letter * 64 for letter in "abcdef")


def key(key: str, name: str, inviter: str = "", *, revoked: bool = False) -> KeyState:
    return KeyState(key, "operator", name, 1.0, revoked, 0.0, inviter)


KEYS = [
    key(ANN, "ann"),
    key(DESK, "ann", ANN),
    key(BOB, "bob", DESK, revoked=True),
    key(EVE, "eve", BOB),
    key(ZOE, "zoe", "9" * 64),
    key(SUE, "sue"),
]


def names(found: list[KeyState]) -> list[str]:
    return [one.name for one in found]


def test_a_user_is_a_name_or_a_key() -> None:
    """Broken: a lost machine stays in, or all machines of a user end for one."""
    assert names(keys_of("ann", KEYS)) == ["ann", "ann"]
    assert keys_of("b" * 8, KEYS) == [KEYS[1]]
    assert keys_of("b" * 7, KEYS) == keys_of("", KEYS) == keys_of("bob", KEYS) == []
    assert keys_of(BOB, KEYS) == []  # it is revoked
    assert keys_of("8" * 64, KEYS)[0].key == "8" * 64


def test_guests_of_guests_are_found() -> None:
    """Broken: an operator who was revoked has friends in the cluster, or others are taken for
    them."""
    assert names(invited_by("ann", KEYS)) == ["eve"]  # also through a key that is revoked
    assert names(invited_by("bob", KEYS)) == names(invited_by(BOB, KEYS)) == ["eve"]
    assert names(invited_by("9" * 64, KEYS)) == ["zoe"]  # whom the cluster has forgotten
    assert invited_by("", KEYS) == invited_by("sue", KEYS) == []
    circle = [key(ANN, "ann", BOB), key(BOB, "bob", ANN)]
    assert names(invited_by("ann", circle)) == ["bob"]


def test_whoever_used_the_same_line_is_found() -> None:
    """Broken: a stolen laptop is revoked, and the keys that it let in with its join line stay."""
    line, other = "c" * 64, "d" * 64
    lines = {"ann": line, "her laptop": line, "bob": other, "gone": line, "ann's friend": ""}
    keys = [
        replace(key(letter * 64, name, revoked=name == "gone"), line=used)
        for letter, (name, used) in zip("12345", lines.items(), strict=True)
    ]
    keys.append(key("6" * 64, "guest", "2" * 64))
    assert names(joined_like("ann", keys)) == ["her laptop"]
    assert names(invited_by("ann", keys)) == ["her laptop", "guest"]
    assert joined_like("ann's friend", keys) == joined_like("", keys) == []
    assert names(invited_by(line[:8], keys)) == ["ann", "her laptop", "guest"]
