"""The label that tells a push whether only the hosts can decide on its signer."""

from types import SimpleNamespace

from peer.agent.signers import SignersLabel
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
    assert said == []

    known.update("m/a", lambda before: admitting(["b" * 16], "m", before))
    label.step(2)
    identity.signer_trust = SignerTrust.CLUSTER
    label.step(3)
    assert said == [{"gpu": "a", "signers": "own"}, {"gpu": "a", "signers": "cluster"}]
