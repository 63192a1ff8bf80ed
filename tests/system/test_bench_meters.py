"""The benchmarks' meter counts the work of its own hosts, also that of ended processes."""

from __future__ import annotations

import os
import threading
from pathlib import Path

import pytest
from needs import needs_namespaces

from bench.harness.hosts import bare_hosts
from bench.harness.meters import Meter, wake_ups

pytestmark = [pytest.mark.full, needs_namespaces]
READ = "head -c 5000000 /dev/zero >/dev/null"


def test_it_counts_commands_and_children_once_and_no_other_host(tmp_path: Path) -> None:
    with bare_hosts(2, tmp_path) as (own, other):
        meter = Meter([own])
        before = meter.so_far()
        meter.run(own, "sh", "-c", f"{READ}; true")
        for host in own, other:
            host.start("sh", "-c", f"{READ}; echo done; exec sleep 1000", ready="done")
        usage = meter.so_far().since(before)
        assert 10e6 < usage.read < 11e6 and usage.cpu_s > 0
        with pytest.raises(RuntimeError, match="its words"):
            meter.run(own, "sh", "-c", "echo its 'words'; exit 1")


def test_it_counts_the_wake_ups_of_every_thread() -> None:
    counts, never = [], threading.Event()

    def doze() -> None:
        counts.append(wake_ups(os.getpid()))
        for _ in range(100):
            never.wait(0.001)
        counts.append(wake_ups(os.getpid()))

    thread = threading.Thread(target=doze)
    thread.start()
    thread.join()
    assert counts[1] - counts[0] >= 50


def test_an_error_keeps_the_tracebacks_that_the_hosts_have_logged(tmp_path: Path) -> None:
    with pytest.raises(RuntimeError) as raised, bare_hosts(2, tmp_path) as hosts:
        for host, line in zip(hosts, ["all is well", '  File "cause.py"'], strict=True):
            host.start("sh", "-c", 'echo "$0"; exec sleep 1000', line, ready=line)
        raise RuntimeError
    assert raised.value.__notes__ == ['h1 has logged:\n  File "cause.py"\n']
