"""Join tokens and keys: how often a line admits, who stays out, and that retries cost nothing."""

from __future__ import annotations

from typing import Any

import pytest
from audited_machine import Audited
from machine_driver import Driver, content, publish

from tracker_raft.config import MachineLimits
from tracker_raft.errors import from_wire
from tracker_raft.machine.access.keys import DAY_MS, ENDED_MAX, KEPT_MS, RENEWABLE_MS
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import TRACKER_DAYS, Keys, Tokens
from tracker_raft.protocol.revocation import is_revocation
from tracker_raft.versions import KEYS_RENEWABLE_SINCE

TOKEN = content("token")
ANN, BOB, EVE = (content(name).hex() for name in ("ann", "bob", "eve"))
TTL_MS = 60_000


def identified(limits: MachineLimits | None = None) -> Driver:
    """A machine at the version that has these operations."""
    driver = Driver(limits)
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
    return driver


def invite(token: bytes = TOKEN, role: str = "reader", **more: Any) -> dict[str, Any]:
    return {"op": "add_token", "token": token, "role": role, "ttl_ms": TTL_MS, **more}


def use(driver: Driver, key: str, name: str = "host", token: bytes = TOKEN) -> dict[str, Any]:
    return driver.raw(0, 0, 0, {"op": "use_token", "token": token, "key": key, "name": name})


def renew(driver: Driver, key: str, role: str = "reader", name: str = "host") -> dict[str, Any]:
    return driver.raw(0, 0, 0, {"op": "renew_key", "key": key, "role": role, "name": name})


def later(driver: Driver, at_ms: int) -> None:
    """Move on by days, after which the client needs another session."""
    driver.tick(at_ms)
    driver.session, driver.seq = driver.open(), 0


def keys(driver: Driver) -> dict[str, tuple[str, str, bool]]:
    rows = driver.query(Keys(limit=1_000))["keys"]
    return {row["key"]: (row["role"], row["name"], row["revoked"]) for row in rows}


def test_a_token_admits_as_many_keys_as_it_allows() -> None:
    """Broken: a leaked line admits any number of strangers."""
    driver = identified()
    driver.ok(invite(role="publisher", uses=2))
    assert use(driver, ANN, "ann") == {"ok": {"role": "publisher", "name": "ann"}}
    assert use(driver, BOB, "bob") == {"ok": {"role": "publisher", "name": "bob"}}
    refusal = use(driver, EVE)
    assert (refusal["error"], "as often as it allows" in refusal["message"]) == ("forbidden", True)
    assert keys(driver) == {ANN: ("publisher", "ann", False), BOB: ("publisher", "bob", False)}


def test_a_repeated_use_by_the_same_key_spends_nothing() -> None:
    """Broken: a failover during a join makes the line useless."""
    driver = identified()
    driver.ok(invite(uses=2))
    assert use(driver, ANN) == use(driver, ANN) == {"ok": {"role": "reader", "name": "host"}}
    (left,) = driver.query(Tokens())["tokens"]
    assert left["uses"] == 1
    assert "ok" in use(driver, BOB)
    assert "ok" in use(driver, ANN)  # also once it is used up


def test_a_token_can_fix_the_name() -> None:
    """Broken: whoever has the line for ann can join as somebody else."""
    driver = identified()
    driver.ok(invite(name="ann"))
    assert use(driver, ANN, "root") == {"ok": {"role": "reader", "name": "ann"}}


def test_a_token_ends_by_time_and_by_hand() -> None:
    """Broken: a line in an old chat still admits its reader."""
    driver = identified()
    driver.ok(invite())
    driver.tick(TTL_MS - 1)
    assert driver.query(Tokens())["tokens"][0]["ttl_ms"] == 1
    driver.tick(TTL_MS)
    assert driver.query(Tokens()) == {"tokens": []}
    assert use(driver, ANN)["error"] == "forbidden"
    driver.ok(invite())
    driver.ok({"op": "remove_token", "token": TOKEN})
    assert use(driver, ANN)["error"] == "forbidden"
    assert driver.refused({"op": "remove_token", "token": TOKEN})[0] == "not_found"


def test_a_revoked_key_gets_no_certificate_and_its_token_ends() -> None:
    """Broken: whoever was thrown out comes back, with the old key or with a new one."""
    driver = identified()
    driver.ok(invite(uses=5))
    use(driver, ANN, "ann")
    assert driver.ok({"op": "revoke", "key": ANN}) == {"role": "reader", "name": "ann"}
    assert driver.machine.is_revoked(ANN)
    assert not driver.machine.is_revoked(BOB)
    assert use(driver, BOB)["error"] == "forbidden"  # with the secret that ann knows
    driver.ok(invite())
    assert use(driver, ANN)["error"] == renew(driver, ANN)["error"] == "forbidden"


