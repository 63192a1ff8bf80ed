"""The programs and commands of docs/serving.md, as written there.

Each host is a network namespace, so the page's addresses and ports belong to the test alone.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from contextlib import ExitStack
from itertools import groupby
from pathlib import Path

import pytest
from agent_world import socket_directory
from needs import needs_namespaces
from peer_limits import command_line
from waiting import wait_until

from bench.harness.hosts import hosts

PAGE = (Path(__file__).parents[2] / "docs" / "serving.md").read_text(encoding="utf-8")
PROGRAMS = dict(re.findall(r"^```python\n# (\S+)\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL))


def typed(who):
    return re.findall(rf"^    {who}\$ (.+)$", PAGE, re.MULTILINE)


@pytest.fixture
def machines(tmp_path):
    """Three hosts and Ann's machine, with the page's programs and a patient ``p2p-cluster``."""
    pytest.importorskip("safetensors.numpy")
    program = tmp_path / "bin" / "p2p-cluster"
    program.parent.mkdir()
    program.write_text(f'#!/bin/sh\nexec {shlex.join(command_line())} "$@"\n')
    program.chmod(0o755)
    path = f"{program.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    with ExitStack() as ends:
        sockets = ends.enter_context(socket_directory())
        made = ends.enter_context(hosts(4, tmp_path, network="10.0.0"))
        for host in made:
            host.environment |= {"PATH": path, "P2P_AGENT": str(sockets / host.name)}
            for name, code in PROGRAMS.items():
                (host.home / name).write_text(code)
        yield made


def start(host, line, ready=""):
    assert line.endswith(" &")
    return host.start("bash", "-c", line.removesuffix(" &"), ready=ready)


def run(host, line, status=0):
    done = subprocess.run(
        [*host.space.enter, "bash", "-c", line],
        cwd=host.home,
        env=host.environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert done.returncode == status, f"{line}\n{done.stdout}"
    return done.stdout


def reloads(host):
    """The status of each reload, from the log of the host's server."""
    logs = "".join(log.read_text() for log in host.home.glob("*.log"))
    return re.findall(r'"POST / HTTP/1.1" (\d+)', logs)


@pytest.mark.full
@pytest.mark.seconds(20)
@needs_namespaces
def test_servers_answer_through_releases_a_broken_version_and_a_rollback(machines):
    *servers, ann = machines
    place, train1, push1, client, train2, push2, train3, push3, tag, rollout = typed("ann")
    answers = ann.home / "answers"

    def heard():
        assert asking.poll() is None, "the client got an error"
        return answers.read_text().split() if answers.exists() else []

    def all_answer(value):
        """Each server gives this answer at once, and the client gets it from all of them."""
        assert [ann.run("curl", "-fsS", f"{one.address}:8000") for one in servers] == [
            f"{value}\n"
        ] * 3
        before = len(heard())
        wait_until(lambda: heard()[before:][-3:] == [value] * 3, f"the client gets {value}")

    for host in servers:
        for line in typed("hosts"):
            start(host, line, ready="serving")
    wait_until(lambda: ann.p2p("agents").count(" live") == 3, "all agents report")
    for line in (place, train1, push1):
        run(ann, line)
    asking = start(ann, client)
    all_answer("3.0")

    run(ann, train2)
    run(ann, push2)
    all_answer("7.0")

    run(ann, train3)
    said = run(ann, push3, status=1)
    [first] = [host for host in servers if "500" in reloads(host)]
    assert re.search(rf"\b{first.name}\b.*mismatch", said), said
    wait_until(lambda: reloads(first)[2:] == ["500", "200"], "the first host returns")
    all_answer("7.0")
    assert len({(host.home / "paths/models/a@stable").readlink() for host in servers}) == 1

    run(ann, tag)
    run(ann, rollout)
    all_answer("3.0")
    for host in servers:
        returned = ["500", "200"] if host is first else []
        assert reloads(host) == ["200", "200", *returned, "200"]
    every = heard()
    for number in range(3):
        assert [value for value, _ in groupby(every[number::3])] == ["3.0", "7.0", "3.0"]
