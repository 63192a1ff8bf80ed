"""Work in slices."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from tracker_raft.support.system.tasks import Slices, until_tick_s


def test_a_long_document_waits_while_a_leader_is_elected() -> None:
    """Broken: each step of an election waits for a slice of a page that somebody looks at."""

    async def story() -> list[str]:
        busy, said = asyncio.Event(), list[str]()
        busy.set()

        async def work() -> None:
            slices = Slices(0.0, busy.is_set)
            said.append("first slice")
            await slices.pause()
            said.append("second slice")

        task = asyncio.create_task(work())
        for _ in range(10):
            await asyncio.sleep(0)
        said.append("elected")
        busy.clear()
        await task
        return said

    assert asyncio.run(story()) == ["first slice", "elected", "second slice"]


@pytest.mark.parametrize(
    ("now_s", "period_s", "wakes_s"),
    [(7.2, 1, 8), (7.6, 1, 8), (7.6, 0.5, 8), (7.2, 2, 8), (8, 1, 9), (7.999, 1, 9), (7.2, 0, 7.2)],
)
def test_periodic_tasks_wake_together(monkeypatch, now_s, period_s, wakes_s):
    """Broken: an idle tracker wakes once for each task, or twice when a timer fires early."""
    monkeypatch.setattr(asyncio, "get_running_loop", lambda: SimpleNamespace(time=lambda: now_s))
    assert now_s + until_tick_s(period_s) == pytest.approx(wakes_s)
