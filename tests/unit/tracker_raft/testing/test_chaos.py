"""Faults beside a test: what goes wrong there reaches the test, and its seed is said."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from itertools import islice
from typing import Any
from unittest.mock import Mock

import pytest
from async_world import until
from waiting import LIMIT_S

from tracker_raft import Cluster
from tracker_raft.errors import BadRequest
from tracker_raft.testing import NEMESES, Chaos, History
from tracker_raft.testing.schedule import schedule
from tracker_raft.testing.timeline import Timeline

CLUSTER: Any = Mock(spec=Cluster, nodes=("n1", "n2", "n3"))


@pytest.fixture(autouse=True)
def _faults(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Timeline, "recording", nullcontext)

    @contextmanager
    def harmless(cluster: object) -> Iterator[tuple[str, ...]]:
        assert cluster is CLUSTER
        yield ("n1",)

    @contextmanager
    def incurable(cluster: object) -> Iterator[tuple[str, ...]]:
        yield ("n1",)
        raise LookupError("n1 does not come back")

    monkeypatch.setitem(NEMESES, "pause-leader", harmless)
    monkeypatch.setitem(NEMESES, "kill-leader", incurable)
    for times in ("HOLD_S", "PAUSE_S"):
        monkeypatch.setattr(f"tracker_raft.testing.schedule.{times}", (0.01, 0.02))


def test_the_faults_are_those_of_the_seed_and_stand_in_the_history() -> None:
    """Broken: the seed of a failed test repeats another run."""
    history = History()
    with Chaos(CLUSTER, seed=5, nemeses=["pause-leader"], history=history) as chaos:
        chaos.wait_for(2)
        assert [*chaos.until(2)] == []
    assert chaos.done[:2] == [*islice(schedule(5, ["pause-leader"]), 2)]
    assert history.faults[0].name == "pause-leader"


@pytest.mark.full
def test_a_fault_that_does_not_heal_fails_the_test() -> None:
    """Broken: a test passes on a cluster that is broken, or waits for ever."""
    with pytest.raises(LookupError, match="does not come back") as failed:  # noqa: SIM117
        with Chaos(CLUSTER, seed=5, nemeses=["kill-leader"]) as chaos:
            for _ in chaos.until(1):
                pass
    assert failed.value.__notes__[0].startswith("chaos seed 5: kill-leader for ")
    with pytest.raises(LookupError), Chaos(CLUSTER, nemeses=["kill-leader"]) as chaos:
        chaos.wait_for(1)
    assert "kill-leader ends" not in str(chaos.timeline)


def test_a_failed_test_says_its_seed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: a failure that came once cannot be repeated."""
    monkeypatch.setattr("tracker_raft.testing.schedule.PAUSE_S", (3600, 3600))
    with pytest.raises(ZeroDivisionError) as failed, Chaos(CLUSTER) as chaos:
        raise ZeroDivisionError
    assert failed.value.__notes__[0].startswith(f"chaos seed {chaos.seed}: no fault yet\n")


def test_an_unknown_fault_is_refused_at_once() -> None:
    """Broken: a misspelt name is found out by the fifth fault."""
    with pytest.raises(ValueError, match="'kill-leadr'; expected one of kill-leader, "):
        Chaos(CLUSTER, nemeses=["kill-leadr"])


def test_asyncio_can_wait_for_faults_and_gets_their_errors() -> None:
    """Broken: an asynchronous test cannot use Chaos, or passes although a fault has failed."""

    async def main() -> None:
        async with Chaos(CLUSTER, nemeses=["pause-leader"], duration_s=0.01) as chaos:
            await chaos.await_for(1)
            rounds = [number async for number in chaos.until(len(chaos.done) + 1)]
            assert rounds == [*range(len(rounds))]
            assert len(chaos.done) >= 2
            with pytest.raises(TimeoutError, match="of 1000000 faults within 0"):
                await chaos.await_for(1_000_000, deadline_s=0)
        async with Chaos(CLUSTER, nemeses=["kill-leader"], duration_s=0.01) as chaos:
            await chaos.await_time("1h")

    with pytest.raises(LookupError, match="does not come back"):
        asyncio.run(main())


@pytest.mark.parametrize("moment", ["start", "block", "end"])
def test_a_cancelled_task_heals_the_cluster_while_the_loop_runs(
    monkeypatch: pytest.MonkeyPatch, moment: str
) -> None:
    """Broken: Chaos blocks the event loop, or its faults outlive a cancelled task."""
    seen: list[str] = []
    gate = threading.Event()

    def reach(now: str) -> None:
        seen.append(now)
        if now == moment:
            assert gate.wait(LIMIT_S), "only the event loop opens the gate"

    @contextmanager
    def recording(*_: object) -> Iterator[None]:
        reach("start")
        yield
        reach("end")

    async def test() -> None:
        async with Chaos(CLUSTER, nemeses=["pause-leader"]) as chaos:
            if moment == "block":
                seen.append(moment)
                await chaos.await_time("1h")

    async def main() -> None:
        task = asyncio.create_task(test())
        await until(lambda: moment in seen)
        task.cancel()
        gate.set()
        with pytest.raises(asyncio.CancelledError):
            await task

    monkeypatch.setattr(Timeline, "recording", recording)
    asyncio.run(main())
    assert seen[-1] == "end"
    assert "chaos" not in [thread.name for thread in threading.enumerate()]


def test_faults_of_ones_own_act_on_any_object():
    @contextmanager
    def unplug(plugs):
        plugs.append("out")
        yield
        plugs.append("in")

    plugs = []
    with Chaos(plugs, seed=1, nemeses=[unplug], duration_s=0.01) as chaos:
        chaos.wait_for(2)
    assert plugs[:4] == ["out", "in"] * 2 and "unplug ends" in str(chaos.timeline)
    for nemeses in [], ["kill-leader"], ["cut-pieces"]:
        with pytest.raises(BadRequest, match="a list"):
            Chaos(plugs, nemeses=nemeses)
    with pytest.raises(BadRequest, match="@contextmanager"), Chaos(plugs, nemeses=[len]) as chaos:
        chaos.wait_for(1)
