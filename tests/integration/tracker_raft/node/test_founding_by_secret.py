"""One configuration with a secret founds a cluster, and serves it through its whole life."""

import logging
import os
import subprocess
import sys
from contextlib import closing

import pytest
from advice import follow, typed
from instances import Instances, names, publish, voters, waits_because
from waiting import LIMIT_S, wait_until

import peer
from tracker_raft import LocalError, SignerTrust, new_secret, secret_of
from tracker_raft.admin.backup.recover import Recovery
from tracker_raft.testing import placeholder

pytestmark = pytest.mark.full


@pytest.fixture
def service(tmp_path):
    with closing(Instances(tmp_path, secret=new_secret())) as instances:
        yield instances


def rotate(service, *options):
    """Replace the authorities, once the log has the key of each tracker."""
    for one in service.running.values():
        key, certificates = one.identity.principal.key, one.client.certificates
        wait_until(lambda key=key, read=certificates: key in {k.key for k in read()}, "it is known")
    return typed("rotate-ca", *options, "--data-dir", service.directory / "a")


def test_the_founding_waits_for_all_and_a_majority_is_enough_after_it(service, caplog):
    caplog.set_level(logging.DEBUG)
    c, a = service.start("c", "abc"), service.start("a", "abc")
    wait_until(lambda: a.client.status()["links"], "a and c have met")
    assert "no connection to b" in waits_because(a, "founded once all of a, b, c have met")
    service.start("a", "abc")  # an interrupted founding continues
    service.start("b", "abc")
    publish(c, "one")
    assert [names(one) for one in service.running.values()] == [["one"]] * 3
    service.close()
    b, c = service.start("b", "abc"), service.start("c", "abc")
    publish(b, "two")
    assert names(c) == ["one", "two"]
    assert service.common["secret"][20:60] not in caplog.text + repr(b) + repr(vars(b))


@pytest.mark.parametrize("node", "ac")
def test_a_call_that_waits_for_the_founding_gets_the_newest_features(service, node):
    """Broken: it runs before the cluster's version rises, and is told to upgrade the trackers."""
    for one in "abc":
        service.start(one, "abc")
    client = service.running[node].client
    done = client.publish("one", **placeholder("one"), meta={"by": node}, deadline_s=LIMIT_S)
    assert done.file.meta == {"by": node} and done.file.signature


def test_instances_accept_each_others_versions(service, tmp_path):
    a, b, _ = service.found("abc")
    for text in ("one", "two"):
        (tmp_path / text).write_text(text)
    with peer.Peer(a) as first, peer.Peer(b) as second:
        first.share(tmp_path / "one", "notes")
        first.fetch("notes", tmp_path / "before", deadline_s=LIMIT_S)
        second.share(tmp_path / "two", "notes", replace=True)
        first.fetch("notes", tmp_path / "after", deadline_s=LIMIT_S)
    assert (tmp_path / "after").read_text() == "two"


def test_a_lost_disk_waits_for_replace_node_and_its_service_goes_on(service, caplog):
    a, _, _ = service.found("abc")
    publish(a, "one")
    service.lose_disk("a")
    a = service.start("a", "abc")
    publish(a, "two")
    call = f"replace_node('a', '{service.listen('a')}')"
    waits_because(a, call)
    wait_until(lambda: call in caplog.text, "the log has the call")
    for _ in range(2):  # the second call finds it done
        assert a.client.replace_node("a", service.listen("a")) == "a"
    assert names(a) == ["one", "two"] and voters(a) == "abc" and a.error is None


def test_lost_disks_found_no_second_cluster_and_recover_keeps_the_data(service, tmp_path):
    *_, c = service.found("abc")
    publish(c, "one")
    assert names(c) == ["one"]
    wait_until(lambda: len([*c.client.certificates()]) == 3, "the log has all keys")
    service.lose_disk("ab")
    for one in (service.start("a", "abc"), service.start("b", "abc")):
        waits_because(one, "use 'recover'")
    service.stop("c")
    with Recovery(tmp_path / "c") as recovery:
        name = recovery.recover().cluster
    service.start("c", "abc")
    assert [names(one) for one in service.running.values()] == [["one"]] * 3
    assert service.running["a"].client.status()["cluster"] == name
    keys = service.running["c"].client.certificates()
    assert sorted(one.name for one in keys if one.revoked) == ["a", "b"]
    rotate(service, "--now")
    service.stop("c")
    publish(service.running["a"], "two")


