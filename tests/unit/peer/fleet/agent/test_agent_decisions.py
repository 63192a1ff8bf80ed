"""What an agent keeps, fetches next and reports, and what the paths of its interface mean."""

from __future__ import annotations

import re
from copy import replace
from dataclasses import dataclass

import pytest

from peer.fleet.agent.plan import (
    AT_ONCE_MAX,
    GIVE_WAY_S,
    RETRY_MAX_S,
    RETRY_MIN_S,
    SLOW_AFTER_S,
    SLOW_BYTES_S,
    SLOW_MAX,
    SMALL_BYTES,
    Action,
    Duty,
    Memory,
    Observed,
    Running,
    Task,
    failure_after,
    plan,
)
from peer.fleet.agent.protection import to_keep
from peer.fleet.agent.reports import failure_report, in_turn, progress_report
from peer.gateways.references import divisions
from peer.progress import AgentProgress, Progress
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX, REPORTS_MAX, check_report

OLD, NEW, OTHER = b"1" * 32, b"2" * 32, b"3" * 32
MANY = [bytes([one]) * 32 for one in range(100)]
FAST, SILENT = Progress(5, 10, 1, SLOW_BYTES_S), Progress(0, 0, 0, 0.0)


@dataclass(frozen=True)
class Record:
    content: bytes
    names: tuple[str, ...] = ()
    pinned: bool = False
    size: int = 1


def duty(content, name="", *, is_placed=True, refusal=""):
    name = name or content.hex()[:4]
    return Duty(name, Record(content), is_placed, name.encode() + content, refusal)


def fetch(content):
    return Task(Action.FETCH, content)


def begun(contents, **observed):
    return [one.content for one in plan(Observed(duties=[*map(duty, contents)], **observed)).begin]


def test_a_name_is_fetched_then_switched_then_ready() -> None:
    """Broken: a rollout ends while jobs get the old version, or a pushed copy is not synced."""
    placed, kept = duty(OLD, "a"), duty(NEW, is_placed=False)
    seen = Observed(duties=[placed, kept])
    assert plan(seen).begin == [fetch(OLD), fetch(NEW)]
    seen = replace(seen, stored={OLD, NEW})
    assert plan(seen).begin == [Task(Action.SWITCH, OLD, "a", placed.mark), Task(Action.SYNC, NEW)]
    seen = replace(seen, durable={OLD, NEW})
    assert plan(seen).ready == {}
    done = plan(replace(seen, memory=Memory(switched={"a": placed.mark}), links={"a": OLD}))
    assert (done.needed, done.ready, done.reports) == ({}, {placed.mark: OLD}, [])


def test_a_switch_is_remembered_only_while_its_link_and_version_are_intact() -> None:
    """Broken: a name stays ready although jobs cannot open it."""
    placed = duty(OLD, "a")
    switch = Task(Action.SWITCH, OLD, "a", placed.mark)
    memory = Memory().after_success(switch)
    seen = Observed(duties=[placed], memory=memory, stored={OLD}, durable={OLD}, links={"a": OLD})
    assert (plan(seen).memory, plan(seen).is_settled) == (memory, True)
    assert not plan(replace(seen, excused={OLD})).is_settled
    for change in ({"links": {}}, {"links": {"a": NEW}}, {"stored": ()}, {"duties": []}):
        assert plan(replace(seen, **change)).memory == Memory()
    assert plan(replace(seen, links={})).begin == [switch]
    assert plan(replace(seen, links={}, succeeded={switch})).begin == []


def test_a_version_that_has_left_the_store_is_prepared_again() -> None:
    """Broken: a host takes a turn for a version that is not durable."""
    placed = duty(NEW, "a")
    seen = Observed(duties=[placed], stored={NEW}, held={placed.mark})
    (prepare,) = plan(seen).begin
    seen = replace(seen, memory=Memory().after_success(prepare))
    assert plan(seen).begin == []
    evicted = plan(replace(seen, stored=())).memory
    assert plan(replace(seen, memory=evicted)).begin == [prepare]


