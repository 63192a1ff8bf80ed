"""Makes long those limits of the product after which it takes another way: an old binding, whole
pieces, the Hub, a fetch without the agent. A test shortens the one that it examines.

As a script it is ``python -m peer`` with these limits.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import replace
from importlib import import_module
from pathlib import Path

from waiting import LIMIT_S

from peer import Peer
from peer.assembly.fetching_peer import parts_of

LIMITS = {
    "peer.reading.file": {"GRACE_S": LIMIT_S},
    "peer.fleet.agent.paths": {"ASK_S": LIMIT_S},
    "peer.transfer.download.time_limits": dict.fromkeys(
        ("AGENT_MAX_S", "STEP_MIN_S", "TRACKERS_MIN_S"), LIMIT_S
    ),
    "peer.fleet.agent_socket.location": {"ANSWER_S": LIMIT_S},
    "peer.fleet.delta.host_store": {"WAIT_S": LIMIT_S},
    "peer.transfer.delta.receiving": {"PROBE_WAIT_S": LIMIT_S},
    "peer.transfer.download.neighbours": {"ANSWER_S": LIMIT_S},
    # Less than the others: a look-up with no more time than this counts as hurried.
    "peer.fetching.resolver": {"PATIENCE_S": LIMIT_S / 2, "OUTAGE_PATIENCE_S": LIMIT_S / 4},
    "peer.gateways.pull_through.bodies": {"FIRST_S": LIMIT_S, "LEAD_S": LIMIT_S},
    "peer.gateways.pull_through.fetch": {"TRACKERS_S": LIMIT_S, "SILENT_S": LIMIT_S},
    "peer.gateways.hub.names": {"TRACKERS_S": LIMIT_S},
    "peer.gateways.pull_through.questions": {"PATIENCE_S": LIMIT_S, "FIRST_S": LIMIT_S},
    "peer.origins.work": dict.fromkeys(
        ("ALONE_S", "LOST_S", "LOST_ALONE_S", "RESET_S", "JOIN_S"), LIMIT_S
    ),
    "peer.origins.offers": {"PATIENCE_S": LIMIT_S},
    "peer.fleet.agent_socket.health": {"PATIENCE_S": LIMIT_S},
    "peer.gateways.http.health_route": {"WRITE_S": LIMIT_S},
    "peer.fleet.pushing.served": {"ANSWER_S": LIMIT_S},
    "peer.fleet.pushing.run": {"STARTING_S": LIMIT_S},
}


def be_patient(change: Callable[[object, str, float], None]) -> None:
    """Set :data:`LIMITS` in this process. ``change``: the test's own ``monkeypatch.setattr``, so
    that what it shortens later is undone in the right order."""
    for module, limits in LIMITS.items():
        for name, seconds in limits.items():
            change(import_module(module), name, seconds)


@contextmanager
def impatient(peer: Peer) -> Iterator[None]:
    """The fetches that ``peer`` begins meanwhile give up soon. For what nobody has."""
    fetcher = parts_of(peer).fetcher  # an agent's fetches do not pass through Peer.fetch
    fetch = fetcher.fetch
    vars(fetcher)["fetch"] = lambda request: fetch(
        replace(request, stall_timeout_s=request.stall_timeout_s or 0.1)
    )
    try:
        yield
    finally:
        del vars(fetcher)["fetch"]


def command_line(*arguments: object) -> list[str]:
    """That of a patient ``p2p-cluster``."""
    return [sys.executable, __file__, *map(str, arguments)]


@contextmanager
def command(*arguments: object, **environment: str) -> Iterator[subprocess.Popen[str]]:
    """A patient ``p2p-cluster``, killed at the end. The errors that the test has not read go into
    its report."""
    with subprocess.Popen(
        command_line(*arguments),
        env={**os.environ, **environment},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            yield process
        finally:
            process.kill()
            if process.stderr is not None and not process.stderr.closed:
                sys.stderr.write(f"-- {arguments}\n{process.stderr.read()}")


def spare_shared_directories() -> None:
    """Keep ``uninstall`` out of the places that a test shares with its user and other tests."""
    own = Path(os.environ["XDG_RUNTIME_DIR"])
    vars(import_module("tracker_raft.identity.mounted"))["TEMPORARY"] = own
    for name in ("survey", "command"):
        module = import_module(f"peer.cli.uninstalling.{name}")
        vars(module)["user_runtime"] = lambda: (own / "p2p-cluster",)


if __name__ == "__main__":
    from peer.__main__ import main

    be_patient(setattr)
    if sys.argv[1:2] == ["uninstall"]:
        spare_shared_directories()
    main()
