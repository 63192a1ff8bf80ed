"""An owner signs who may publish, hosts follow that list, and the tracker may lie about it.

This tracker lets everybody write every name, so only the hosts refuse anything.
"""

from __future__ import annotations

from contextlib import ExitStack
from copy import replace

import pytest
from signing_team import NAME, Team, User

from tracker_raft import NotTrusted
from tracker_raft.client.trust import known_signers
from tracker_raft.client.trust.verification import Verification
from tracker_raft.errors import BadRequest, Conflict, Damaged, Forbidden, NotFound

LATE_MS = 2**42


@pytest.fixture
def team(tmp_path, monkeypatch):
    with ExitStack() as stack:
        yield Team(tmp_path, monkeypatch, stack)


def test_a_host_that_knows_the_owner_accepts_a_colleague(team):
    ann, bob, host = team.ann, team.bob, team.host
    ann.client.tag(NAME, "stable", ann.publish())
    assert host.get(f"{NAME}@stable") == 1
    bob.publish()
    assert f"grant models {bob.key[:16]}" in bob.client.tag_warning(NAME, "stable", 2)
    bob.client.tag(NAME, "stable", 2)
    assert ann.key[:16] in bob.client.tag_warning(NAME, "stable", bob.publish())  # each time
    with pytest.raises(NotTrusted, match="so far"):
        host.get()
    ann.sign(bob.key[:16])
    assert bob.client.tag_warning(NAME, "stable", 2) == ""
    assert "is not in the list" in team.eve.client.tag_warning(NAME, "stable", 3)
    assert host.get(f"{NAME}@stable") == 2


def test_a_first_fetch_pins_the_list_for_all_names(team):
    team.ann.sign(team.bob.key)
    team.bob.publish()
    assert team.host.get() == 1
    team.ann.publish()
    assert team.host.get() == 2
    team.eve.publish("models/new")
    with pytest.raises(NotTrusted, match=f"grant models {team.eve.key[:16]}.* not in the list"):
        team.host.get("models/new")
    team.cluster.lies["models/new"] = replace(team.cluster.record("models/new"), signature=b"")
    with pytest.raises(NotTrusted, match="is not signed"):
        team.host.get("models/new")


def test_a_name_without_a_slash_is_its_own_namespace(team):
    team.ann.client.create_namespace("m")
    team.ann.publish("m")
    assert team.host.get("m") == 1
    team.ann.sign(team.bob.key, namespace="m")
    team.bob.publish("m")
    assert team.host.get("m") == 2


def forged_from_the_start(team, true):
    return [team.forger.listing(LATE_MS, [team.forger.id, team.ann.key], [team.eve.key]).packed()]


def appended(team, true):
    return [*true, *forged_from_the_start(team, true)]


def put_before(team, true):
    first = team.forger.listing(1, [team.forger.id, team.ann.key], [team.eve.key])
    return [first.packed(), *true, *forged_from_the_start(team, true)]


def edited(team, true):
    (real,) = team.ann.client.publisher_lists("models")
    later = real.signature._replace(time_ms=LATE_MS)
    return [replace(real, signature=later, publishers=frozenset([team.eve.key])).packed()]


def of_another_namespace(team, true):
    team.ann.client.create_namespace("toys")
    return [team.ann.sign(team.eve.key, namespace="toys").packed()]


FORGERIES = forged_from_the_start, appended, put_before, edited, of_another_namespace


@pytest.mark.parametrize("forge", FORGERIES)
def test_a_forged_list_admits_nobody(team, forge):
    ann = team.ann
    before, pinned, told = team.host, User(team, "pinned"), User(team, "told")
    ann.publish()
    before.get()
    ann.sign(team.bob.key)
    pinned.get()
    team.cluster.lists["models"] = forge(team, team.true_lists())
    team.eve.publish()
    for host, signed_by in ((before, ()), (pinned, ()), (told, (ann.key[:16],))):
        with pytest.raises(NotTrusted):
            host.get(NAME, *signed_by)
    team.cluster.lists.clear()
    team.bob.publish()
    assert before.get() == pinned.get() == told.get(NAME, ann.key[:16]) == 3


