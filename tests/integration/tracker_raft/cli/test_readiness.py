"""Waiting until a service, or a fleet, is ready."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from unittest.mock import Mock

import pytest

from tracker_raft.errors import NoTracker, TooFewHosts
from tracker_raft.fleet.cli.agents_wait import wait_for_agents
from tracker_raft.fleet.client.results import AgentRecord
from tracker_raft.fleet.protocol.agents import AgentState
from tracker_raft.support.system.readiness import (
    PATIENCE_S,
    SOCKET_ENV,
    pauses_until_ready,
    report_ready,
)


@pytest.fixture
def systemd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    monkeypatch.chdir(tmp_path)  # the path of a socket is short
    monkeypatch.setenv(SOCKET_ENV, "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as ear:
        ear.bind("notify")
        ear.setblocking(False)
        yield ear


def received(ear: socket.socket) -> bytes:
    try:
        return ear.recv(100)
    except BlockingIOError:
        return b""


def test_a_service_reports_only_once_it_is_ready(systemd: socket.socket) -> None:
    """Broken: the line after 'systemctl start' races with the service."""
    pauses = pauses_until_ready(iter([False, False, True]).__next__, "trackers", lambda: 0.0)
    assert [received(systemd) for _ in pauses] == [b"", b""]
    assert received(systemd) == b"READY=1"


def test_a_service_starts_without_other_machines(
    systemd: socket.socket, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: while the trackers are down, systemd ends an agent that serves its store."""
    assert len([*pauses_until_ready(lambda: False, "trackers", count().__next__)]) == PATIENCE_S - 1
    assert received(systemd) == b"READY=1"
    assert "still waiting for trackers" in caplog.text


def test_without_systemd_nobody_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(SOCKET_ENV, raising=False)
    assert [*pauses_until_ready(lambda: False, "trackers")] == []


def test_a_missing_socket_ends_no_service(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv(SOCKET_ENV, str(tmp_path / "missing"))
    report_ready()
    assert "cannot notify systemd" in caplog.text


def agent(host: str, state: AgentState = AgentState.LIVE) -> AgentRecord:
    return AgentRecord(host, host, {}, 0, None, state, 0.0)


def test_a_wait_for_agents_counts_no_gone_ones() -> None:
    """Broken: after a restore, a push goes to half of the fleet and reports success."""
    answers = [[], [agent("a"), agent("b", AgentState.GONE)], [agent("a"), agent("b")]]
    wait_for_agents(lambda: answers.pop(0), 2, None, sleep=lambda _: None)
    assert answers == []


def test_a_wait_for_agents_outlasts_absent_trackers() -> None:
    agents = Mock(side_effect=[NoTracker("silent"), [agent("a")]])
    assert wait_for_agents(agents, 1, 9.0, count().__next__, lambda _: None) == [agent("a")]


def test_a_wait_for_agents_ends_with_its_time() -> None:
    with pytest.raises(TooFewHosts, match=r"1 of 2 agents are running \(a\) after"):
        wait_for_agents(lambda: [agent("a")], 2, 3.0, count().__next__, lambda _: None)
