"""What a directory has stored outranks the options, and a refused tracker tells its owner why. Each
test follows the advice of its refusal."""

import shutil
from contextlib import closing

import pytest
from advice import typed
from instances import Instances, names, publish, voters, waits_because
from waiting import LIMIT_S, wait_until

import peer
from tracker_raft import BadRequest, LocalError, NotFound, SignerTrust
from tracker_raft.admin.backup.recover import Recovery
from tracker_raft.raft.membership import stored_history

pytestmark = pytest.mark.full


@pytest.fixture
def service(tmp_path):
    with closing(Instances(tmp_path)) as instances:
        yield instances


@pytest.mark.parametrize("of_older_release", [False, True])
def test_a_lone_tracker_refuses_a_longer_list_and_grows_by_add_node(
    service, tmp_path, of_older_release
):
    """Broken: it follows the log of the two new trackers, and its own writes are lost."""
    publish(service.start("a", "a"), "old")
    service.close()
    if of_older_release:
        (tmp_path / "a" / stored_history.NAME).unlink()
    with pytest.raises(LocalError, match=r"only voter .* join=, and add it with add_node\(\)"):
        service.start("a", "abc")
    a = service.start("a", "a")
    for node in "bc":
        service.start(node, join=service.listen("a"))
        a.client.add_node(service.listen(node))
    assert [names(service.start(node, "abc")) for node in "abc"] == [["old"]] * 3


def test_a_founder_with_the_token_stays_a_founder(service):
    """Broken: it waits to join its own cluster, which has no other voter."""
    a = service.start("a", secure=True)
    publish(a, "old")
    a.wait_ready(LIMIT_S)
    token = a.invite("tracker")
    assert names(service.start("a", join=token)) == ["old"]
    assert names(service.start("b", join=token)) == ["old"]
    assert names(service.start("b")) == ["old"], "and one that has joined needs no token"


def test_founders_with_join_keep_their_votes(service):
    publish(service.found("abc")[0], "old")
    everybody = [service.listen(node) for node in "abc"]
    service.close()
    again = [service.start(node, join=everybody) for node in "abc"]
    assert [names(one) for one in again] == [["old"]] * 3


@pytest.mark.parametrize("secure", [False, True])
def test_a_used_lone_tracker_joins_no_other_cluster(service, tmp_path, secure):
    publish(service.start("b"), "of b")
    a = service.start("a", secure=secure)
    publish(a, "of a")
    a.wait_ready(LIMIT_S)
    join = a.invite("tracker") if secure else service.listen("a")
    with pytest.raises(LocalError, match="the data of another cluster"):
        service.start("b", join=join)
    assert names(service.start("b")) == ["of b"] and service.running["b"].identity is None
    service.lose_disk("b")
    b = service.start("b", join=join)
    if not secure:
        a.client.add_node(service.listen("b"))
    assert names(b) == ["of a"]


def test_a_newcomer_with_a_longer_list_waits_for_add_node(service, caplog):
    a, _, _ = service.found("abc")
    publish(a, "old")
    d, e = service.start("d", "abcde"), service.start("e", "abcde")
    a.client.add_node(service.listen("d"))
    call = f"add_node('{service.listen('e')}')"
    assert "is not a member" in waits_because(e, call)
    wait_until(lambda: call in caplog.text, "the log has the call")
    a.client.add_node(service.listen("e"))
    assert names(d) == names(e) == names(service.start("d", "abcde")) == ["old"]
    assert voters(a) == "abcde"


def test_a_founder_goes_on_once_the_other_has_the_list_too(service):
    """Broken: it waits for ever to be added to a cluster that is gone."""
    names(service.start("b"))
    a = service.start("a", "ab")
    waits_because(a, "add_node")
    service.lose_disk("b")
    publish(service.start("b", "ab"), "one")
    assert names(a) == ["one"]


def test_a_recovered_directory_is_never_told_to_be_emptied(service, tmp_path):
    a, _, _ = service.found("abc")
    publish(a, "old")
    service.close()
    service.lose_disk("bc")
    with Recovery(tmp_path / "a") as recovery:
        name = recovery.recover().cluster
    service.start("b", "abc"), service.start("c", "abc")
    with pytest.raises(LocalError, match=f"only copy. .* others with cluster='{name}' and empty"):
        service.start("a", "abc").wait_ready(LIMIT_S)
    service.lose_disk("bc")
    a = service.start("a")
    b = service.start("b", cluster=name, join=service.listen("a"))
    a.client.add_node(service.listen("b"))
    assert names(b) == ["old"]


def test_a_restart_of_the_founder_keeps_a_later_choice_of_trust(service, tmp_path):
    a = service.start("a", secure=True, trust="cluster")
    wait_until(lambda: [*a.client.certificates()], "the log has its key")
    typed("trust", "pinned", "--data-dir", tmp_path / "a")
    assert service.start("a", trust="cluster").identity.signer_trust is SignerTrust.PINNED


