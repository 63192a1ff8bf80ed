"""Watches that share one poll give what they would give alone, and ask nothing themselves."""

import asyncio
import hashlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import islice

import pytest
from waiting import LIMIT_S, wait_until

from tracker_raft import AsyncTrackerClient, LocalError, NewFile, TrackerClient, Unavailable
from tracker_raft.client.calls import watch as module
from tracker_raft.client.calls import watch_feed

pytestmark = pytest.mark.full


@pytest.fixture(autouse=True)
def all_in_the_feed(monkeypatch):
    monkeypatch.setattr(module, "LONG_POLLS_MAX", 0)


@pytest.fixture
def client(tracker_cluster):
    with TrackerClient(tracker_cluster, deadline_s=LIMIT_S) as client:
        yield client


def publish(client, *names):
    contents = (hashlib.sha256(name.encode()).digest() for name in names)
    client.publish_many([NewFile(x, y, 1, 99, 16384) for x, y in zip(names, contents, strict=True)])


def names_of(watch, count):
    return [change.file.name for change in islice(watch, count)]


def wait_seated(*watches):
    wait_until(lambda: all(one._seated for one in watches), "each watch has a seat")


def feeds():
    return [one for one in threading.enumerate() if one.name == "watches"]


@pytest.mark.tracker_cluster(nodes=3, fresh=True)
def test_each_watch_gets_its_changes_once_and_in_order_through_a_failover(tracker_cluster, client):
    chance = random.Random(1)
    prefixes = ["a/x/", "a/x/", "a/y/", "a/", "b/", "", "b/1"]
    names = [f"{chance.choice(['a/x/', 'a/y/', 'b/', 'c/'])}{n}" for n in range(120)]
    wanted = [[name for name in names if name.startswith(prefix)] for prefix in prefixes]
    start = client.list(limit=1).index + 1
    with ThreadPoolExecutor(len(prefixes)) as threads:
        got = []
        for number, name in enumerate(names):
            if number % 10 == 0 and len(got) < len(prefixes):  # a late one begins in the past
                watch = client.watch(prefixes[len(got)], from_index=start)
                got.append(threads.submit(names_of, watch, len(wanted[len(got)])))
            if number == 90:
                tracker_cluster.kill(tracker_cluster.leader())
            publish(client, name)
        assert [one.result(LIMIT_S) for one in got] == wanted


@pytest.mark.tracker_cluster(nodes=1, fresh=True)
def test_a_watch_that_is_not_read_loses_its_seat_and_no_change(client, monkeypatch):
    monkeypatch.setattr(watch_feed, "UNREAD_MAX", 3)
    with client.watch("a/", idle_s=0.2) as watch:
        wait_until(lambda: [*watch] or watch._seated, "it has a seat")
        publish(client, *(names := [f"a/{n}" for n in range(10)]))
        wait_until(lambda: watch._seated[1].until, "the seat has ended")
        watch.idle_s = LIMIT_S
        assert names_of(watch, 10) == names
        watch.idle_s = 0.2
        assert [*watch] == []
    wait_until(lambda: not feeds(), "the feed has ended with its last watch")


@pytest.mark.tracker_cluster(nodes=1, fresh=True)
def test_waiting_watches_send_no_request_and_a_cancelled_step_loses_nothing(
    tracker_cluster, client, monkeypatch
):
    polls, poll = [], module.Watch._poll
    monkeypatch.setattr(module, "FEED_DEADLINE_S", LIMIT_S)

    async def main():
        async with AsyncTrackerClient(tracker_cluster, deadline_s=LIMIT_S) as twin:
            watches = [await twin.watch(f"w/{n}/") for n in range(100)]
            waits = asyncio.gather(*map(anext, watches))
            await asyncio.to_thread(wait_seated, *watches)
            await asyncio.to_thread(publish, client, *(f"w/{n}/first" for n in range(100)))
            await waits
            monkeypatch.setattr(module.Watch, "_poll", lambda x, s: (polls.append(x), poll(x, s)))
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(watches[0]), 0.05)
            await asyncio.to_thread(publish, client, *(f"w/{n}/second" for n in range(100)))
            changes = await asyncio.gather(*map(anext, watches))
            assert [one.file.name for one in changes] == [f"w/{n}/second" for n in range(100)]
            assert not {*polls} & {*watches}

    asyncio.run(main())
    assert not feeds()


@pytest.mark.tracker_cluster(nodes=1, fresh=True)
def test_a_close_or_an_outage_ends_the_wait(tracker_cluster, client):
    with ThreadPoolExecutor(3) as threads:
        watches = [client.watch("a"), client.watch("b", deadline_s=1), client.watch("c")]
        closed, strict, lasting = (threads.submit(list, one) for one in watches)
        wait_seated(watches[0], watches[2])
        watches[0].close()
        assert closed.result(LIMIT_S) == []
        tracker_cluster.kill("n1")
        with pytest.raises(Unavailable):
            strict.result(LIMIT_S)
        client.close()
        with pytest.raises(LocalError):
            lasting.result(LIMIT_S)


@pytest.mark.tracker_cluster(nodes=1, fresh=True)
def test_watches_that_are_opened_together_outlast_an_outage(tracker_cluster, client, caplog):
    async def main():
        async with AsyncTrackerClient(tracker_cluster, deadline_s=LIMIT_S) as twin:
            watches = await asyncio.gather(*(twin.watch("w") for _ in range(40)))
            for watch in watches:
                watch._deadline_s = 0.2
            waits = asyncio.gather(*map(anext, watches))
            await asyncio.to_thread(wait_seated, *watches)
            await asyncio.to_thread(tracker_cluster.kill, "n1")

            def all_have_met_it():
                return waits.done() or caplog.text.count("until they are back") >= len(watches)

            await asyncio.to_thread(wait_until, all_have_met_it, "each watch has failed once")
            await asyncio.to_thread(tracker_cluster.restart, "n1")
            await asyncio.to_thread(publish, client, "w")
            assert {change.file.name for change in await waits} == {"w"}

    asyncio.run(main())


@pytest.mark.tracker_cluster(nodes=1, fresh=True)
def test_an_outage_does_not_pass_for_a_time_without_changes(tracker_cluster, client, monkeypatch):
    monkeypatch.setattr(module, "FEED_DEADLINE_S", LIMIT_S)
    with client.watch("a", idle_s=0.1) as watch:
        wait_until(lambda: [*watch] or watch._seated, "it has a seat")
        watch._deadline_s = 0.2
        tracker_cluster.kill("n1")
        with pytest.raises(Unavailable):
            list(watch)
