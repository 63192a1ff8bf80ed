"""Later changes of the chart's installation: a second release, a new namespace, more trackers."""

from __future__ import annotations

import pytest
from fleet.kubernetes_api import NAMES, admit, api, look, open_roles, server  # noqa: F401
from joining_driver import WAIT_S, founded, free_addresses, host, node  # noqa: F401 a fixture
from waiting import wait_until

from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.config import Address
from tracker_raft.errors import Conflict, Unavailable
from tracker_raft.fleet.kubernetes import decisions, scaling
from tracker_raft.fleet.kubernetes.admission import admit_tracker
from tracker_raft.fleet.kubernetes.decisions import TRACKERS_SECRET
from tracker_raft.fleet.kubernetes.keeper import Keeper
from tracker_raft.identity import credentials
from tracker_raft.raft.startup.data_directory import REMOVED_NAME

# ruff: noqa: F811 the fixtures are imported
FIVE = [f"p2p-tracker-{number}" for number in range(5)]


@pytest.mark.parametrize(
    ("saved", "owner"),
    [
        (["p2p-tracker-0.p2p-tracker.prod.svc"], ""),
        (["p2p-tracker-4.p2p-tracker.prod.svc.cluster.local", "10.0.0.1"], ""),
        (["p2p-tracker-0.p2p-tracker.prod-2.svc"], "namespace prod-2"),
        (["10.0.0.1"], "10.0.0.1:7000"),
        ([], ""),
    ],
)
def test_a_key_belongs_to_the_release_whose_trackers_it_names(saved, owner):
    own = [Address("p2p-tracker-0.p2p-tracker.prod.svc", 7000)]
    assert decisions.other_release([Address(one, 7000) for one in saved], own) == owner


@pytest.mark.full
def test_a_second_release_leaves_the_key_of_the_first_alone(api, host, tmp_path):
    """Broken: staging takes production's nodes. So does a staging restored from its backup."""
    place = tmp_path / "node"
    assert look(api, host) == []
    with founded(tmp_path) as other:
        for cluster in (other, host):
            own = join_cluster(cluster.line(), place, "gpu1")
            own.keep_trackers(["p2p-tracker-0.p2p-tracker.prod.svc:7000"])
            before = {file: file.read_bytes() for file in place.iterdir()}
            with pytest.raises(Conflict, match=r"namespace prod; .* own agents\.hostPath"):
                admit(api, place)
            assert {file: file.read_bytes() for file in place.iterdir()} == before


@pytest.mark.full
def test_only_a_released_volume_forgets_its_claim(api, server, host):
    """Broken: the claim of a namespace that was made again stays Pending."""
    claim = {"namespace": "models", "name": "p2p-models"}
    for phase in ("Bound", "Released"):
        server.volumes[phase] = {
            "metadata": {"resourceVersion": "1"},
            "spec": {"claimRef": {**claim, "uid": "old"}},
            "status": {"phase": phase},
        }
    local, directory = host.line().trackers[0], host.data_dir / credentials.DIRECTORY
    keeper = Keeper(api, local, directory, {"n1": local}, volumes=["gone", "Bound", "Released"])
    (problem,) = keeper.look()
    assert "persistentvolumes/gone" in problem
    assert server.volumes["Released"]["spec"]["claimRef"] == claim
    assert server.volumes["Bound"]["spec"]["claimRef"]["uid"] == "old"


@pytest.mark.parametrize(
    ("replicas", "removed"), [(0, []), (1, []), (2, []), (3, FIVE[3:]), (4, FIVE[4:]), (5, [])]
)
def test_only_added_trackers_beyond_the_replicas_are_removed(replicas, removed):
    assert scaling.surplus([*FIVE, "outside-9"], replicas) == removed


def test_the_roles_of_the_chart_of_0_5_0_bootstrap_and_remove_nobody(api, server, tmp_path):
    server.replicas = None
    api.change(api.secret(TRACKERS_SECRET), {"empty.n2": b"1", "empty.n3": b"1"})
    assert admit_tracker(api, "n1", NAMES, tmp_path / "n1") is None
    assert scaling.surplus(FIVE, api.replicas(scaling.STATEFUL_SET)) == []


def test_the_first_of_five_trackers_waits_for_all_volumes(api, server, tmp_path):
    server.replicas = 5
    api.change(api.secret(TRACKERS_SECRET), {"empty.n2": b"1", "empty.n3": b"1"})
    with pytest.raises(Unavailable, match="for p2p-tracker-3, p2p-tracker-4 to start"):
        admit_tracker(api, "n1", NAMES, tmp_path / "n1")


@pytest.mark.parametrize(("own", "is_kept"), [(FIVE[2], True), (FIVE[3], False)])
def test_only_an_added_tracker_deletes_its_data_after_a_removal(tmp_path, own, is_kept):
    data_dir = tmp_path / "node"
    for directory in (data_dir, tmp_path / "node.removed"):
        directory.mkdir()
        (directory / "log").touch()
    scaling.clear_if_removed(own, data_dir)
    assert (data_dir / "log").exists()
    (data_dir / REMOVED_NAME).touch()
    scaling.clear_if_removed(own, data_dir)
    assert any(tmp_path.iterdir()) == is_kept


@pytest.mark.full
def test_an_added_tracker_joins_leaves_and_joins_with_its_old_volume(api, server, host, tmp_path):
    own, addresses = FIVE[3], free_addresses()
    data_dir = tmp_path / own

    def voters():
        return [one.node for one in host.operator.members(deadline_s=WAIT_S) if one.votes]

    def admitted():
        return admit_tracker(api, own, ["n1"], data_dir / credentials.DIRECTORY)

    def shrink_by_the_keeper():
        assert look(api, host, ["n1"]) == []

    assert look(api, host, ["n1"]) == look(api, host, ["n1"]) == []
    with pytest.raises(Unavailable, match="is a new tracker, and waits"):
        admitted()
    for shrink in (lambda: scaling.leave(api, own, data_dir), shrink_by_the_keeper):
        server.replicas = 4
        assert look(api, host, ["n1"]) == []
        with node(data_dir, *addresses, "--join", str(admitted())) as process:
            wait_until(lambda: own in voters(), "the added tracker votes", WAIT_S)
            for server.replicas in (4, 0):  # an eviction, and a stop of all trackers
                scaling.leave(api, own, data_dir)
            assert "scale it back" in look(api, host, ["n1"])[0]
            assert own in voters()
            server.replicas = 3
            shrink()
            process.wait(WAIT_S)
        assert voters() == ["n1"]
        assert look(api, host, ["n1"]) == []
        assert open_roles(host) == ["reader"]