@pytest.mark.parametrize("forge", FORGERIES)
def test_an_owner_signs_no_key_of_the_tracker(team, forge):
    """On a machine that remembers nothing. It refuses, or builds on its own list."""
    team.ann.sign(team.bob.key)
    team.cluster.lists["models"] = forge(team, team.true_lists())
    (team.ann.state / known_signers.LISTS_NAME).unlink()
    signed = []
    team.monkeypatch.setattr(team.ann.client, "call", spy(team.ann.client.call, signed))
    with pytest.raises((NotTrusted, InterruptedError)):
        team.ann.sign(team.host.key)
    assert not {team.eve.key, team.forger.id} & {key for one in signed for key in one.keys}


def spy(call, signed):
    def spying(operation, **options):
        if operation.op == "sign_publishers":
            signed.append(operation.signed())
            raise InterruptedError
        return call(operation, **options)

    return spying


def test_removing_a_stranger_does_not_admit_what_it_signed(team):
    team.ann.sign(team.bob.key)
    with pytest.raises(NotFound, match="not in the list"):
        team.ann.sign(remove=team.eve.key)


@pytest.mark.parametrize("lie", ["none", "replayed", "withheld"])
def test_a_removed_key_keeps_its_past_and_has_no_future(team, lie):
    team.ann.sign(team.bob.key)
    old = team.true_lists()
    team.bob.publish()
    team.ann.sign(remove=team.bob.key)
    assert team.host.get() == 1
    if lie != "none":
        team.cluster.lists["models"] = old if lie == "replayed" else []
    team.bob.publish()
    with pytest.raises(NotTrusted, match="was removed"):
        team.host.get()
    with pytest.raises(NotTrusted, match="was removed"):
        team.host.get(NAME, team.ann.key)
    assert team.host.get(f"{NAME}@v1") == 1


def test_an_owner_does_not_build_on_a_replayed_list(team):
    team.ann.sign(team.bob.key)
    team.cluster.lists["models"] = old = team.true_lists()
    team.cluster.lists.clear()
    team.ann.sign(remove=team.bob.key)
    team.cluster.lists["models"], signed = old, []
    team.monkeypatch.setattr(team.ann.client, "call", spy(team.ann.client.call, signed))
    with pytest.raises(InterruptedError):
        team.ann.sign(team.host.key)
    assert signed[0].keys == {team.ann.key, team.host.key}


def test_a_void_key_loses_its_past_also_without_trackers(team):
    host = team.host
    team.ann.sign(team.bob.key)
    team.bob.publish()
    host.get()
    kept = replace(host.client.lookup(NAME), publishers_ms=0)
    offline = Verification(host.own, host.state, lambda namespace: pytest.fail("asked"))
    offline.check(kept, NAME)
    offline.check(host.client.lookup(NAME), NAME, [team.ann.key])
    team.ann.sign(void=team.bob.key)
    with pytest.raises(NotTrusted, match="was removed"):
        host.get()
    with pytest.raises(NotTrusted, match="was removed"):
        offline.check(kept, NAME)
    assert team.ann.client.unlisted_keys("models") == {team.bob.key: f"signed {NAME}"}


def test_a_host_that_was_away_follows_a_change_of_owner(team):
    ann, bob, eve = team.ann, team.bob, team.eve
    ann.publish()
    ann.sign()
    team.host.get()
    ann.client.grant("models", bob.key, "owner")
    with pytest.raises(Forbidden, match="no owner in the list"):
        bob.sign(eve.key, signed_by=ann.key)
    ann.sign(owners=bob.key)
    with pytest.raises(NotTrusted, match=f"--signed-by {ann.key[:16]}"):
        bob.sign(remove=ann.key)
    bob.sign(remove=ann.key, signed_by=ann.key)
    for _ in range(3):
        bob.sign(eve.key)
    assert [one.version for one in ann.client.publisher_lists("models")] == [1, 2, 3, 6]
    eve.publish()
    assert team.host.get() == User(team, "new").get(NAME, ann.key) == 2
    with pytest.raises(Forbidden, match="no owner in the list"):
        ann.sign(ann.key)
    with pytest.raises(Conflict, match="no owner"):
        bob.sign(remove=bob.key)


