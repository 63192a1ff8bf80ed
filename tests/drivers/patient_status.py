"""A tracker that is slow to give its status is not taken for a silent one."""

import pytest
from waiting import LIMIT_S

from tracker_raft.admin.doctor import cluster as doctor
from tracker_raft.cluster import status


@pytest.fixture(autouse=True)
def patient_status(monkeypatch: pytest.MonkeyPatch) -> None:
    """For the process of the test. Dead trackers refuse at once, and paused ones are not asked."""
    for module in (status, doctor):
        monkeypatch.setattr(module, "ASK_TIMEOUT_S", LIMIT_S)