def test_a_backup_and_the_secret_restore_the_cluster(service, tmp_path):
    a, _, _ = service.found("abc")
    publish(a, "one")
    (tmp_path / "secret").write_text(service.common["secret"])
    typed("backup", tmp_path / "backup", "--data-dir", tmp_path / "a")
    service.lose_disk("abc")
    typed(
        *("restore", tmp_path / "backup", "--one-node", "--id", "b", "--cluster", "second"),
        *("--data-dir", tmp_path / "b", "--authorities", tmp_path / "secret"),
    )
    assert [names(one) for one in service.found("abc")] == [["one"]] * 3
    rotate(service, "--now")


def test_only_the_calls_change_the_voters(service, caplog):
    a, _, _ = service.found("abc")
    publish(a, "one")
    d = service.start("d", "abcd")
    waits_because(d, f"add_node('{service.listen('d')}')")
    a = service.start("a", "abcd")
    assert "add_node() and remove_node()" in caplog.text and voters(a) == "abc"
    a.client.add_node(service.listen("d"))
    assert names(d) == ["one"] and voters(d) == "abcd"
    b = service.start("b", "b")
    assert names(b) == ["one"] and voters(b) == "abcd"
    d.client.remove_node("c")
    assert voters(a) == "abd"


def test_a_lone_instance_grows_by_add_node(service):
    (a,) = service.found("a")
    publish(a, "one")
    b, c = service.start("b", "abc"), service.start("c", "abc")
    a = service.start("a", "abc")
    for node in "bc":
        a.client.add_node(service.listen(node))
    assert names(b) == names(c) == ["one"] and voters(a) == "abc"


def test_lists_that_differ_found_nothing(service):
    a, _, _ = service.start("a", "abc"), service.start("b", "abc"), service.start("c", "abcd")
    waits_because(a, "c lists a, b, c, d")
    service.start("c", "abc")
    assert names(a) == []


def test_after_a_rotation_only_an_empty_directory_needs_the_present_secret(service, tmp_path):
    a, _, _ = service.found("abc")
    publish(a, "one")
    assert "show-secret" in rotate(service, "--now")
    assert names(service.start("b", "abc")) == ["one"]
    service.lose_disk("c")
    with pytest.raises(LocalError, match="from before a 'rotate-ca'"):
        service.start("c", "abc").wait_ready(LIMIT_S)
    c = service.start("c", "abc", secret=secret_of(tmp_path / "a"))
    a.client.replace_node("c", service.listen("c"))
    assert names(c) == ["one"]


def test_a_replacement_with_the_old_secret_gets_the_new_authorities(service, tmp_path):
    """Broken: the key of its lost directory stands for it, and the rotation's end cuts it off."""
    a, _, _ = service.found("abc")
    rotate(service)
    lost = service.running["c"].identity.principal.key
    service.lose_disk("c")
    c = service.start("c", "abc")
    a.client.replace_node("c", service.listen("c"))
    assert [one.key for one in a.client.certificates() if one.revoked] == [lost]
    present = secret_of(tmp_path / "a")
    wait_until(lambda: secret_of(tmp_path / "c") == present, "c has the new authorities")
    rotate(service, "--finish")
    rotate(service, "--now")
    publish(c, "one")


def test_a_directory_that_returns_after_its_replacement_is_told_so(service, tmp_path):
    a, _, c = service.found("abc")
    wait_until(lambda: len([*a.client.certificates()]) == 3, "the log has all keys")
    service.stop("c")
    (tmp_path / "c").rename(tmp_path / "old")
    c = service.start("c", "abc")
    a.client.replace_node("c", service.listen("c"))
    with pytest.raises(LocalError, match=r"was revoked\. Start it with an empty directory"):
        service.start("c", "abc", data_dir=tmp_path / "old").wait_ready(LIMIT_S)
    publish(c := service.start("c", "abc"), "one")
    assert names(c) == ["one"]


