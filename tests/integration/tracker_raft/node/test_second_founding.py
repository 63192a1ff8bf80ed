"""Trackers that start without their volumes never pass for the cluster that clients know."""

import shutil
from contextlib import closing
from functools import partial

import pytest
from advice import typed
from instances import Instances, names, publish, voters, waits_because
from patient import patient_client
from waiting import LIMIT_S, wait_until

import peer
from tracker_raft import (
    BadRequest,
    LocalError,
    NotFound,
    OtherFounding,
    P2PError,
    TrackerClient,
    TrackerNode,
    join,
    new_secret,
    recover,
)
from tracker_raft.identity.known_founding import FILE_NAME
from tracker_raft.raft.reconfiguration import history_keeper
from tracker_raft.testing import placeholder

pytestmark = pytest.mark.full

TRY_S = 0.3


@pytest.fixture
def service(tmp_path, monkeypatch):
    monkeypatch.setattr(history_keeper, "MEMBERS_WAIT_S", 0.0)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    with closing(Instances(tmp_path, secret=new_secret())) as instances:
        yield instances


def unmount(service, nodes):
    service.stop(nodes)
    for node in nodes:
        (service.directory / node).rename(service.directory / f"volume-{node}")


def mount(service, nodes):
    service.lose_disk(nodes)
    for node in nodes:
        (service.directory / f"volume-{node}").rename(service.directory / node)


def refusal(call):
    """Repeat ``call`` until a tracker has answered it in time, and return the message."""
    said = []

    def is_refused():
        with pytest.raises(P2PError) as caught:
            call(deadline_s=TRY_S)
        assert caught.value.code in ("no_tracker", "outcome_unknown", OtherFounding.code)
        said.append(caught.value)
        return isinstance(caught.value, OtherFounding)

    wait_until(is_refused, "the client refuses the founding")
    return str(said[-1])


def grown(service):
    a = service.start("a", "a")
    publish(a, "old")
    for node, members in ("b", "ab"), ("c", "abc"):
        service.start(node, members)
        a.client.add_node(service.listen(node), deadline_s=LIMIT_S)
    return service.running["b"]


@pytest.mark.parametrize("members", ["a", "abc"])
def test_clients_refuse_a_second_founding_and_go_on_when_the_volumes_are_back(service, members):
    first = service.found(members)[0]
    publish(first, "old")
    join(first.invite("publisher"), name="ann")
    with patient_client() as running:
        running.publish("mine", **placeholder("mine"))
        unmount(service, members)
        empty = service.found(members)[0]
        with TrackerClient() as later:
            for client in (running, later):
                said = refusal(partial(client.publish, "new", **placeholder("new")))
                assert "volumes back" in said and "join --replace TOKEN" in said
                refusal(partial(client.lookup, "old", level="local"))
        assert names(empty) == [] and empty.client.status()["sessions"] == 0
        mount(service, members)
        service.found(members)
        running.publish("new", **placeholder("new"))
        assert [one.name for one in running.files()] == ["mine", "new", "old"]


def test_a_call_that_waits_at_empty_trackers_does_not_run_in_their_founding(service):
    first = service.found("ab")[0]
    join(first.invite("operator"), name="ann")
    unmount(service, "ab")
    service.start("a", "ab")
    with patient_client([service.listen("a")]) as client:
        assert client.status()["founding"] is None
        empty = service.start("b", "ab")
        with pytest.raises(P2PError) as caught:
            client.publish("new", **placeholder("new"), deadline_s=3)
        assert caught.value.code in ("no_leader", "no_tracker", OtherFounding.code)
    assert names(empty) == [] and empty.client.status()["sessions"] == 0


def test_join_replace_chooses_the_new_cluster(service):
    join(service.found("a")[0].invite("publisher"), name="ann")
    service.lose_disk("a")
    (empty,) = service.found("a")
    wait_until(lambda: "add --replace" in typed("join", empty.invite()), "join names the remedy")
    typed("join", "--replace", empty.invite("publisher"))
    with patient_client() as client:
        client.publish("new", **placeholder("new"))
    assert names(empty) == ["new"]


