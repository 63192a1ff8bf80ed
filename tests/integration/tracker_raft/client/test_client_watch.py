"""The client's side of a watch: fail-over without gap or repeat, ends, and what it refuses."""

from __future__ import annotations

import threading
from copy import replace
from typing import Any

import fake_tracker as fake
import pytest
from click.testing import CliRunner
from fake_tracker import Behaviour, FakeTracker, Line, dead_address
from patient import PATIENT
from simulated_time import SimulatedTime
from waiting import LIMIT_S, wait_until

from tracker_raft.cli.group import main
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, Compacted, LocalError, NoLeader, NoTracker
from tracker_raft.protocol import wire
from tracker_raft.protocol.changes import Change, Place
from tracker_raft.protocol.records import FileRecord

pytestmark = pytest.mark.usefixtures("with_and_without_tls")
CONFIG = replace(
    PATIENT,
    backoff_max_s=0.02,
    breaker_open_min_s=0.02,
    breaker_open_max_s=0.1,
)


def change(index: int, position: int = 0, name: str = "a") -> Change:
    file = FileRecord(name, 1, bytes(32), 1, 9, 16384)
    return Change(index, position, "published", file, 1, 0)


def tell(*changes: Change, following: Place | None = None) -> Behaviour:
    """Answer a watch with these, whatever was asked."""
    body = {
        "changes": [each.to_wire() for each in changes],
        "next": following or changes[-1].next,
    }
    return lambda line, request: line.answer(request, {"ok": body, "at": (9, 0)})


def places(tracker: FakeTracker) -> list[Place]:
    """From where it was asked."""
    watches = [request for request in tracker.requests if request["op"] == "watch"]
    return [(request["index"], request.get("position", 0)) for request in watches]


def test_changes_come_in_order_and_the_next_question_goes_on_behind_them() -> None:
    """Broken: a watch of one tracker has gaps or repeats."""
    with FakeTracker(always=fake.silent) as tracker:
        tracker.script(
            tell(change(5), change(5, 2)), tell(following=(8, 0)), tell(change(9), following=(9, 1))
        )
        with (
            TrackerClient([tracker.address], config=CONFIG) as client,
            client.watch("a", from_index=4, from_position=1) as watch,
        ):
            assert watch.place == (4, 1)
            assert next(watch).place == (5, 0)
            assert watch.place == (5, 2)
            assert next(watch).place == (5, 2)
            assert watch.place == (5, 3)
            assert next(watch).place == (9, 0)
            assert repr(watch) == "<Watch 'a' from 9.1 closed=False>"
        assert places(tracker) == [(4, 1), (5, 3), (8, 0)]
        assert {request["prefix"] for request in tracker.requests} == {"a"}


def test_another_tracker_goes_on_when_one_is_lost() -> None:
    """Broken: a killed tracker ends a watch, or makes it miss or repeat changes."""
    with FakeTracker() as one, FakeTracker() as other:
        for tracker in (one, other):
            tracker.script(tell(change(5)), fake.hang_up, fake.hang_up)
            tracker.always = tell(change(5), change(7), following=(8, 0))  # one too old: dropped
        with (
            TrackerClient([one.address, other.address], config=CONFIG) as client,
            client.watch(from_index=5) as watch,
        ):
            assert [next(watch).place for _ in range(2)] == [(5, 0), (7, 0)]
        assert one.requests
        assert other.requests
        assert set(places(one) + places(other)) == {(5, 0), (5, 1)}


def test_trackers_without_a_leader_are_passed_over() -> None:
    """Broken: a watch stays with a tracker that is cut off."""
    with FakeTracker(always=fake.fail("no_leader")) as cut_off, FakeTracker() as other:
        other.always = tell(change(5))
        with (
            TrackerClient([cut_off.address, other.address], config=CONFIG) as client,
            client.watch(from_index=1) as watch,
        ):
            assert next(watch).place == (5, 0)


def test_from_now_on_begins_behind_a_linearizable_listing() -> None:
    """Broken: what is published right after a watch was begun is not seen by it."""
    with FakeTracker() as tracker:
        tracker.cluster.index = 41
        with TrackerClient([tracker.address], config=CONFIG) as client:
            with client.watch("a") as watch:
                assert watch.place == (42, 0)
            assert client.list().index == 41
        assert tracker.requests[0]["level"] == "linearizable"


def test_compacted_is_told_with_the_oldest_index() -> None:
    """Broken: a client that was away too long cannot tell that it has to list anew."""

    def compacted(line: Line, request: wire.Message) -> None:
        line.answer(request, Compacted("too old", oldest=17).to_wire())

    with (
        FakeTracker(always=compacted) as tracker,
        TrackerClient([tracker.address], config=CONFIG) as client,
        client.watch(from_index=1) as watch,
    ):
        with pytest.raises(Compacted) as caught:
            next(watch)
        assert caught.value.oldest == 17


