"""What ``up --listen`` refuses, and ``join`` from Python."""

import pytest

import tracker_raft
from tracker_raft import (
    BadRequest,
    Cluster,
    Conflict,
    Forbidden,
    LocalError,
    Settings,
    TrackerClient,
)
from tracker_raft.config import Address
from tracker_raft.identity import own_clusters
from tracker_raft.support.net import nat, own_addresses

FAR = "192.0.2.7"


@pytest.mark.parametrize(
    ("listen", "secure", "cure"),
    [
        ("0.0.0.0", None, "address at which they reach this machine"),
        ("[::]", None, "wildcard"),
        (f"{FAR}:7000", None, "--base-port"),
        ("", None, "expected a host"),
        (FAR, None, "no such address"),
        (FAR, False, "--insecure cannot be combined"),
    ],
)
def test_a_wrong_host_starts_nothing(tmp_path, listen, secure, cure):
    with pytest.raises(BadRequest, match=cure):
        Cluster.up(1, data_dir=tmp_path / "t", listen=listen, secure=secure)
    assert not (tmp_path / "t").exists()


def test_in_wsl_the_errors_name_the_mirrored_mode(tmp_path, monkeypatch):
    monkeypatch.setenv("WSL_DISTRO_NAME", "Ubuntu")
    with pytest.raises(BadRequest, match=r"no such address.*networkingMode=mirrored"):
        Cluster.up(1, data_dir=tmp_path / "t", listen=FAR)
    assert "networkingMode=mirrored" in nat.for_unreached_peers()


@pytest.mark.full
def test_a_cluster_without_identity_stays_on_loopback(tmp_path, monkeypatch):
    with Cluster.up(1, data_dir=tmp_path, secure=False, listen="127.0.0.1") as cluster:
        before = cluster.layout
    monkeypatch.setattr(own_addresses, "is_own", lambda number: True)
    with pytest.raises(BadRequest, match="Add --secure"):
        Cluster.up(1, data_dir=tmp_path, listen=FAR)
    assert Cluster.attach(tmp_path).layout == before
    with pytest.raises(LocalError, match="exited"):
        Cluster.up(1, data_dir=tmp_path, listen="127.0.0.2", command=["false"])
    assert Cluster.attach(tmp_path).layout == before


@pytest.mark.full
def test_join_does_what_the_command_does(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    with Cluster.up(1) as one, Cluster.up(1) as other:
        with (
            TrackerClient(one, deadline_s=60) as first,
            TrackerClient(other, deadline_s=60) as second,
        ):
            line, others_line = first.join_line("publisher"), second.join_line()
        with pytest.raises(BadRequest, match="name 'a b'"):
            tracker_raft.join(line, name="a b")
        me = tracker_raft.join(f"'{line}'\n", name="ann")
        assert tracker_raft.join(line).principal == me.principal
        with TrackerClient(deadline_s=60) as client:
            assert client.identity.principal.name == "ann" and not client.list().files

        # The user's own cluster on the network does not get the certificate of the joined one.
        own_clusters.remember(own := Address(FAR, 7000), other.data_dir)
        assert Settings().credentials_for([own]).directory == other.identity.directory
        assert Settings().credentials_for([Address(FAR, 7001)]).directory == me.directory

        with pytest.raises(Conflict, match="replace=True"):
            tracker_raft.join(others_line)
        assert tracker_raft.join(others_line, replace=True).principal.role == "reader"
        with pytest.raises(Forbidden):
            tracker_raft.join(line, replace=True)  # it is used up


def test_an_ended_share_is_named_before_nat():
    """Broken: the user of a killed share is sent to look for a firewall."""
    advice = nat.for_unreached_peers()
    assert 0 <= advice.find("has ended") < advice.index("NAT or a firewall")