def as_operator(driver: Driver, key: str, op: dict[str, Any], seq: int = 1) -> dict[str, Any]:
    """The reply to ``op`` in a session of the operator with this key."""
    opened = {"op": "open_session", "by": ("operator", "boss", key, "h")}
    session = driver.raw(0, 0, 0, opened)["ok"]["session"]
    return driver.raw(session, seq, 1, op)


def test_the_join_lines_of_a_revoked_operator_end() -> None:
    """Broken: an operator who was thrown out comes back by a line made before, or nobody can tell
    whom they let in."""
    driver = identified()
    other = content("other")
    assert "ok" in as_operator(driver, BOB, invite(uses=5))
    assert "ok" in as_operator(driver, EVE, invite(other))
    assert "ok" in use(driver, ANN, "ann")
    (ann,) = driver.query(Keys())["keys"]
    assert (ann["name"], ann["inviter"], ann["age_ms"]) == ("ann", BOB, 0)
    assert {row["token"]: row["maker"] for row in driver.query(Tokens())["tokens"]} == {
        TOKEN: BOB,
        other: EVE,
    }
    machine = TrackerMachine.restore(driver.machine.snapshot())
    assert machine.state_hash == driver.machine.state_hash
    assert machine.query(Keys()) == driver.query(Keys())
    driver.ok({"op": "revoke", "key": BOB})
    assert [row["token"] for row in driver.query(Tokens())["tokens"]] == [other]
    assert use(driver, "d" * 64)["error"] == "forbidden"
    assert renew(driver, ANN) == {"ok": {"role": "reader", "name": "ann"}}


def test_what_a_revoked_key_asked_for_before_is_not_done() -> None:
    """Broken: an operator is revoked, and an invitation that was on its way lets them in again."""
    driver = identified()
    opened = {"op": "open_session", "by": ("operator", "boss", BOB, "h")}
    session = driver.raw(0, 0, 0, opened)["ok"]["session"]
    driver.ok({"op": "revoke", "key": BOB})
    for seq, op in enumerate((invite(), {"op": "remove", "name": "a"}, publish("a", "a")), 1):
        reply = driver.raw(session, seq, 1, op)
        assert (reply["error"], "boss was revoked" in reply["message"]) == ("forbidden", True)
        assert is_revocation(from_wire(reply))
    assert driver.query(Tokens()) == {"tokens": []}


def test_an_unknown_key_can_be_revoked() -> None:
    """Broken: a stolen key whose record was lost stays welcome."""
    driver = identified()
    assert driver.ok({"op": "revoke", "key": EVE}) == {"role": "", "name": ""}
    assert driver.machine.is_revoked(EVE)
    assert renew(driver, EVE)["error"] == "forbidden"


def test_a_revoked_key_is_remembered_longer_than_its_certificates_last() -> None:
    """Broken: a revoked certificate works again during its last days."""
    driver = identified()
    driver.ok(invite())
    use(driver, ANN)
    later(driver, 5 * DAY_MS)
    assert renew(driver, ANN) == {"ok": {"role": "reader", "name": "host"}}
    driver.ok({"op": "revoke", "key": ANN})
    later(driver, 35 * DAY_MS + KEPT_MS - 1)
    driver.ok(invite())
    assert driver.machine.is_revoked(ANN)
    later(driver, 35 * DAY_MS + KEPT_MS)
    driver.ok(invite())
    assert keys(driver) == {}


def test_a_renewal_keeps_role_and_name_of_the_key() -> None:
    """Broken: a reader renews a certificate of its own making as an operator."""
    driver = identified()
    driver.ok(invite())
    use(driver, ANN, "ann")
    assert renew(driver, ANN, "operator", "root") == {"ok": {"role": "reader", "name": "ann"}}
    assert renew(driver, BOB, "tracker", "n1") == {"ok": {"role": "tracker", "name": "n1"}}
    assert keys(driver)[BOB] == ("tracker", "n1", False)


