"""The audit trail: who changed what, whatever path a write took."""

from __future__ import annotations

from typing import Any

import pytest
from audited_machine import ANN, BOB, Audited, pages
from machine_driver import content, join, publish, publish_many

from tracker_raft.config import MachineLimits
from tracker_raft.machine.access.audit import PAGE_ROWS
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.audit import Audit, NoteAction


def test_every_change_says_who_made_it() -> None:
    """Broken: a kind of change leaves no trace, or one that names somebody else."""
    driver = Audited()
    driver.entry(driver.row("a"), driver.row("b"))
    driver.entry(driver.row("c"))
    driver.ok(publish("a", "new", replace=True))
    driver.become(BOB)
    driver.ok({"op": "tag", "name": "a", "tag": "stable", "version": 2})
    driver.ok({"op": "untag", "name": "a", "tag": "stable"})
    fields = 1, 1, 16384, "", "", False
    driver.ok(publish_many(("b", content("b"), 10, 100, 524288, *fields[3:]),
                           ("d", content("d"), *fields)))  # fmt: skip
    driver.ok({"op": "remove", "name": "a@v1"})
    driver.ok({"op": "set_retention", "versions_kept": 3})
    token = content("token")
    driver.ok({"op": "add_token", "token": token, "role": "reader", "name": "eve"})
    driver.raw(0, 0, 0, {"op": "use_token", "token": token, "key": "e" * 64, "name": "x"})
    driver.ok({"op": "revoke", "key": "e" * 64})
    driver.raw(0, 0, 0, NoteAction(Actor(*ANN), "add_node", "n4").to_wire())
    short = token.hex()[:16]
    assert driver.trail() == [
        ("ann", "publish", "a", "v1"),
        ("ann", "publish", "b", "v1"),
        ("ann", "publish", "c", "v1"),
        ("ann", "publish", "a", "v2"),
        ("bob", "tag", "a", "stable = v2"),
        ("bob", "untag", "a", "stable"),
        ("bob", "publish_many", "d", "v1"),
        ("bob", "remove", "a@v1", ""),
        ("bob", "set_retention", "", "versions_kept = 3"),
        ("bob", "add_token", "", f"{short} for 1 x reader eve"),
        ("eve", "use_token", "", short),
        ("bob", "revoke", "", "eeeeeeeeeeeeeeee reader eve"),
        ("ann", "add_node", "", "n4"),
    ]


def test_a_note_that_a_tracker_repeats_is_listed_once() -> None:
    """Broken: after a failover, the trail says that a tracker was added twice."""
    driver = Audited()
    once, again = (NoteAction(Actor(*ANN), "add_node", "n4", id * 16) for id in (b"1", b"2"))
    driver.entry((0, 0, 0, once.to_wire()), (0, 0, 0, once.to_wire()))
    driver.machine = TrackerMachine.restore(driver.machine.snapshot())
    driver.entry((0, 0, 0, once.to_wire()), (0, 0, 0, again.to_wire()))
    assert driver.trail() == [("ann", "add_node", "", "n4")] * 2


def test_what_changed_nothing_is_not_in_it() -> None:
    """Broken: the trail fills with refusals, repeats and heartbeats, and loses what happened."""
    driver = Audited()
    first = driver.row("a")
    for _ in range(2):
        driver.entry(first)
    driver.ok(publish("a", "a"))
    driver.refused(publish("a", "other"))
    driver.ok(join("p", "a"))
    assert driver.trail() == [("ann", "publish", "a", "v1")]


def test_closing_the_session_in_the_same_entry_hides_nothing() -> None:
    """Broken: whoever sends a write and a close together leaves no trace."""
    driver = Audited()
    closing = driver.session, 2, 1, {"op": "close_session", "target": driver.session}
    driver.entry(driver.row("a"), closing)
    assert driver.trail() == [("ann", "publish", "a", "v1")]


def test_filters_select_by_user_name_and_time() -> None:
    """Broken: an operator who looks for one user sees others, or not all of theirs."""
    driver = Audited()
    driver.ok(publish("models/a", "a"))
    driver.tick(10_000)
    driver.become(BOB)
    driver.ok(publish("data/b", "b"))
    driver.ok(publish("models/c", "c"))
    by_bob = [("bob", "publish", "data/b", "v1"), ("bob", "publish", "models/c", "v1")]
    assert driver.trail(user="bob") == driver.trail(user=BOB[2][:8]) == by_bob
    assert driver.trail(within_ms=5_000) == by_bob
    assert driver.trail(user="bob", prefix="models/") == by_bob[1:]
    assert driver.trail(user=BOB[2][:7]) == []


def test_ages_count_from_now_and_not_from_the_newest_entry() -> None:
    """Broken: in a quiet cluster, an old change is listed as a new one."""
    driver = Audited()
    driver.ok(publish("a", "a"))
    now_ms = driver.machine.time_ms + 60_000
    (row,) = driver.machine.query(Audit(0, 0), None, now_ms)["changes"]
    assert row["ago_ms"] == 60_000
    assert driver.machine.query(Audit(0, 0, within_ms=5_000), None, now_ms)["changes"] == []


def test_the_newest_rows_are_kept_and_paged() -> None:
    """Broken: the trail grows for ever, drops the newest changes, or repeats some."""
    driver = Audited(limits=MachineLimits(audit_rows_max=2 * PAGE_ROWS))
    names = [str(number) for number in range(2 * PAGE_ROWS + 300)]
    for start in range(0, len(names), 100):
        driver.entry(*map(driver.row, names[start : start + 100]))
    kept = [name for _, _, name, _ in driver.trail()]
    assert kept == names[-len(kept) :]
    assert 2 * PAGE_ROWS <= len(kept) < 2 * PAGE_ROWS + 100


def test_trail_and_sessions_survive_a_snapshot_and_a_restore() -> None:
    """Broken: a tracker that starts from a snapshot forgets who did what, and who writes now."""
    driver = Audited()
    driver.entry(driver.row("a"), driver.row("b"))
    machine = TrackerMachine.restore(driver.machine.snapshot())
    assert machine.state_hash == driver.machine.state_hash
    assert machine.session_key(driver.session) == ANN[2]
    assert pages(machine) == pages(driver.machine) == pages(machine.for_new_cluster(100))


@pytest.mark.parametrize("odd", [1, (), ANN[:3], ("god", *ANN[1:]), (*ANN[:3], 7)], ids=repr)
def test_a_malformed_actor_is_refused(odd: Any) -> None:
    """Broken: a crafted entry stops the trackers."""
    driver = Audited()
    for body in ({"op": "open_session"}, {"op": "note_action", "action": "a", "detail": ""}):
        assert driver.raw(0, 0, 0, {**body, "by": odd})["error"] == "bad_request"
