"""Release a broken checkpoint to three hosts with two uvicorn workers each."""

import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import pytest
import torch
from safetensors.torch import save_file
from trainer import NAME

import peer
from tracker_raft.testing import ChaosCluster

WORKERS = 2


@contextmanager
def server(agent: str) -> Iterator[tuple[int, Iterator[str]]]:
    """Run uvicorn on the host of ``agent``. Gives its port and the lines of its log."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        words = f"-m uvicorn server:app --workers {WORKERS} --fd {listener.fileno()}"
        words += " --no-access-log --timeout-worker-healthcheck 300"
        with subprocess.Popen(
            [sys.executable, *words.split()],
            cwd=Path(__file__).parent,
            env=os.environ | {"P2P_AGENT": agent},
            pass_fds=[listener.fileno()],
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            try:
                assert process.stderr is not None
                yield listener.getsockname()[1], process.stderr
            finally:
                process.terminate()
                print(process.communicate()[1])


def version_at(port: int) -> int:
    with closing(HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("GET", "/predict?x=1")
        response = connection.getresponse()
        assert response.status == 200
        return int(json.load(response)["version"])


@pytest.mark.tracker_cluster(nodes=1, agents=3)
def test_a_broken_checkpoint_fails_no_request(
    tracker_cluster: ChaosCluster, tmp_path: Path
) -> None:
    def release(inputs: int) -> None:
        save_file(torch.nn.Linear(inputs, 1).state_dict(), tmp_path / "model.safetensors")
        host.push(tmp_path, NAME, tag="latest", meta={"step": 1}, wait=True, undo_on_failure=True)

    def keep_asking() -> set[int]:
        versions = set(map(version_at, ports))
        while not done.wait(0.01):
            versions.update(map(version_at, ports))
        return versions

    agents, done = tracker_cluster.agents, threading.Event()
    with peer.Peer() as host, ExitStack() as running:
        host.client.place(f"{NAME}@latest", at_once=1, ahead=True)
        release(inputs=1)
        ports = dict(running.enter_context(server(agents.socket(one))) for one in agents.names)
        for log in WORKERS * [*ports.values()]:
            assert any("startup complete" in line for line in log)
        asking = running.enter_context(ThreadPoolExecutor()).submit(keep_asking)
        running.callback(done.set)

        with pytest.raises(peer.NotRolledOut, match="state_dict") as failure:
            release(inputs=2)
        assert failure.value.is_restored
        tried = [
            one for one in agents.names if "command for v2" in agents.log_path(one).read_text()
        ]
        assert len(tried) == 1

        release(inputs=1)
        assert {version_at(port) for port in 10 * [*ports]} == {3}
    assert 2 not in asking.result()