def test_whoever_goes_to_the_second_founding_and_back_still_owns_their_namespace(service):
    def replace(node):
        return join(node.invite("publisher"), name="ann", replace=True).principal.key

    key = replace(service.found("a")[0])
    with patient_client() as client:
        client.publish("ann/one", **placeholder("one"))
    unmount(service, "a")
    assert "key stays" in typed("join", "--replace", service.found("a")[0].invite())
    mount(service, "a")
    (first,) = service.found("a")
    assert replace(first) == key
    with patient_client() as client:
        client.publish("ann/two", **placeholder("two"))
    assert replace(first) != key, "within one founding, the key is replaced"


def test_a_key_that_the_chosen_founding_has_revoked_is_replaced(service):
    (first,) = service.found("a")
    key = join(first.invite(), name="ann").principal.key
    first.client.revoke(key)
    unmount(service, "a")
    join(service.found("a")[0].invite(), name="ann", replace=True)
    mount(service, "a")
    assert join(service.found("a")[0].invite(), name="ann", replace=True).principal.key != key


def test_an_identity_of_the_last_release_learns_the_founding_at_its_first_call(service):
    own = join(service.found("a")[0].invite(), name="ann")
    (own.directory / FILE_NAME).unlink()
    with patient_client() as client:
        client.list()
    service.lose_disk("a")
    service.found("a")
    with TrackerClient() as client:
        refusal(client.list)


def test_a_peer_serves_again_when_its_cluster_is_back(service, tmp_path):
    join(service.found("a")[0].invite("publisher"), name="ann")
    (tmp_path / "notes").write_text("one")
    with peer.Peer() as owner:
        owner.share(tmp_path / "notes", "notes")
        unmount(service, "a")
        (empty,) = service.found("a")
        refusal(owner.client.list)
        assert empty.client.status()["leases"] == 0
        mount(service, "a")
        with peer.Peer(service.found("a")[0]) as reader:
            copy = reader.fetch("notes", tmp_path / "copy", deadline_s=LIMIT_S)
    assert copy.path.read_text() == "one"


@pytest.mark.parametrize("way", ["restore", "recover"])
def test_nobody_joins_again_after_a_restore_or_recovery(service, tmp_path, way):
    (a,) = service.found("a")
    publish(a, "old")
    join(a.invite("operator"), name="ann")
    founding, place = a.client.status()["founding"], tmp_path / "a"
    (tmp_path / "secret").write_text(service.common["secret"])
    (tmp_path / "secret").chmod(0o600)
    with patient_client() as running:
        running.list()
        typed("backup", tmp_path / "saved", "--data-dir", place)
        if way == "restore":
            service.lose_disk("a")
            options = "--one-node", "--id", "a", "--cluster", "p2p-b", "--data-dir", place
            typed("restore", tmp_path / "saved", *options, "--authorities", tmp_path / "secret")
        else:
            service.stop("a")
            typed("recover", place, "--force")
        service.found("a", found=False)
        assert running.lookup("old") and running.status()["founding"] == founding
    for node, members in ("b", "ab"), ("c", "abc"):  # they take the new name first
        service.start(node, members, found=False)
        service.running["a"].client.add_node(service.listen(node), deadline_s=LIMIT_S)
    service.lose_disk("c")
    service.start("c", "abc", found=False)
    service.running["a"].client.replace_node("c", service.listen("c"), deadline_s=LIMIT_S)
    assert voters(service.running["c"]) == "abc"


def test_the_key_of_a_tracker_trusts_its_directory(service, tmp_path):
    publish(service.found("a")[0], "old")
    service.lose_disk("a")
    publish(service.found("a")[0], "new")
    assert "new" in typed("ls", "--data-dir", tmp_path / "a")


def test_a_first_tracker_that_the_members_reach_waits_for_replace_node(service, monkeypatch):
    b = grown(service)
    service.lose_disk("a")
    monkeypatch.setattr(history_keeper, "MEMBERS_WAIT_S", 10 * LIMIT_S)
    a = service.start("a", "a")
    waits_because(a, f"replace_node('a', '{service.listen('a')}')")
    b.client.replace_node("a", service.listen("a"), deadline_s=LIMIT_S)
    assert names(a) == ["old"] and voters(a) == "abc"


def test_that_holds_in_a_cluster_with_another_name(service, monkeypatch):
    service.common["cluster"] = "p2p-b"
    b = grown(service)
    service.lose_disk("a")
    monkeypatch.setattr(history_keeper, "MEMBERS_WAIT_S", 10 * LIMIT_S)
    a = service.start("a", "a", cluster=None)
    b.client.replace_node("a", service.listen("a"), deadline_s=LIMIT_S)
    assert names(a) == ["old"]