def test_a_name_moves_to_the_list_only_if_its_signer_vouches(team):
    """Or a publisher of one name could take all others, with the help of a tracker."""
    ann, bob, host = team.ann, team.bob, team.host
    ann.publish("models/anns")
    bob.client.tag(NAME, "stable", bob.publish())
    assert host.get("models/anns") == host.get() == 1
    ann.sign(bob.key, team.eve.key)
    for name in (NAME, "models/anns"):
        team.eve.publish(name)
    assert host.get("models/anns") == 2
    assert f"--signed-by {ann.key[:16]}" in team.eve.client.tag_warning(NAME, "stable", 2)
    with pytest.raises(NotTrusted, match="so far"):
        host.get()
    ann.client.grant("models", bob.key, "owner")
    ann.sign(owners=bob.key)
    bob.sign(signed_by=ann.key)
    ann.sign(bob.key)
    assert host.get() == 2


def test_a_lost_owner_is_replaced_only_by_the_user_of_a_host(team):
    ann, bob, host = team.ann, team.bob, team.host
    ann.publish()
    ann.sign()
    host.get()
    ann.client.grant("models", bob.key, "owner")
    assert bob.sign(team.eve.key, anew=True, signed_by=ann.key).owners == {ann.key, bob.key}
    team.eve.publish()
    with pytest.raises(NotTrusted, match=f"owns 'models': --signed-by {bob.key[:16]}"):
        host.get()
    assert host.get(NAME, bob.key[:16]) == host.get() == 2


def test_a_list_outlives_its_namespace(team):
    team.ann.sign()
    team.ann.publish()
    team.host.get()
    team.ann.client.dissolve_namespace("models")
    team.bob.publish()
    with pytest.raises(NotTrusted, match="not in the list"):
        team.host.get()
    team.cluster.lists.clear()
    team.ann.client.remove(NAME)
    team.ann.client.create_namespace("models")
    team.ann.sign(team.bob.key)
    team.bob.publish()
    assert team.host.get() == 3


def test_a_list_governs_a_name_whose_oldest_lines_were_dropped(team):
    team.monkeypatch.setattr(known_signers, "LINES_MAX", 2)
    team.ann.sign(team.bob.key, team.eve.key, team.host.key)
    for who in (team.bob, team.eve, team.host, team.bob):
        assert who.publish() == team.host.get()


def test_names_and_short_ids_are_not_signed(team):
    for text in ("bob", team.bob.key[:15], ""):
        with pytest.raises(BadRequest, match="16 to 64 digits"):
            team.ann.sign(text)
    with pytest.raises(NotFound, match="no key that begins with"):
        team.ann.sign("0" * 16)
    assert team.true_lists() == []


def test_a_damaged_pin_is_no_first_use(team):
    team.ann.sign()
    team.ann.publish()
    team.host.get()
    path = team.host.state / known_signers.LISTS_NAME
    path.write_text(path.read_text()[:-9])
    with pytest.raises(Damaged, match="the line of 'models'"):
        team.host.get()


def test_an_owner_recovers_from_a_stolen_key(team):
    ann, host, stable = team.ann, team.host, f"{NAME}@stable"
    ann.sign(team.bob.key, team.forger.id)
    team.bob.client.tag(NAME, "stable", ann.publish())
    true = team.cluster.record(NAME)
    signature = team.forger.publication(NAME, 2, bytes(32), LATE_MS)
    team.cluster.lies[NAME] = replace(true, version=2, content=bytes(32), signature=signature)
    assert (host.get(stable), host.get()) == (1, 2)
    team.cluster.lies.clear()
    ann.sign(void=[team.bob.key, team.forger.id])
    assert host.get() == 1
    with pytest.raises(NotTrusted, match="must untag and tag it again"):
        host.get(stable)
    assert "was removed" in ann.client.tag_warning(NAME, "stable", 1)  # it would not be signed anew
    ann.client.untag(NAME, "stable")
    ann.client.tag(NAME, "stable", 1)
    assert host.get(stable) == 1