def test_the_tables_are_bounded_and_ended_rows_make_room() -> None:
    """Broken: invitations without end fill the memory of every tracker, or none can be made."""
    driver = identified(MachineLimits(tokens_max=1, keys_max=2))
    driver.ok(invite(uses=9))
    assert driver.refused(invite(content("other")))[0] == "limit_reached"
    driver.ok(invite(uses=8))  # the same one again
    use(driver, ANN)
    use(driver, BOB)
    assert use(driver, EVE)["error"] == "limit_reached"
    assert driver.query(Tokens())["tokens"][0]["uses"] == 6
    later(driver, 30 * DAY_MS)
    driver.ok(invite(content("other")))
    assert "ok" in use(driver, EVE, token=content("other"))
    assert keys(driver).keys() == {EVE}


def test_many_ended_keys_are_removed_in_parts() -> None:
    """Broken: the first join after a quiet month blocks every tracker."""
    driver = identified()
    driver.ok(invite(uses=ENDED_MAX + 1))
    for number in range(ENDED_MAX + 1):
        use(driver, content(str(number)).hex())
    later(driver, 30 * DAY_MS)
    driver.ok(invite())
    assert len(keys(driver)) == 1


def test_keys_come_page_by_page() -> None:
    """Broken: a long list does not fit into a reply, or a page repeats the one before."""
    driver = identified()
    driver.ok(invite(uses=3))
    for key in (ANN, BOB, EVE):
        use(driver, key)
    first = driver.query(Keys(limit=2))
    second = driver.query(Keys(first["keys"][-1]["key"], 2))
    assert (first["more"], second["more"]) == (True, False)
    assert [row["key"] for row in first["keys"] + second["keys"]] == sorted((ANN, BOB, EVE))


def test_these_tables_are_in_the_snapshot() -> None:
    """Broken: a tracker that starts from a snapshot admits revoked keys."""
    driver = identified()
    before = driver.machine.state_hash
    driver.ok(invite(uses=3, name="ann"))
    use(driver, ANN)
    driver.ok(invite(content("other"), "tracker"))
    driver.ok({"op": "revoke", "key": EVE})
    machine = TrackerMachine.restore(driver.machine.snapshot())
    assert machine.state_hash == driver.machine.state_hash != before
    assert machine.query(Tokens()) == driver.query(Tokens())
    assert machine.query(Keys()) == driver.query(Keys())
    assert machine.is_revoked(EVE)


def test_a_new_cluster_keeps_keys_and_forgets_tokens() -> None:
    """Broken: a restored backup brings back a revoked key, or a line that was used up since."""
    driver = identified()
    driver.ok(invite(uses=3))
    use(driver, ANN)
    driver.ok({"op": "revoke", "key": EVE})
    machine = driver.machine.for_new_cluster(100)
    assert machine.query(Keys()) == driver.query(Keys())
    assert machine.query(Tokens()) == {"tokens": []}


def test_trackers_that_sign_tickets_are_those_of_this_cluster() -> None:
    """Broken: whoever stole the key of a tracker opens closed namespaces after the tracker was
    revoked, or after the data has moved to a new cluster; or a restart forgets who signs."""
    driver = identified()
    for key, role in ((ANN, "reader"), (BOB, "tracker"), (EVE, "tracker")):
        renew(driver, key, role)
    assert sorted(driver.machine.tracker_keys()) == sorted((BOB, EVE))
    driver.ok({"op": "revoke", "key": EVE})
    assert driver.machine.tracker_keys() == [BOB]
    assert TrackerMachine.restore(driver.machine.snapshot()).tracker_keys() == [BOB]
    moved = driver.machine.for_new_cluster(100)
    assert moved.tracker_keys() == [] and moved.is_revoked(EVE)
    later(driver, TRACKER_DAYS * DAY_MS)
    assert driver.machine.tracker_keys() == [], "its certificate has ended"


def test_a_cluster_at_an_older_version_refuses_them() -> None:
    """Broken: a tracker that is not upgraded yet stops at an operation that it does not know."""
    driver = Driver()
    assert driver.refused(invite())[0] == "unsupported"
    for reply in (use(driver, ANN), renew(driver, ANN)):
        assert reply["error"] == "unsupported"
    assert keys(driver) == {}


@pytest.mark.parametrize("odd", [None, 1, "", "x" * 64, b"", ()], ids=repr)
def test_a_malformed_operation_is_refused_by_all_alike(odd: Any) -> None:
    """Broken: a crafted entry stops the trackers."""
    driver = identified()
    driver.ok(publish("a", "a"))
    for op, fields in (
        ("use_token", {"token": TOKEN, "key": ANN, "name": "a"}),
        ("renew_key", {"key": ANN, "role": "reader", "name": "a"}),
    ):
        for field in fields:
            reply = driver.raw(0, 0, 0, {"op": op, **fields, field: odd})
            assert reply["error"] == "bad_request"