def test_an_option_does_not_loosen_the_secret_of_a_cluster_that_pins(service, tmp_path):
    service.found("a", trust="pinned")
    for _ in range(2):
        b = service.start("b", "ab", secret=secret_of(tmp_path / "a"), trust="cluster")
        assert b.identity.signer_trust is SignerTrust.PINNED


def test_status_and_doctor_name_what_is_missing(service, tmp_path):
    def doctor():
        return typed("doctor", "--data-dir", tmp_path / "a", status=1)

    a, _ = service.start("a", "abc"), service.start("b", "abc")
    assert "Start all that are listed" in doctor()
    service.start("c", "abc")
    publish(a, "one")
    service.lose_disk("c")
    c = service.start("c", "abc")
    waits_because(c, "replace_node")
    wait_until(lambda: "replace-node c" in doctor(), "the leader has refused c")
    assert "firewall" not in doctor()
    follow(doctor(), "replace-node c")
    assert names(c) == ["one"]
    service.lose_disk("bc")
    for node in "bc":
        waits_because(service.start(node, "abc"), "replace_node")
    assert "An empty directory has no vote: b, c" in doctor()


def test_the_command_logs_advice_that_works_as_printed(service, tmp_path):
    a, _, _ = service.found("abc")
    publish(a, "one")
    service.lose_disk("c")
    words = ["--id", "c", "--data-dir", tmp_path / "c", "--listen", service.listen("c")]
    words += [f"--member={node}={service.raft(node)}" for node in "abc"]
    with (
        (log := tmp_path / "log").open("w") as output,
        subprocess.Popen(
            [sys.executable, "-m", "peer", "node", "--http", "off", *words],
            env={**os.environ, "P2P_NODE_SECRET": service.common["secret"]},
            stderr=output,
        ) as node,
    ):
        try:
            wait_until(lambda: "replace-node c" in log.read_text(), "it names the command")
            assert "c votes" in follow(log.read_text(), "replace-node c")
        finally:
            node.kill()


def test_a_cluster_of_join_tokens_takes_its_secret_and_stays_pinned(tmp_path):
    with closing(Instances(tmp_path)) as service:
        a = service.start("a", secure=True)
        publish(a, "one")
        a.wait_ready(LIMIT_S)
        token = a.invite("tracker", uses=2)
        for node in "bc":
            service.start(node, join=token).wait_ready(LIMIT_S)
        service.common["secret"] = secret_of(tmp_path / "b")
        assert [names(one) for one in service.found("abc")] == [["one"]] * 3
        service.lose_disk("a")
        a = service.start("a", "abc")
        service.running["b"].client.replace_node("a", service.listen("a"))
        assert names(a) == ["one"] and a.identity.signer_trust is SignerTrust.PINNED


def test_a_directory_refuses_settings_that_would_cut_it_off(service, tmp_path):
    (a,) = service.found("a")
    publish(a, "one")
    with pytest.raises(LocalError, match="another cluster than the secret") as refusal:
        service.start("a", "a", secret=new_secret())
    printed = follow(str(refusal.value), "show-secret")
    assert names(service.start("a", "a", secret=printed)) == ["one"]

    service.start("b", "bc")
    with pytest.raises(LocalError, match="Give it the secret again"):
        service.start("b", secret=None)
    assert names(service.found("bc")[0]) == []

    service.found("de", secret=None)
    with pytest.raises(LocalError, match="a cluster without identity"):
        service.start("d", "de")
    assert names(service.start("d", "de", secret=None)) == []


def test_a_lone_tracker_without_identity_takes_a_secret(service):
    publish(service.start("a", secret=None), "one")
    a, b = service.start("a", "ab"), service.start("b", "ab")
    a.client.add_node(service.listen("b"))
    assert names(b) == ["one"] and a.identity is not None
