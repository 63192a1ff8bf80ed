"""``agent`` and those who use it, as processes."""

from __future__ import annotations

import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
from fleet.agent_world import socket_directory
from patient import PATIENT
from peer_limits import be_patient, command
from waiting import wait_until

from peer import Peer, follow
from peer.files import failpoints
from peer.files.source.scan import scan
from tracker_raft.client import base
from tracker_raft.cluster.local import Cluster

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("own_machine")]

PAGE = (Path(__file__).parents[3] / "docs/fleet/fetching.md").read_text(encoding="utf-8")
(EXAMPLE,) = re.findall(r"^```python\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
SIZE = 16 * 1024 * 1024


@pytest.fixture(autouse=True)
def _patient(monkeypatch: pytest.MonkeyPatch) -> None:
    be_patient(monkeypatch.setattr)
    monkeypatch.setattr(base, "ClientConfig", lambda: PATIENT)  # the examples pass none


@pytest.fixture
def trackers(own_machine: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    with (
        Cluster.up(1, data_dir=own_machine / "trackers") as cluster,
        socket_directory() as directory,
    ):
        monkeypatch.setenv("P2P_AGENT", str(directory / "agent.sock"))
        yield ",".join(cluster.endpoints)


def started_agent(ends: ExitStack, trackers: str, store: Path) -> subprocess.Popen[str]:
    """Returns once it serves."""
    agent = ends.enter_context(command("agent", "--store", store, "--trackers", trackers))
    assert agent.stdout is not None
    assert "serving; Ctrl-C stops\n" in iter(agent.stdout.readline, ""), agent.poll()
    return agent


def test_the_gets_of_a_host_move_the_bytes_once(
    trackers: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: eight workers fetch eight copies, or fail when their agent is killed."""
    source, store = tmp_path / "source", tmp_path / "store"
    noise = random.Random(1).randbytes
    source.write_bytes(noise(SIZE))
    with ExitStack() as ends:
        giver = ends.enter_context(Peer([trackers]))
        giver.share(source, "a")
        # SIGKILL when it has the first version and a quarter of the second on its disk.
        pieces = scan(source).manifest.pieces.count
        with monkeypatch.context() as only_it:
            only_it.setenv(failpoints.ENVIRONMENT, f"piece.written:{pieces + pieces // 4}")
            agent = started_agent(ends, trackers, store)

        def get_all(name: str, count: int) -> list[str]:
            copies = [tmp_path / f"{name}-{number}" for number in range(count)]
            gets = [
                ends.enter_context(command("get", "a", "-o", copy, "--trackers", trackers))
                for copy in copies
            ]
            said = [get.communicate(timeout=60) for get in gets]
            assert [get.returncode for get in gets] == [0] * count, said
            assert all(copy.read_bytes() == source.read_bytes() for copy in copies)
            return [out for out, _ in said]

        assert all("agent" in line for line in get_all("copy", 8))
        wait_until(lambda: giver.bytes_served >= SIZE, "the bytes are counted")
        assert giver.bytes_served == SIZE

        source.write_bytes(noise(SIZE))
        giver.share(source, "a", replace=True)
        assert not any("agent" in line for line in get_all("killed", 3))
        assert agent.wait(60) == -signal.SIGKILL

        # It has what it had, and goes on where it was.
        arrived = giver.bytes_served
        agent = started_agent(ends, trackers, store)
        assert "agent" in get_all("later", 1)[0]
        assert giver.bytes_served < arrived + SIZE

        (tmp_path / "tokens" / "train").mkdir(parents=True)
        (tmp_path / "tokens" / "train" / "000.bin").write_bytes(bytes(4000))
        giver.share(tmp_path / "tokens", "data/tokens")
        giver.share(source, "models/a")
        giver.client.tag("models/a", "stable", 1)
        giver.client.tag("data/tokens", "stable", 1)
        giver.client.place("data/tokens@stable")
        placed = partial(giver.client.rollout, "data/tokens@stable")
        wait_until(lambda: placed().is_complete, "what is placed is here")
        said = subprocess.check_output(
            [sys.executable, "-c", EXAMPLE.replace("/scratch", str(tmp_path))],
            env={**os.environ, "P2P_TRACKERS": trackers},
            text=True,
        )
        assert said == f"{SIZE} bytes of weights, 4000 of tokens\n"
        agent.send_signal(signal.SIGTERM)
        assert agent.wait(60) == 0


def test_fifty_readers_follow_what_is_trained(
    trackers: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a serving process stays behind, loads half a checkpoint, or an older one again."""
    monkeypatch.setenv("P2P_TRACKERS", trackers)
    monkeypatch.chdir(tmp_path)
    loaded: list[list[int]] = [[] for _ in range(50)]
    torn, stop = list[str](), threading.Event()

    def load(steps: list[int], directory: Path) -> None:
        steps.append(int((directory / "step").read_text()))
        saved = tmp_path / "checkpoints" / str(steps[-1])
        if (directory / "weights").read_bytes() != (saved / "weights").read_bytes():
            torn.append(f"{directory} at {steps}")

    def serve(steps: list[int]) -> None:
        with tempfile.TemporaryDirectory() as own:
            for newest in follow("models/run7", f"{own}/weights", cancel=stop):
                load(steps, newest.path)

    def train(*steps: int) -> None:
        with Peer() as trainer:
            for step in steps:
                checkpoint = Path(f"checkpoints/{step}")
                checkpoint.mkdir(parents=True)
                (checkpoint / "weights").write_bytes(step.to_bytes(4, "big") * 300_000)
                (checkpoint / "step").write_text(str(step))
                newest = trainer.share(checkpoint, "models/run7", replace=True)
            trainer.wait_for_copies(newest.content, 1)  # an agent has it, so the job may end

    with ExitStack() as ends:
        started_agent(ends, trackers, tmp_path / "store")
        for steps in loaded:
            reader = threading.Thread(target=serve, args=(steps,))
            reader.start()
            ends.callback(reader.join)
        ends.callback(stop.set)
        train(1000, 2000, 3000, 4000)
        wait_until(lambda: all(4000 in steps for steps in loaded), "all have the newest")
        train(5000, 6000)  # the job continues
        wait_until(lambda: all(6000 in steps for steps in loaded), "all have the newest")
    assert torn == []
    assert all(steps == sorted(set(steps)) for steps in loaded), loaded