def test_without_a_secret_a_new_member_revokes_no_key_and_recover_the_lost_ones(service, tmp_path):
    """Broken: the revocation also ends a join token that another tracker still needs."""
    a = service.start("a", secure=True)
    a.wait_ready(LIMIT_S)
    token = a.invite("tracker", uses=3)
    service.start("b", join=token).wait_ready(LIMIT_S)
    a.client.remove_node("b")
    service.lose_disk("b")
    for node in "bc":
        service.start(node, join=token).wait_ready(LIMIT_S)
    keys = sorted((one.name, one.revoked) for one in a.client.certificates())
    assert keys == [(node, False) for node in "abbc"]
    service.close()
    with Recovery(tmp_path / "a") as recovery:
        recovery.recover()
    revoked = [one.name for one in service.start("a").client.certificates() if one.revoked]
    assert sorted(revoked) == [*"bbc"]


def test_status_counts_a_founder_that_has_never_come(service):
    a, _ = service.start("a", "abc"), service.start("b", "abc")
    publish(a, "one")
    said = typed("status", "--trackers", service.listen("a"), status=3)
    assert f"c is down (it has not connected from {service.raft('c')})" in said


def test_a_record_never_fetches_what_was_published_in_its_place(service, tmp_path):
    (a,) = service.found("a")
    for text in ("one", "two"):
        (tmp_path / text).write_text(text)
    with peer.Peer(a) as host:
        record = host.share(tmp_path / "one", "notes").record
        a.client.remove("notes")
        assert host.share(tmp_path / "two", "notes").version == 2
        with pytest.raises(NotFound, match="has no version 1"):
            host.fetch(record, tmp_path / "copy")
    assert not (tmp_path / "copy").exists()


def test_an_emptied_founder_fails_and_can_be_replaced(service):
    a, _, _ = service.found("abc")
    publish(a, "old")
    service.lose_disk("c")
    failures = []
    c = service.start("c", "abc", on_failure=failures.append)
    with pytest.raises(LocalError, match="has lost its memory") as refusal:
        c.wait_ready(LIMIT_S)
    wait_until(lambda: failures == [c.error] == [refusal.value], "on_failure is called")
    assert f"join='{service.listen('a')}', and then use replace_node('c', " in str(c.error)
    c = service.start("c", join=service.listen("a"))
    a.client.replace_node("c", service.listen("c"))
    assert names(c) == ["old"]


def test_a_founder_that_was_emptied_before_all_had_met_can_be_replaced(service):
    """Broken: the cluster stays at version 1, which cannot remove a member."""
    a, _ = service.start("a", "abc"), service.start("b", "abc")
    publish(a, "old")
    service.lose_disk("b")
    service.start("c", "abc")
    publish(a, "new")
    service.running["c"].client.transfer_leadership("a")
    b = service.start("b", join=service.listen("a"))
    a.client.replace_node("b", service.listen("b"))
    assert names(b) == ["new", "old"]


def test_a_stranger_fails_and_stops_nobody(service, tmp_path):
    """The members never met their third founder, so only its history gives the stranger away."""
    for node in "bc":
        service.start(node, "abc")
    publish(service.running["c"], "of the stranger")
    assert names(service.running["c"]) == ["of the stranger"]
    service.close()
    shutil.move(tmp_path / "c", tmp_path / "stranger")
    service.lose_disk("b")
    a, b = service.start("a", "abc"), service.start("b", "abc")
    publish(a, "own")
    c = service.start("c", "abc", data_dir=tmp_path / "stranger")
    with pytest.raises(LocalError, match="have different histories"):
        c.wait_ready(LIMIT_S)
    assert names(a) == names(b) == ["own"]
    assert names(service.start("c", "abc")) == ["own"]


def test_replace_node_removes_nobody_for_a_stranger(service, tmp_path):
    a, _, _ = service.found("abc")
    service.stop("c")
    publish(service.start("c", data_dir=tmp_path / "stranger"), "of the stranger")
    for _ in range(2):  # the second time, the client knows its founding
        with pytest.raises(BadRequest, match="the history of another cluster"):
            a.client.replace_node("c", service.listen("c"))
        assert voters(a) == "abc"


@pytest.mark.parametrize(
    ("members", "settings", "reason"),
    [("abcd", {}, "the same list"), ("abc", {"cluster": "other"}, "with cluster='p2p' and")],
)
def test_a_founder_with_wrong_settings_fails(service, members, settings, reason):
    service.start("a", "abc"), service.start("b", "abc")
    with pytest.raises(LocalError, match=reason):
        service.start("c", members, **settings).wait_ready(LIMIT_S)
    service.lose_disk("c")
    assert names(service.start("c", "abc")) == []
    assert [one.error for one in service.running.values()] == [None] * 3
