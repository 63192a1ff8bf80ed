"""What holds for every test with faults of real processes."""

from pathlib import Path

import pytest
from patient_status import patient_status  # noqa: F401 a fixture

from tracker_raft.testing import ChaosCluster, Workload


@pytest.fixture(scope="session", autouse=True)
def _embedded(request):
    with pytest.MonkeyPatch.context() as patch:
        if request.config.getoption("--embedded"):
            program = Path(__file__).with_name("embedding_node.py")
            patch.setattr(ChaosCluster, "program", (str(program),))
        yield


@pytest.fixture(autouse=True)
def _only_a_standstill_fails_a_workload(monkeypatch):
    """The time limit of ``wait_for`` begins anew with each acknowledged operation."""
    wait_for = Workload.wait_for

    def while_it_progresses(load, more, *limit, **named):
        goal = load.acknowledged + more
        while load.acknowledged < goal:
            wait_for(load, 1, *limit, **named)

    monkeypatch.setattr(Workload, "wait_for", while_it_progresses)
