"""What holds for every test: none leaves anything in the home of who runs it, and none fails
because the machine is slow (time is not what hypothesis is used for here) or because the tests were
started in the background."""

from __future__ import annotations

import gc
import os
import signal
from collections.abc import Iterator

import pytest
from hypothesis import HealthCheck, settings

from peer.storage.hash_cache import ENVIRONMENT

os.environ[ENVIRONMENT] = "off"  # for the processes that tests start as well
# Containers often set this. Then each tracker compiles the package anew: two thirds of its start.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)

settings.register_profile("any", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("any")

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # as a shell does for a job behind an `&`
    signal.signal(signal.SIGINT, signal.default_int_handler)  # what tests start is to hear Ctrl-C


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """CI runs ``-m full`` after the plain run; a slow test among those would take too long. The
    longest begin first, so that no process is left with one while the others have nothing to do."""
    for item in items:
        if {mark.name for mark in item.iter_markers()} >= {"full", "slow"}:
            raise pytest.UsageError(f"{item.nodeid} is marked full and slow: one of the two")
        if item.get_closest_marker("slow"):
            item.add_marker(pytest.mark.timeout(3600))
    items.sort(key=seconds, reverse=True)


def seconds(item: pytest.Item) -> float:
    """About how long it takes, if it has a marker for that."""
    marker = item.get_closest_marker("seconds")
    return float(marker.args[0]) if marker else 0.0


def pytest_collection_finish() -> None:
    """What was imported and collected stays: no later collection of garbage has to walk it."""
    gc.collect()
    gc.freeze()


@pytest.fixture(scope="session", autouse=True)
def _state(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """The state of commands. pytest removes the directory some runs later, also after a kill."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
        patch.setenv("P2P_AGENT", "none")  # not that of who runs the tests
        yield
