"""Who is believed for a name: the first signer, those the user accepts, and nothing outdated."""

from __future__ import annotations

import re
from collections.abc import Sequence

import pytest

from tracker_raft.client.trust.decision import ANYBODY, Known, judge, signed_later
from tracker_raft.errors import BadRequest, NotTrusted
from tracker_raft.protocol.records import FileRecord

ANN, BOB, EVE = "a1" * 32, "b2" * 32, "e3" * 32
NAMES = {ANN: "ann", BOB: "bob", EVE: "eve"}
NAME = "models/a"


def by(signer: str, time_ms: int, version: int = 1, reference: str = NAME) -> Known:
    return Known(signer, time_ms, version, NAMES.get(signer[:64], ""), reference)


class User:
    """Remembers what it is told to."""

    def __init__(self) -> None:
        self.known: Sequence[Known] = []

    def sees(self, *found: Known, asked: str = NAME, signed_by: Sequence[str] = ()) -> None:
        """Look up ``asked``, and find these signatures in the answer."""
        version = found[0].version if found else 9
        record = FileRecord(asked.partition("@")[0], version, bytes(32), 1, 1, 1 << 14)
        self.known = judge(record, asked, found, self.known, signed_by)

    def refuses(
        self, text: str, *found: Known, asked: str = NAME, signed_by: Sequence[str] = ()
    ) -> None:
        before = self.known
        with pytest.raises(NotTrusted, match=text) as refusal:
            self.sees(*found, asked=asked, signed_by=signed_by)
        assert re.search(r"Nothing was fetched\. If .*: --signed-by", str(refusal.value))
        assert self.known is before


@pytest.fixture
def user() -> User:
    """Has seen version 3 of the name, signed by Ann at 30."""
    user = User()
    user.sees(by(ANN, 30, 3))
    return user


def test_the_first_signer_stays(user: User) -> None:
    """Broken: a tracker that makes a certificate can replace what everybody fetches."""
    user.sees(by(ANN, 30, 3))
    told = "signed by key e3e3e3e3e3e3e3e3, which the trackers call eve; so far: key a1a1.* .ann"
    user.refuses(told, by(EVE, 40, 4))
    user.sees(by(ANN, 40, 4))
    assert user.known == [by(ANN, 40, 4)]


def test_what_was_signed_stays_signed(user: User) -> None:
    """Broken: a tracker leaves the signature out, and exchanges the content."""
    user.refuses(r"models/a v9 is not signed; so far: key a1a1a1a1a1a1a1a1 \(ann\)")
    user.refuses("not signed", asked=f"{NAME}@v9")
    user.sees(asked="models/b")
    user.sees(by(ANN, 9, 1, "models/b"), asked="models/b")


def test_an_older_statement_is_refused_as_the_newest_only(user: User) -> None:
    """Broken: a tracker hides a new version, or nobody can fetch an old one on purpose."""
    user.refuses("models/a is v2, but v3 was there before and is signed later", by(ANN, 20, 2))
    user.sees(by(ANN, 20, 2), asked=f"{NAME}@v2")
    user.refuses("models/a is v2.* can share a new version[.] A tracker", by(ANN, 20, 2))
    user.sees(by(ANN, 20, 2), by(ANN, 40, 2))  # v3 was removed, and Ann has signed that
    user.refuses("models/a is v3, but v2", by(ANN, 30, 3))


def test_a_tag_is_remembered_by_itself(user: User) -> None:
    """Broken: a tracker moves a tag back, or nobody can move one."""
    stable = f"{NAME}@stable"
    user.sees(by(ANN, 20, 2), by(ANN, 50, 2, stable), asked=stable)
    user.sees(by(ANN, 10, 1), by(ANN, 60, 1, stable), asked=stable)
    moved_back = by(ANN, 20, 2), by(ANN, 50, 2, stable)
    user.refuses("models/a@stable is v2, but v1", *moved_back, asked=stable)
    user.refuses("models/a@stable v1 is not signed", by(ANN, 10, 1), asked=stable)
    user.refuses("signed by key e3", by(ANN, 10), by(EVE, 70, 1, stable), asked=stable)


def test_an_accepted_signer_may_sign_the_whole_namespace(user: User) -> None:
    """Broken: in a team every name needs an acceptance for each of its publishers."""
    user.sees(by(BOB, 5, 1, "models/b"), asked="models/b")
    user.refuses("signed by key b2", by(BOB, 40, 4))
    user.refuses("signed by key e3", by(EVE, 40, 4), signed_by=[BOB[:16]])
    user.sees(by(BOB, 40, 4), signed_by=["bob"])
    user.sees(by(ANN, 50, 5))
    user.sees(by(ANN, 5, 1, "models/c"), asked="models/c")
    user.sees(by(BOB, 60, 2, "models/c"), asked="models/c")
    user.sees(by(ANN, 5, 1, "data/c"), asked="data/c")
    user.refuses("signed by key b2", by(BOB, 60, 2, "data/c"), asked="data/c")