def test_a_lost_version_in_use_is_repaired_once_the_new_one_is_here() -> None:
    """Broken: a host cannot return, or the old version takes the room of the new one."""
    placed = duty(NEW, "a")
    seen = Observed(duties=[placed], held={placed.mark}, in_use={placed.mark: {OLD}})
    assert plan(seen).begin == [fetch(NEW)]
    decided = plan(replace(seen, stored={NEW}))
    assert (fetch(OLD) in decided.begin, decided.memory.lost) == (True, {OLD})


def test_a_damaged_version_is_repaired_while_it_is_published_or_pinned() -> None:
    """Broken: an agent looks for ever for a version that was removed."""
    seen = Observed(unfinished={OLD: Record(OLD, ("a",))}, damaged={OLD})
    assert plan(seen).needed == {fetch(OLD): "a"}
    seen = replace(seen, memory=Memory().after_not_found(OLD))
    assert (plan(seen).needed, plan(seen).memory) == ({}, seen.memory)
    assert plan(replace(seen, unfinished={OLD: Record(OLD, pinned=True)})).begin == [fetch(OLD)]
    assert plan(replace(seen, unfinished={}, damaged=set())).memory == Memory()


def test_a_name_switches_once_at_a_time() -> None:
    """Broken: the switch to the version before ends last, and jobs get that one."""
    running = {Task(Action.SWITCH, OLD, "a", b"before"): Running(1.0)}
    seen = Observed(duties=[duty(NEW, "a"), duty(NEW, "b")], stored={NEW}, running=running)
    assert [one.reference for one in plan(seen).begin] == ["b"]


def test_a_refused_name_fails_unless_its_content_is_on_its_way() -> None:
    refused = duty(OLD, "a", refusal="signed by somebody else")
    alone = plan(Observed(duties=[refused]))
    assert (alone.begin, alone.reports) == ([], [failure_report(OLD, refused.refusal)])
    assert plan(Observed(duties=[refused, duty(OLD, "b")])).reports == []


def test_an_old_version_stays_until_the_new_one_is_here() -> None:
    """Broken: a host is without any version during a rollout, or keeps all of them for ever."""
    old = {OLD: Record(OLD, ("a@stable",))}
    assert to_keep({"a@stable": NEW}, old, {OLD}) == {OLD, NEW}
    assert to_keep({"a@stable": NEW}, {**old, NEW: Record(NEW)}, {OLD}) == {NEW}
    assert to_keep({"b": NEW}, old, {OLD}) == {NEW}  # a is no longer placed here
    assert to_keep({"a@stable": NEW}, old, ()) == {NEW}  # it never was


def test_what_fails_is_tried_again_after_a_growing_pause() -> None:
    """Broken: one content that nobody has keeps others from being fetched, or is forgotten."""
    failure = failure_after(None, "nobody has it", 0.0)
    failures = {fetch(OLD): failure}
    assert begun([OLD, NEW], now_s=1.0, failures=failures) == [NEW]
    assert begun([OLD, NEW], now_s=RETRY_MIN_S, failures=failures) == [NEW, OLD]
    assert failure_after(failure, "", 9.0).retry_at_s == 9.0 + 2 * RETRY_MIN_S
    for _ in range(20):
        failure = failure_after(failure, "", 0.0)
    assert failure.retry_at_s == RETRY_MAX_S
    assert len(begun(MANY)) == AT_ONCE_MAX
    assert begun(MANY, running={fetch(one): Running(9.0, FAST) for one in MANY[:AT_ONCE_MAX]}) == []


def test_a_failure_is_reported_until_the_next_attempt_receives_data() -> None:
    seen = Observed(duties=[duty(OLD)], failures={fetch(OLD): failure_after(None, "why", 0.0)})
    for moment, state in ((SILENT, "failed"), (FAST, "fetching")):
        (report,) = plan(replace(seen, running={fetch(OLD): Running(1.0, moment)})).reports
        assert report.state == state


def test_slow_sources_keep_no_other_content_waiting() -> None:
    """Broken: somebody places four data sets that a laptop serves, and no release gets anywhere."""
    slow = Running(SLOW_AFTER_S + 1, replace(FAST, rate_bytes_s=SLOW_BYTES_S - 1))
    running = {fetch(one): slow for one in MANY[:3]} | {fetch(MANY[3]): slow._replace(moment=FAST)}
    assert len(begun(MANY, running=running)) == 3
    assert begun(MANY, running={fetch(one): slow for one in MANY[: AT_ONCE_MAX + SLOW_MAX]}) == []
    assert not slow._replace(age_s=SLOW_AFTER_S).is_idle