def test_it_ends_when_nothing_came_for_so_long(simulated_time: SimulatedTime) -> None:
    """Broken: a script that waits for one more change waits for ever."""

    def nothing(line: Line, request: wire.Message) -> None:
        assert request["wait_ms"] <= 50
        simulated_time.now_s += 0.02
        tell(following=(8, 0))(line, request)

    with FakeTracker(always=nothing) as tracker:
        tracker.script(tell(change(5)))
        with (
            TrackerClient([tracker.address], config=CONFIG) as client,
            client.watch(from_index=1, idle_s=0.05) as watch,
        ):
            assert [each.place for each in watch] == [(5, 0)]
            assert watch.place == (8, 0)
            assert list(watch) == []


@pytest.mark.parametrize("what", ["watch", "client"])
def test_closing_it_from_another_thread_ends_it(what: str) -> None:
    """Broken: a program that watches in a thread cannot be stopped."""
    with FakeTracker(always=fake.silent) as tracker:
        client = TrackerClient([tracker.address], config=CONFIG)
        watch = client.watch(from_index=1)
        ended: list[Any] = []

        def follow() -> None:
            try:
                ended.append(list(watch))
            except LocalError as error:
                ended.append(error)

        thread = threading.Thread(target=follow)
        thread.start()
        wait_until(lambda: places(tracker), "a question")
        (watch if what == "watch" else client).close()
        thread.join(LIMIT_S)
        assert not thread.is_alive()
        watch.close()
        client.close()
        if what == "watch":
            assert ended == [[]]
        else:
            assert isinstance(ended[0], LocalError)
        assert list(watch) == []


@pytest.mark.usefixtures("simulated_time")
def test_no_tracker_at_all_is_told_and_the_watch_can_go_on() -> None:
    """Broken: an outage of all trackers hangs a watch, or loses its place."""
    with FakeTracker() as tracker:
        tracker.always = fake.fail("no_leader")
        with (
            TrackerClient([tracker.address], config=CONFIG) as client,
            client.watch(from_index=6, deadline_s=0.3) as watch,
        ):
            with pytest.raises(NoLeader, match="no_leader"):
                next(watch)
            tracker.always = tell(change(6))
            assert next(watch).place == (6, 0)
    with (
        TrackerClient([dead_address()], config=CONFIG) as client,
        client.watch(from_index=6, deadline_s=0.3) as watch,
        pytest.raises(NoTracker),
    ):
        next(watch)


@pytest.mark.parametrize(
    "body",
    [{}, {"changes": [{}], "next": (1, 0)}, {"changes": [], "next": 5}, {"changes": 1}],
)
def test_an_answer_that_cannot_be_read_says_whose_it_was(body: dict[str, Any]) -> None:
    """Broken: a tracker of another version makes a client raise something unexpected."""
    with (
        FakeTracker(always=lambda line, request: line.answer(request, {"ok": body})) as tracker,
        TrackerClient([tracker.address], config=CONFIG) as client,
        client.watch(from_index=1) as watch,
        pytest.raises(BadRequest, match=f"{tracker.address} to watch cannot"),
    ):
        next(watch)


@pytest.mark.parametrize(
    "wrong",
    [
        {"prefix": "\n"},
        {"from_index": -1},
        {"from_index": 1, "from_position": -1},
        {"from_position": 1},
    ],
)
def test_what_cannot_be_watched_is_refused_before_anything_is_sent(wrong: dict[str, Any]) -> None:
    """Broken: a mistake is found by a tracker, later, or never."""
    with FakeTracker() as tracker, TrackerClient([tracker.address], config=CONFIG) as client:
        with pytest.raises(BadRequest):
            client.watch(**wrong)
        assert tracker.requests == []


# -- quiet watches ---------------------------------------------------------------------------------


def waits_out(simulated_time: SimulatedTime) -> Behaviour:
    """Answer without a change once the poll is over, which a tracker rounds down."""

    def behaviour(line: Line, request: wire.Message) -> None:
        simulated_time.now_s += request.get("wait_ms", 5000) / 1000 - 0.004
        tell(following=(request["index"], 0))(line, request)

    return behaviour


def waits_s(tracker: FakeTracker) -> list[int]:
    return [round(request.get("wait_ms", 5000) / 1000) for request in tracker.requests]