def test_the_options_in_a_refusal_accept_what_was_refused(user: User) -> None:
    """Broken: Bob moves a tag to Ann's version, and no error names options that work."""
    stable = f"{NAME}@stable"
    released = by(ANN, 30, 3), by(BOB, 40, 3, stable)
    for given in ([], [BOB[:16]], [ANN[:16]]):
        with pytest.raises(NotTrusted) as refusal:
            user.sees(*released, asked=stable, signed_by=given)
        options = re.findall(r"--signed-by (\w+)", str(refusal.value))
        assert sorted(options) == [ANN[:16], BOB[:16]]
    user.sees(*released, asked=stable, signed_by=options)
    user.sees(by(ANN, 50, 4), by(BOB, 60, 4, stable), asked=stable)


def test_a_refusal_suggests_nobody_else(user: User) -> None:
    """Broken: whoever accepts one key accepts that of a stranger with it."""
    both = by(EVE, 30, 4), by(BOB, 40, 4, f"{NAME}@stable")
    with pytest.raises(NotTrusted, match=rf"--signed-by {EVE[:16]}, in Python signed_by='e3"):
        user.sees(*both, asked=f"{NAME}@stable")


def test_pinned_signers_are_checked_at_first_sight_too() -> None:
    """Broken: a machine that remembers nothing believes anybody, whatever the script says."""
    for found in ((by(EVE, 10),), ()):
        User().refuses(f"; expected: {ANN[:16]} or {BOB}", *found, signed_by=[ANN[:16], BOB])
    user = User()
    user.sees(by(BOB, 10), signed_by=[ANN[:16], BOB])
    user.refuses("is v1, but v1 was there before", by(BOB, 9), signed_by=[BOB])


def test_anybody_may_be_accepted_once(user: User) -> None:
    """Broken: after a legitimate change there is no way on, or everything is believed from then."""
    user.sees(by(EVE, 10, 1), signed_by=[ANYBODY])
    user.refuses("is v1", by(EVE, 9, 1))
    user.sees(by(ANN, 11, 2))  # it was known before
    user.refuses("signed by key b2", by(BOB, 50, 5))
    user.sees(signed_by=[ANYBODY])
    user.sees()


def test_a_person_is_a_key_that_was_seen(user: User) -> None:
    """Broken: a tracker that calls its own key 'ann' is believed as Ann."""
    user.sees(by(EVE, 5, 1, "x"), asked="x")
    with pytest.raises(BadRequest, match="nothing signed by 'bob' was fetched here"):
        user.sees(by(BOB, 40, 4), signed_by=["bob"])
    user.sees(by(EVE, 5, 1, "y")._replace(signer=BOB, person="ann"), asked="y")
    with pytest.raises(BadRequest, match=r"'ann' signs with several keys: a1a1.*, b2b2"):
        user.sees(by(ANN, 40, 4), signed_by=["ann"])
    with pytest.raises(BadRequest, match="nothing signed by 'a1a1a1a1'"):
        user.sees(by(ANN, 40, 4), signed_by=[ANN[:8]])  # so short that others can have it too


def test_a_key_of_another_cluster_is_another_signer(user: User) -> None:
    """Broken: what Ann published under this name in another cluster is accepted in this one."""
    elsewhere = f"{ANN}@{'cc' * 16}"
    user.refuses("for another cluster, which .*; so far: key a1", by(elsewhere, 40, 4))
    restored = User()
    restored.sees(by(elsewhere, 40, 4))
    restored.sees(by(elsewhere, 50, 5))
    restored.sees(by(ANN, 60, 6))


def test_a_host_that_trusts_its_cluster_believes_an_older_statement(user: User) -> None:
    """Broken: it refuses what a restore has brought back, or forgets that it has seen more."""
    record, older = FileRecord(NAME, 2, bytes(32), 1, 1, 1 << 14), [by(ANN, 20, 2)]
    known = judge(record, NAME, older, user.known, trusts_cluster=True)
    assert signed_later(NAME, older, known) == by(ANN, 30, 3)
    assert signed_later(f"{NAME}@v2", older, known) is None
    with pytest.raises(NotTrusted, match="v3 was there before"):
        judge(record, NAME, older, known, [ANN], trusts_cluster=True)
