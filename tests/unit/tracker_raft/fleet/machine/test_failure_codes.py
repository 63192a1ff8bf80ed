"""From cluster version 10 on, the trackers keep the code of a failure, and decide by it."""

import pytest
from machine_driver import content
from version_stories import HOUR_MS, STABLE, Story

from tracker_raft.errors import BadRequest
from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.copies import RegisterAgent, ReportFailures
from tracker_raft.fleet.protocol.placements import ReadRollout
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.failure_phrases import DISK_HANGS

NEW = content("2")


def releasing(version=10):
    log = Story(version)
    log.serve("ab")
    return log


def reported(code, message="why", state="failed"):
    reports, codes = ((NEW, state, 0, 0, message),), ((NEW, code),) if code else ()
    return ReportAgent("a", "a", lease_ms=HOUR_MS, reports=reports, codes=codes)


def listed(code):
    return ReportFailures("a", ((NEW, "why"),), ((NEW, code),) if code else ())


def code_shown(log):
    """A tracker that has restarted from a snapshot answers."""
    machine = TrackerMachine.restore(log.machine.snapshot())
    return machine.query(ReadRollout(STABLE))["hosts"][0].get("code")


@pytest.mark.parametrize(
    ("version", "code", "message", "halts"),
    [
        (10, "disk_hangs", "other words", True),
        (10, "other", f"cannot read /data/{DISK_HANGS}", False),
        (10, "of_a_later_release", DISK_HANGS, False),
        (10, "", DISK_HANGS, True),
        (10, "", "other words", False),
        (9, "disk_hangs", "other words", False),
        (9, "other", DISK_HANGS, True),
    ],
)
def test_the_words_of_a_failure_end_a_turn_only_if_it_has_no_code(version, code, message, halts):
    log = releasing(version)
    log.say("a", 2, "ask")
    log.ok(reported(code, message).to_wire())
    assert ("halted" in log.query(ReadRollout(STABLE))) is halts


@pytest.mark.parametrize("failure", [reported, listed])
def test_a_code_lasts_as_long_as_its_failure(failure):
    log = releasing()
    for code in ("no_room", None, "of_a_later_release"):
        log.ok(failure(code).to_wire())
        assert code_shown(log) == code
    log.ok(RegisterAgent("a", "a", run=2).to_wire())
    assert code_shown(log) is None
    assert b"of_a_later_release" not in b"".join(log.machine.snapshot())


def test_a_report_overrides_the_code_in_the_list_of_failures():
    log = releasing()
    log.write(listed("no_room"), reported(""))
    assert code_shown(log) is None
    log.write(reported("no_source", state="fetching"))
    assert code_shown(log) is None


def test_a_failed_switch_has_its_own_code():
    log = releasing()
    log.say("a", 2, "ask", "failed", message="no room in the GPU")
    assert code_shown(log) == "switch_failed"


def test_a_disk_that_ends_a_turn_is_shown_as_the_cause_while_it_hangs():
    log = releasing()
    log.say("a", 2, "ask")
    log.write(reported("disk_hangs"))
    assert code_shown(log) == "disk_hangs"
    log.register("a")
    assert code_shown(log) == "switch_failed"


def test_a_failure_gets_its_code_with_the_first_heartbeat_after_the_upgrade():
    log, said = releasing(9), reported("no_room")
    reply = log.run(said.to_wire())
    assert log.machine.placements.says_nothing_new(said, None)
    log.raise_to(10)
    assert log.raw(log.session, log.seq, log.seq, said.to_wire()) == reply  # it was lost
    assert code_shown(log) is None
    assert not log.machine.placements.says_nothing_new(said, None)
    log.write(said)
    assert code_shown(log) == "no_room"
    assert log.machine.placements.says_nothing_new(said, None)


@pytest.mark.parametrize("failure", [reported, listed])
@pytest.mark.parametrize("code", ["No room", "x" * 33, "no_room\n", 7])
def test_a_code_that_is_no_word_is_refused(failure, code):
    with pytest.raises(BadRequest, match="such as no_room"):
        failure(code)


def test_a_registration_takes_its_arguments_in_the_released_order():
    assert RegisterAgent("a", "a", "", 0, 0, 60_000, (), run=7).run == 7