def test_a_second_founder_stops_when_the_leader_reaches_it_and_keeps_its_data(service, monkeypatch):
    grown(service)
    service.stop("bc")
    service.lose_disk("a")
    publish(a := service.start("a", "a"), "new")
    b = service.start("b", "abc")  # without a leader, nothing says which cluster works
    wait_until(lambda: "a" in b.client.status(service.listen("b"))["refused"], "b has called")
    assert names(a) == ["new"]
    service.start("c", "abc")
    with pytest.raises(LocalError, match=r"founded a cluster alone.*mount it.*replace_node"):
        a.wait_stopped(LIMIT_S)
    assert names(b) == ["old"]
    service.stop("bc")
    monkeypatch.setattr(history_keeper, "MEMBERS_WAIT_S", 10 * LIMIT_S)
    waits_because(service.start("a", "a"), "waits for that leader")
    for command, status in ("status", 3), ("doctor", 1):
        said = typed(command, "--data-dir", service.directory / "a", status=status)
        assert "a serves no clients" in said
    monkeypatch.setattr(history_keeper, "MEMBERS_WAIT_S", 0.0)
    assert names(service.start("a", "a")) == ["new"]


@pytest.mark.parametrize("are_emptied", [False, True], ids=["old", "second founding"])
def test_no_leader_stops_a_restored_tracker(service, tmp_path, are_emptied):
    b = grown(service)
    typed("backup", tmp_path / "saved", "--data-dir", tmp_path / "b")
    typed("save-authorities", tmp_path / "keys", "--data-dir", tmp_path / "b")
    if are_emptied:
        service.lose_disk("abc")
        b = service.found("abc")[1]
    service.lose_disk("a")
    options = "--one-node", "--id", "a", "--cluster", "p2p-b", "--data-dir", tmp_path / "a"
    typed("restore", tmp_path / "saved", *options, "--authorities", tmp_path / "keys")
    a = service.start("a", "a")
    for node in "bc":
        place = service.listen(node)
        wait_until(lambda at=place: "a" in b.client.status(at)["refused"], "it has called")
    assert a.error is None and a.client.status(service.listen("a"))["cluster"] == "p2p-b"


@pytest.mark.parametrize("members", ["a", "abc"])
def test_empty_trackers_found_nothing_if_the_cluster_is_declared_to_exist(service, members):
    publish(service.found(members)[0], "old")
    unmount(service, members)
    started = [service.start(node, members, found=False) for node in members]
    wait_until(lambda: len(started[0].client.status()["links"]) == len(members) - 1, "all met")
    assert "once without found=False" in waits_because(started[0], "Mount its volume")
    service.stop(members)
    with pytest.raises(NotFound, match="has never had a cluster's data"):
        recover(service.directory / "a", force=True)
    mount(service, members)
    assert names(service.found(members, found=False)[0]) == ["old"]


@pytest.mark.parametrize("secure", [False, True])
def test_a_tracker_that_nobody_could_add_refuses_to_start_and_makes_no_keys(tmp_path, secure):
    with closing(Instances(tmp_path, secure=secure)) as service:
        with pytest.raises(LocalError, match="has no data, and found=False"):
            service.start("a", found=False)
        assert not (tmp_path / "a" / "identity").exists()
        publish(service.start("a"), "one")
        assert names(service.start("a", found=False)) == ["one"]


def test_a_running_client_without_identity_refuses_a_new_cluster_too(tmp_path):
    with closing(Instances(tmp_path)) as service:
        publish(service.start("a"), "old")
        with patient_client([service.listen("a")], identity="none") as client:
            client.lookup("old")
            service.stop("a")
            shutil.rmtree(tmp_path / "a")
            service.found("a")
            assert "start this program again" in refusal(client.list)


def test_more_members_than_the_limit_are_refused(tmp_path):
    members = {f"n{one}": f"127.0.0.1:{7000 + one}" for one in range(1, 17)}
    with pytest.raises(BadRequest, match="lists 16 trackers, and a cluster has at most 15"):
        TrackerNode("n1", data_dir=tmp_path / "n1", members=members).start()
    assert not (tmp_path / "n1").exists()
