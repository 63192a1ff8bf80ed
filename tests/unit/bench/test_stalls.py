"""A benchmark gives its figures although a stall outlasts its window, or a process ends."""

import asyncio
import os
from itertools import chain, repeat
from types import SimpleNamespace
from unittest.mock import Mock

import psutil

from bench.harness import clients
from bench.rivals.commands import Server


def test_a_window_lasts_until_an_answer_has_come_and_the_cpu_clock_has_ticked():
    tally, ticks = clients.Tally(), chain(repeat(0.0, 3), repeat(0.01))

    async def run():
        counting = asyncio.create_task(clients._counted(tally, 0, lambda: next(ticks), 0))
        for _ in range(20):  # the window is over
            await asyncio.sleep(0)
        tally.operations, tally.latencies_ms = 1, [7.0]
        return await counting

    values = asyncio.run(run())
    assert (values["p50_ms"], values["cpu_us"]) == (7.0, 10_000)


def test_a_child_that_ends_while_it_is_sampled_counts_once(monkeypatch):
    def times(children_s):
        return SimpleNamespace(user=1, system=0, children_user=children_s, children_system=0)

    child = Mock(**{"cpu_times.side_effect": psutil.NoSuchProcess(1)})
    top = Mock(
        **{"children.side_effect": [[child], []], "cpu_times.side_effect": map(times, (0, 2))}
    )
    monkeypatch.setattr(psutil.Process, "children", top.children)
    monkeypatch.setattr(psutil.Process, "cpu_times", top.cpu_times)
    assert Server(SimpleNamespace(pid=os.getpid()), 0).cpu_s() == 3
