"""The choice of a real cluster reaches its operator and those who join."""

import pytest

from tracker_raft import TrackerClient
from tracker_raft.client.trust.joining import ensure_joined
from tracker_raft.cluster import identities
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import BadRequest, Forbidden
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.signatures import Signature


@pytest.mark.full
def test_the_choice_is_passed_on_kept_and_changed(tmp_path):
    def invite(cluster, **options):
        with TrackerClient(cluster.endpoints, identity=cluster.identity) as client:
            return JoinToken.parse(client.join_line(**options))

    with Cluster.up(1, data_dir=tmp_path / "t", trust="cluster") as cluster:
        line = invite(cluster)
        host, _ = ensure_joined(line, tmp_path / "host", "host")
        assert host.signer_trust is cluster.identity.signer_trust is SignerTrust.CLUSTER
        identities.change_trust(host, SignerTrust.PINNED)
        assert ensure_joined(line, tmp_path / "host", "host")[0].signer_trust is SignerTrust.PINNED
        assert invite(cluster, trust="pinned").trust is SignerTrust.PINNED
    with Cluster.up(1, data_dir=tmp_path / "t") as cluster:
        assert invite(cluster).trust is SignerTrust.CLUSTER
        identities.change_trust(cluster.identity, SignerTrust.PINNED)
    with Cluster.up(1, data_dir=tmp_path / "t") as cluster:
        assert invite(cluster).trust is SignerTrust.PINNED


@pytest.mark.full
def test_trackers_take_a_signature_only_from_its_key():
    signature = Signature(1, bytes(16), bytes(32), 1, bytes(64)).packed()
    wanted = Publish("a", bytes(32), 10, 100, 524288, signature=signature)
    with (
        Cluster.up(1) as cluster,
        TrackerClient(cluster.endpoints) as client,
        pytest.raises(Forbidden, match="another key"),
    ):
        client.call(wanted)


@pytest.mark.parametrize("options", [{"trust": "all"}, {"trust": "cluster", "secure": False}])
def test_an_impossible_choice_is_refused(options):
    with pytest.raises(BadRequest, match="trust"):
        Cluster.up(1, **options)