def test_fetches_without_a_source_give_way_only_to_untried_ones() -> None:
    full = MANY[: AT_ONCE_MAX + SLOW_MAX]
    running = {fetch(one): Running(GIVE_WAY_S, SILENT, is_sourceless=True) for one in full}
    seen = Observed(99.0, [*map(duty, [*full, NEW])], running=running)
    assert plan(seen).give_way == [*running]  # the trackers may have more
    assert plan(replace(seen, duties=seen.duties[1:-1])).give_way == []
    seen = replace(seen, failures=dict.fromkeys(running, failure := failure_after(None, "", 0.0)))
    assert (plan(seen).give_way, plan(seen).begin) == ([fetch(full[0])], [fetch(NEW)])
    tried = plan(replace(seen, failures={**seen.failures, fetch(NEW): failure}))
    assert tried.give_way == tried.begin == []


def test_only_a_fetch_without_any_source_frees_its_place():
    """Broken: in a slow fleet four fetches become thirty-two, and make it slower."""
    waiting = dict.fromkeys(map(fetch, MANY[:AT_ONCE_MAX]), Running(SLOW_AFTER_S, SILENT))
    assert begun(MANY, running=waiting) == []
    sourceless = dict.fromkeys(waiting, Running(0.1, SILENT, is_sourceless=True))
    assert len(begun(MANY, running=sourceless)) == AT_ONCE_MAX


def test_large_versions_do_not_hold_up_a_small_one():
    large = [duty(one)._replace(record=Record(one, size=SMALL_BYTES + 1)) for one in MANY]
    running = dict.fromkeys(map(fetch, MANY[:AT_ONCE_MAX]), Running(9.0, FAST))
    assert plan(Observed(9.0, [*large, duty(NEW)], running=running)).begin == [fetch(NEW)]


def test_reports_are_those_that_trackers_take() -> None:
    """Broken: a long or odd reason, or many failures, keep an agent from being listed at all."""
    failures = [failure_report(one, "a\n\udcff" + "ü" * 500, 3) for one in MANY[:20]]
    progress = progress_report(NEW, Progress(5, 10, 1, 7.6))
    assert (progress.percent, progress.rate_bytes_s) == (50, 8)
    assert progress_report(OTHER, SILENT).percent == 0
    refused = AgentProgress(0, 0, 0, 0.0, trouble="the peer at h:1 refused this certificate")
    assert progress_report(NEW, refused)[1:] == ("fetching", 0, 0, refused.trouble)
    first = in_turn([progress, *failures], {}, REPORTS_MAX)
    assert [check_report(tuple(one)) for one in first] == failures[:REPORTS_MAX]
    second = in_turn(failures, {one.content: 1.0 for one in first}, REPORTS_MAX)
    assert {*first, *second} == set(failures)


def test_a_long_reason_ends_with_a_sentence() -> None:
    """Broken: who reads why a host failed gets half a key to accept, and nothing tells so."""
    long = f"No room. It is 2.5 GB. Do this: {'x' * MESSAGE_BYTES_MAX}"
    assert failure_report(OLD, long).message == "No room. It is 2.5 GB. ..."
    cut = failure_report(NEW, f"cannot write {'ü' * 200}: No space left. Do this").message
    assert re.fullmatch(r"cannot write ü+ \.\.\. ü+: No space left\. Do this", cut)


@pytest.mark.parametrize(
    ("text", "meanings"),
    [
        ("a", [("a", "")]),
        ("m/a/x.bin", [("m/a/x.bin", ""), ("m/a", "x.bin"), ("m", "a/x.bin")]),
        ("m/a@stable/d/x", [("m/a@stable", "d/x"), ("m", "a@stable/d/x")]),
        ("m/a@v2", [("m/a@v2", ""), ("m", "a@v2")]),
        (f"{OLD.hex()}/d/x", [(OLD.hex(), "d/x")]),
    ],
)
def test_what_a_path_means(text: str, meanings: list[tuple[str, str]]) -> None:
    """Broken: a file of a directory is not found under the name that people write."""
    assert list(divisions(text)) == meanings
