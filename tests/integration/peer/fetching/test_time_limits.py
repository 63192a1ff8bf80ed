"""One limit on the time without progress, with or without an agent. The clock is virtual."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from fake_client import FakeClient
from machine_client import MachineClient
from waiting import LIMIT_S

from peer import Cancelled, NoSource, NotPushed, Peer, push
from peer.fleet.agent_socket import connection, events
from peer.fleet.fetching import through_agent as fetching
from peer.fleet.fetching.source import AgentAndStore
from peer.origins.files import OriginError
from peer.progress import Progress
from peer.transfer.download import downloader, time_limits
from peer.transfer.download.giving_up import Silence

CONTENT = bytes(32)


class SilentAgent:
    """Reports once a virtual second. Until ``receives_s`` it receives bytes, but no whole piece.
    It gives each fetch up after 30 s without one."""

    def __init__(self, clock, receives_s=0):
        self.clock, self.receives_s = clock, receives_s

    @contextmanager
    def fetch(self, content, name, cancel):
        yield self.events(self.clock.now_s)

    def events(self, began_s):
        while self.clock.now_s - max(began_s, self.receives_s) < 30:
            self.clock.now_s += 1
            silence = [max(self.clock.now_s - self.receives_s, 0.0)] if self.receives_s else []
            yield events.of_progress(Progress(0, 0, 0, 0.0), *silence)
        raise connection.AgentGaveUp("no peer sent anything", quiet=True)


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now_s=0.0)
    for module in fetching, downloader:
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: clock.now_s))
    monkeypatch.setattr(downloader, "TICK_S", 0.001)
    is_hopeless = Silence.is_hopeless

    def turn(*given, **named):
        clock.now_s += 0.5
        return is_hopeless(*given, **named)

    monkeypatch.setattr(Silence, "is_hopeless", turn)
    return clock


@pytest.mark.parametrize("timeout_s", [4, 30, 100])
@pytest.mark.parametrize("has_agent", [False, True])
def test_a_fetch_without_a_source_ends_at_its_timeout(
    clock, monkeypatch, tmp_path, has_agent, timeout_s
):
    """Broken: the agent's 10 s come on top of the timeout."""
    monkeypatch.setattr(
        AgentAndStore, "agent", lambda *_: SilentAgent(clock) if has_agent else None
    )
    with Peer(client=FakeClient()) as peer, pytest.raises(NoSource) as caught:
        peer.fetch(CONTENT, tmp_path / "x", stall_timeout_s=timeout_s)
    assert clock.now_s == timeout_s + 0.5
    assert caught.value.timed_out


def test_a_slow_source_of_the_agent_is_progress(clock, monkeypatch, tmp_path):
    """Broken: a piece that takes longer than the timeout fails, but only through an agent."""
    monkeypatch.setattr(AgentAndStore, "agent", lambda *_: SilentAgent(clock, receives_s=50))
    with Peer(client=FakeClient()) as peer, pytest.raises(NoSource):
        peer.fetch(CONTENT, tmp_path / "x", stall_timeout_s=4)
    assert clock.now_s == 54.5


@pytest.mark.parametrize("timeout_s", [4, 20, 100])
def test_path_waits_for_its_own_timeout(clock, monkeypatch, timeout_s):
    """Broken: it ends after 10 s, or when the agent's own 30 s have passed."""
    monkeypatch.setattr(AgentAndStore, "agent", lambda *_: SilentAgent(clock))
    with Peer(client=FakeClient()) as peer, pytest.raises(NoSource, match=f"for {timeout_s} s"):
        peer.path(CONTENT, stall_timeout_s=timeout_s)
    assert clock.now_s == timeout_s + 1


@pytest.mark.parametrize(
    ("timeout_s", "left_s", "expected"),
    [
        (None, None, None),
        (3, None, 3),
        (0.1, None, 2),
        (60, None, None),
        (60, 90, 60),
        (9, 5, None),
    ],
)
def test_a_timeout_only_shortens_the_wait_for_trackers(timeout_s, left_s, expected):
    assert time_limits.for_trackers(timeout_s, left_s, 10.0) == expected


def test_the_download_after_a_late_agent_still_gets_a_chance():
    assert time_limits.carried_over(4, 60) == 3
    assert time_limits.carried_over(0.2, 60) == 0


@pytest.fixture
def silent(monkeypatch):
    """An address that accepts connections and never answers."""
    monkeypatch.setattr(time_limits, "TRACKERS_MIN_S", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


def test_the_time_limit_of_a_push_covers_silent_trackers(silent, tmp_path):
    """Broken: the push waits for the 10 s of the client, and fails with another error."""
    (tmp_path / "f").write_text("x")
    with pytest.raises(NotPushed, match=r"time limit of 0.1 s passed .* raise --timeout"):
        push(tmp_path / "f", "m", trackers=[silent], agent=False, deadline_s=0.1)


def test_a_timeout_covers_a_silent_origin(silent, tmp_path):
    """Broken: the fetch retries the origin for minutes."""
    trackers, url = MachineClient(), f"http://{silent}/x"
    trackers.bind_origin("m", url)
    with (
        Peer(client=trackers, agent=False, origins=[url]) as peer,
        pytest.raises(OriginError, match=r"sent nothing for 0.1 s.* raise --timeout"),
    ):
        peer.fetch("m", tmp_path / "x", stall_timeout_s=0.1)


def test_a_fetch_that_is_cancelled_while_it_lists_an_origin_raises_cancelled(tmp_path):
    trackers, cancel = MachineClient(), threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as pool:
        url = f"http://127.0.0.1:{server.getsockname()[1]}/x"
        trackers.bind_origin("m", url)
        server.settimeout(LIMIT_S)
        with Peer(client=trackers, agent=False, origins=[url]) as peer:
            fetch = pool.submit(peer.fetch, "m", tmp_path / "x", cancel=cancel)
            with server.accept()[0], pytest.raises(Cancelled, match="before the origin of m"):
                cancel.set()
                fetch.result(LIMIT_S)
