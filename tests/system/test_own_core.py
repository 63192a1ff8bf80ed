"""One process gets a core of its own."""

from __future__ import annotations

import os
import subprocess

import pytest

from bench.report import own_core

pytestmark = pytest.mark.skipif(
    not hasattr(os, "sched_getaffinity") or len(os.sched_getaffinity(0)) < 2,
    reason="needs two cores of Linux",
)


def test_no_other_process_of_the_benchmark_shares_the_core(monkeypatch: pytest.MonkeyPatch) -> None:
    in_turn: list[int] = []
    monkeypatch.setattr(os, "sched_setscheduler", lambda thread, *_: in_turn.append(thread))
    cores = os.sched_getaffinity(0)
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as host,
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other,
    ):
        with own_core.alone(host.pid):
            own = os.sched_getaffinity(host.pid)
            assert len(own) == 1
            assert os.sched_getaffinity(other.pid) == os.sched_getaffinity(0) == cores - own
        assert [os.sched_getaffinity(pid) for pid in (0, host.pid, other.pid)] == [cores] * 3
    assert in_turn == [host.pid]
