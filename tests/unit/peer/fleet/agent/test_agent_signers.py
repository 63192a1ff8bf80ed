"""The label that tells a push whether only the hosts can decide on its signer."""

from types import SimpleNamespace

import pytest

from peer.fleet.agent.signers import SignersLabel
from peer.fleet.pushing.decisions import all_refuse_strangers
from tracker_raft.client.trust.decision import Known, admitting
from tracker_raft.client.trust.known_signers import KnownSigners
from tracker_raft.identity.signer_trust import SignerTrust


def test_the_label_follows_what_the_user_admits(tmp_path):
    said, identity = [], SimpleNamespace(signer_trust=SignerTrust.PINNED)
    label = SignersLabel({"gpu": "a"}, identity, tmp_path, said.append)
    known = KnownSigners(lambda: ["c"], tmp_path)
    label.step(0)
    known.update("m/a", lambda _: [Known("a" * 64, 5, 1, "", "m/a")])
    label.step(1)
    assert said == [{"gpu": "a", "signers": "first"}]

    known.update("m/a", lambda before: admitting(["b" * 16], "m", before))
    label.step(2)
    identity.signer_trust = SignerTrust.CLUSTER
    label.step(3)
    assert said[1:] == [{"gpu": "a", "signers": "own"}, {"gpu": "a", "signers": "cluster"}]


@pytest.mark.parametrize(
    ("labels", "holds", "is_refused"),
    [
        ({"signers": "first"}, True, True),
        ({"signers": "first"}, False, False),  # it may never have seen the name
        ({}, True, False),  # release 0.3.0, perhaps with --signed-by
        ({"signers": "own"}, True, False),
        ({"signers": "cluster"}, True, False),
        ({"signers": "of the user"}, True, False),
    ],
)
def test_one_host_that_may_accept_a_new_signer_is_asked(labels, holds, is_refused):
    strict = SimpleNamespace(peer="a", labels={"signers": "first"})
    other = SimpleNamespace(peer="b", labels=labels)
    assert all_refuse_strangers([strict, other], {"a", "b"} if holds else {"a"}) == is_refused
