"""A cluster with identity that was started from the command line."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from waiting import LIMIT_S, wait_until

from tracker_raft.cluster import ports

Command = Callable[..., "subprocess.CompletedProcess[str]"]


@pytest.fixture
def founded(own_machine: Path, p2p: Command) -> Iterator[list[str]]:
    """The options that select a new cluster with identity."""
    (place,) = ports.LOOPBACK.places(1)
    directory = own_machine / "n1"
    command = [sys.executable, "-m", "tracker_raft", "node", "--data-dir", str(directory)]
    command += ["--listen", str(place.endpoint), "--raft-listen", str(place.raft), "--secure"]
    options = ["--data-dir", str(directory)]
    with (
        (own_machine / "n1.log").open("ab") as log,
        subprocess.Popen(command, stderr=log) as process,
    ):
        try:
            wait_until(lambda: p2p("invite", *options).returncode == 0, "it invites")
            wait_until(lambda: " tracker " in p2p("certs", *options).stdout, "its key is known")
            yield options
        finally:
            process.terminate()
            process.wait(LIMIT_S)