@pytest.mark.parametrize(
    ("deadline_s", "chosen", "expected"),
    [
        (None, {}, [5, 5, 10, 20, 30, 30, 5]),
        (24, {}, [5, 5, 10, 12, 12, 12, 5]),
        (4, {}, [2] * 7),
        (None, {"watch_wait_s": 3}, [3] * 7),
    ],
)
def test_polls_grow_until_a_change_within_the_callers_limits(
    simulated_time: SimulatedTime, deadline_s: int | None, chosen: dict[str, Any], expected: object
) -> None:
    with (
        FakeTracker(always=tell(change(6))) as tracker,
        TrackerClient([tracker.address], config=replace(CONFIG, **chosen)) as client,
        client.watch(from_index=1, deadline_s=deadline_s) as watch,
    ):
        tracker.script(*[waits_out(simulated_time)] * 5, tell(change(5)))
        assert [next(watch).index for _ in range(2)] == [5, 6]
        assert waits_s(tracker) == expected


def test_no_poll_is_spent_on_the_rounded_end_of_the_idle_time(
    simulated_time: SimulatedTime,
) -> None:
    with (
        FakeTracker(always=waits_out(simulated_time)) as tracker,
        TrackerClient([tracker.address], config=CONFIG) as client,
        client.watch(from_index=1, idle_s=5) as watch,
    ):
        assert list(watch) == []
        assert waits_s(tracker) == [5]
        assert simulated_time.now_s == pytest.approx(5)


@pytest.mark.parametrize("failure", [fake.hang_up, fake.silent, fake.fail("no_leader")])
def test_a_quiet_watch_leaves_a_failed_tracker_and_is_alert_again(
    simulated_time: SimulatedTime, failure: Behaviour
) -> None:
    quiet, config = waits_out(simulated_time), replace(CONFIG, silence_s=0.08)
    with (
        FakeTracker(always=quiet) as one,
        FakeTracker(always=quiet) as other,
        TrackerClient([one.address, other.address], config=config) as client,
        client.watch(from_index=1, idle_s=100) as watch,
    ):
        assert list(watch) == []
        used, spare = (one, other) if one.requests else (other, one)
        used.always, spare.always, failed_s = failure, tell(change(5)), simulated_time.now_s
        assert next(watch).index == 5
        assert waits_s(spare) == [5]
        assert simulated_time.now_s - failed_s <= (11 if failure is fake.silent else 0)


# -- who the trackers are --------------------------------------------------------------------------


def news(*trackers: FakeTracker, index: int = 7) -> wire.Message:
    return {"trackers": (index, [str(tracker.address) for tracker in trackers])}


def test_what_a_watch_learns_of_the_trackers_the_next_one_knows(
    simulated_time: SimulatedTime,
) -> None:
    """Broken: a client that only watches is lost once all the trackers it was given are replaced:
    each of its watches begins with those."""
    with (
        FakeTracker(always=fake.silent) as old,
        FakeTracker(always=tell(change(8))) as new,
        TrackerClient([old.address], config=CONFIG) as client,
    ):

        def only_news(line: Line, request: wire.Message) -> None:
            simulated_time.now_s += request["wait_ms"] / 1000
            line.answer(request, {"ok": {"changes": [], "next": (8, 0)}, **news(new)})

        old.script(only_news)
        with client.watch(from_index=5, idle_s=0.1) as first:
            assert list(first) == []
        assert new.address in client.endpoints
        old.close()
        with client.watch(from_index=8) as second:
            assert next(second).place == (8, 0)


def test_news_come_while_a_watch_waits() -> None:
    """Broken: who only waits does not learn of new trackers before those it knows are gone."""

    def tell_and_die(line: Line, request: wire.Message) -> None:
        line.send(news(new))
        old.close()

    with (
        FakeTracker(always=tell(change(8))) as new,
        FakeTracker(always=tell_and_die) as old,
        TrackerClient([old.address], config=CONFIG) as client,
        client.watch(from_index=5) as watch,
    ):
        assert next(watch).place == (8, 0)
        assert new.address in client.endpoints


def test_news_on_an_idle_connection_are_read_before_it_is_used_again() -> None:
    """Broken: a client that rested while all trackers were replaced finds none of them."""

    def answer(line: Line, request: wire.Message) -> None:
        lines.append(line)
        fake.serve(line, request)

    lines: list[Line] = []
    with (
        FakeTracker() as new,
        FakeTracker(always=answer) as old,
        TrackerClient([old.address], config=CONFIG) as client,
    ):
        client.list()
        lines[0].send(news(new))
        assert new.address not in client.endpoints
        old.close()
        client.list()
        assert new.words() == ["list"]


def test_a_watch_that_found_no_tracker_says_how_to_go_on() -> None:
    """Broken: after an outage nobody knows from where on changes were missed."""
    words = ["watch", "models/", "--from", "5.1", "--timeout", "0.2"]
    dead = str(dead_address())
    run = CliRunner().invoke(main, [*words, "--trackers", dead])
    assert run.exit_code == 1, run.output
    resume = f"p2p-cluster watch models/ --from 5.1 --trackers {dead}"
    assert f"stopped; to resume: {resume}\n" in run.output
    assert "error: watch: no tracker answered" in run.output