def at_version_4(driver: Driver, monkeypatch: pytest.MonkeyPatch) -> Driver:
    for module in ("tracker_machine", "operations"):
        monkeypatch.setattr(f"tracker_raft.machine.{module}.NEWEST", KEYS_RENEWABLE_SINCE)
    driver.entry((0, 0, 0, {"op": "raise_version", "version": KEYS_RENEWABLE_SINCE}))
    assert driver.machine.version == KEYS_RENEWABLE_SINCE
    return driver


def test_a_host_that_was_off_for_weeks_keeps_its_key(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: hosts are locked out after the holidays, or a revoked one comes back with them."""
    driver = at_version_4(identified(), monkeypatch)
    driver.ok(invite(uses=2))
    use(driver, ANN, "ann")
    use(driver, EVE, "eve")
    later(driver, 20 * DAY_MS)
    driver.ok({"op": "revoke", "key": EVE})  # stolen while it was off
    later(driver, 7 * DAY_MS + RENEWABLE_MS - 1)
    driver.ok(invite())
    assert driver.machine.owner_of(ANN) == ("reader", "ann")
    assert driver.machine.owner_of(EVE) is None
    assert renew(driver, EVE)["error"] == use(driver, EVE)["error"] == "forbidden"
    later(driver, 7 * DAY_MS + RENEWABLE_MS)
    assert driver.machine.owner_of(ANN) is None
    later(driver, 200 * DAY_MS)
    driver.ok(invite())
    assert (keys(driver), driver.machine.owner_of(EVE)) == ({}, None)


def test_keys_that_wait_for_renewal_keep_nobody_out(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: the keys of last month's short-lived containers fill the table."""
    driver = at_version_4(identified(MachineLimits(keys_max=2)), monkeypatch)
    driver.ok(invite(uses=2))
    use(driver, ANN)
    use(driver, EVE)
    driver.ok({"op": "revoke", "key": EVE})
    later(driver, 7 * DAY_MS + KEPT_MS)
    driver.ok(invite())
    assert "ok" in use(driver, BOB)
    assert keys(driver).keys() == {BOB, EVE}


@pytest.mark.parametrize("version", [3, 4])
def test_a_revoked_key_stays_while_it_has_a_role(version, monkeypatch):
    driver = Audited(("operator", "ann", ANN, "10.0.0.1"))
    if version == 4:
        at_version_4(driver, monkeypatch)
    renew(driver, EVE, name="eve")
    driver.ok({"op": "create_namespace", "namespace": "models"})
    driver.ok({"op": "grant", "namespace": "models", "user": EVE, "role": "publisher"})
    driver.ok({"op": "revoke", "key": EVE})
    later(driver, 200 * DAY_MS)
    driver.ok(invite())
    if version == 3:  # old logs replay as before
        assert keys(driver) == {}
        return
    assert use(driver, EVE)["error"] == "forbidden"
    assert TrackerMachine.restore(driver.machine.snapshot()).is_revoked(EVE)
    driver.ok({"op": "grant", "namespace": "models", "user": EVE, "role": ""})
    later(driver, 300 * DAY_MS)
    driver.ok(invite())
    assert keys(driver) == {}


def test_after_a_year_an_owner_may_join_again_and_a_revoked_key_may_not():
    driver = Audited(("operator", "ops", content("ops").hex(), "10.0.0.1"))
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 8}))
    for key, name in ((ANN, "ann"), (BOB, "bob"), (EVE, "eve")):
        renew(driver, key, "publisher", name)
    driver.ok({"op": "create_namespace", "namespace": "models", "owner": "ann"})
    driver.ok({"op": "revoke", "key": EVE})
    later(driver, 365 * DAY_MS)
    driver.ok(invite(role="publisher", uses=2))
    assert keys(driver).keys() == {ANN, EVE}
    assert driver.machine.owner_of(ANN) is None, "it needs the invitation"
    assert TrackerMachine.restore(driver.machine.snapshot()).state_hash == driver.machine.state_hash
    assert use(driver, EVE)["error"] == "forbidden"
    use(driver, ANN, "ann")
    assert driver.machine.owner_of(ANN) == ("publisher", "ann")


def test_lapsed_keys_keep_no_new_key_out():
    driver = identified(MachineLimits(keys_max=2))
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 8}))
    driver.ok({"op": "revoke", "key": EVE})
    later(driver, 365 * DAY_MS)
    driver.ok(invite(uses=2))
    use(driver, ANN)
    use(driver, BOB)
    assert keys(driver).keys() == {ANN, BOB}
