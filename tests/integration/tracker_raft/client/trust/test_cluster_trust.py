"""Hosts that accept every publisher of their cluster, and the cure for those that do not."""

from __future__ import annotations

from contextlib import ExitStack
from copy import replace

import pytest
from signing_team import NAME, Team

from peer.fleet.agent.causes import code_of
from peer.fleet.agent.reports import failure_report
from tracker_raft import NotTrusted
from tracker_raft.client.trust.decision import Known, admitting, judge
from tracker_raft.client.trust.verification import Verification
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, Damaged
from tracker_raft.fleet.protocol.failure_codes import FailureCode, is_caused_by
from tracker_raft.identity.join_token import JoinToken, secret_in
from tracker_raft.identity.signer_trust import FILE_NAME, SignerTrust


@pytest.fixture
def team(tmp_path, monkeypatch):
    """The host has fetched Ann's first version."""
    with ExitStack() as stack:
        team = Team(tmp_path, monkeypatch, stack)
        team.ann.publish()
        assert team.host.get() == 1
        yield team


def test_a_host_follows_its_choice(team):
    team.bob.publish()
    team.host.own.keep_signer_trust(SignerTrust.CLUSTER)
    assert team.host.get() == 2
    team.host.own.keep_signer_trust(SignerTrust.PINNED)
    team.eve.publish()
    with pytest.raises(NotTrusted, match="so far"):
        team.host.get()


def test_an_older_version_is_accepted_and_invalid_signatures_are_refused(team):
    team.host.own.keep_signer_trust(SignerTrust.CLUSTER)
    first = team.cluster.record(NAME)
    team.bob.publish()
    assert team.host.get() == 2
    second = team.cluster.record(NAME)
    for lie, reason in (
        (replace(second, content=bytes(32)), "not valid"),
        (replace(second, signature=b""), "not signed"),
    ):
        team.cluster.lies[NAME] = lie
        with pytest.raises(NotTrusted, match=reason):
            team.host.get()
    team.cluster.lies[NAME] = first
    assert team.host.get() == 1


def test_a_list_of_publishers_still_refuses_an_older_version(team):
    team.host.own.keep_signer_trust(SignerTrust.CLUSTER)
    team.ann.sign(team.bob.key)
    first = team.cluster.record(NAME)
    team.bob.publish()
    assert team.host.get() == 2
    team.cluster.lies[NAME] = first
    with pytest.raises(NotTrusted, match="old version"):
        team.host.get()


def test_a_signer_for_another_cluster_needs_to_be_admitted(team):
    record, known = team.cluster.record(NAME), [Known("a" * 64, 1, 1, "", NAME)]
    found = [Known(f"{'b' * 64}@{'c' * 32}", 2, 2, "", NAME)]
    with pytest.raises(NotTrusted, match="for another cluster"):
        judge(record, NAME, found, known, trusts_cluster=True)
    assert found[0] in judge(record, NAME, found, admitting(["b" * 16], "models", known))
    with pytest.raises(NotTrusted):
        judge(record, NAME, found, admitting(["b" * 16], "other", known))


def test_given_keys_and_lists_take_precedence(team):
    team.host.own.keep_signer_trust(SignerTrust.CLUSTER)
    team.eve.publish()
    with pytest.raises(NotTrusted, match="expected"):
        team.host.get(NAME, team.ann.key)
    team.ann.sign(team.bob.key)
    with pytest.raises(NotTrusted, match="not in the list"):
        team.host.get()
    team.bob.publish()
    assert team.host.get() == 3


def test_the_cure_fits_into_the_report_of_an_agent(team):
    name = "models/" + "long" * 40
    team.ann.publish(name)
    team.host.get(name)
    team.bob.publish(name)
    with pytest.raises(NotTrusted) as refusal:
        team.host.get(name)
    report = failure_report(bytes(32), str(refusal.value), retries=100).message
    assert is_caused_by(FailureCode.UNTRUSTED_SIGNER, "", report)
    assert code_of(refusal.value) is FailureCode.UNTRUSTED_SIGNER
    assert f"user runs `p2p-cluster trust {team.bob.key[:16]} --namespace models`" in report


def test_a_verdict_alone_records_nothing(team):
    team.ann.sign(team.bob.key)
    team.bob.publish()
    host, before = team.host, {one: one.read_bytes() for one in team.host.state.iterdir()}
    checks = Verification(host.own, host.state, host.client.publisher_lists)
    checks.check(host.client.lookup(NAME), f"{NAME}@v2", remember=False)
    assert {one: one.read_bytes() for one in host.state.iterdir()} == before


def test_a_publisher_learns_of_a_refusal_beforehand(team):
    ann, bob, eve = team.ann, team.bob, team.eve
    assert ann.client.signer_refusal(NAME, ["stable"]) is None
    assert bob.client.signer_refusal("models/new") is None
    assert f"trust {bob.key[:16]} --namespace models" in bob.client.signer_refusal(NAME)
    eve.own.keep_signer_trust(SignerTrust.CLUSTER)
    assert eve.client.signer_refusal(NAME) is None
    ann.sign(bob.key)
    assert bob.client.signer_refusal(NAME) is None
    assert f"grant models {eve.key[:16]}" in eve.client.signer_refusal("models/new")


def test_a_damaged_choice_is_an_error(team):
    (team.host.own.directory / FILE_NAME).write_text("all\n")
    with pytest.raises(Damaged, match="trust pinned"):
        team.host.get()


def test_a_join_line_carries_the_choice():
    pinned = JoinToken((Address("10.0.0.1", 7000),), bytes(32), bytes(20))
    assert str(pinned) == f"p2p+join://10.0.0.1:7000/{'A' * 43}/{'A' * 27}"
    assert JoinToken.parse(str(pinned)).trust is SignerTrust.PINNED
    line = replace(pinned, trust=SignerTrust.CLUSTER)
    assert JoinToken.parse(str(line)) == line
    assert secret_in(str(line)) == "A" * 27
    with pytest.raises(BadRequest, match="expected pinned or cluster"):
        JoinToken.parse(str(line).replace("=cluster", "=all"))


@pytest.mark.parametrize("signed_by", [(), ("any",)])
def test_an_earlier_version_is_checked_and_lowers_nothing(team, signed_by):
    first = team.cluster.record(NAME)
    team.ann.publish()
    assert team.host.get() == 2
    checks = Verification(team.host.own, team.host.state)
    checks.check(first, NAME, signed_by, earlier=True)
    with pytest.raises(NotTrusted, match="old version"):
        checks.check(first, NAME)
    team.eve.publish()
    for lie, reason in (
        (replace(first, content=bytes(32)), "not valid"),
        (replace(first, signature=b""), "not signed"),
        (team.cluster.record(NAME), "Untrusted signer"),
    ):
        with pytest.raises(NotTrusted, match=reason):
            checks.check(lie, NAME, earlier=True)
