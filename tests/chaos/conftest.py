"""What holds for every test with faults of real processes."""

import pytest
from patient_status import patient_status  # noqa: F401 a fixture
from waiting import LIMIT_S

from tracker_raft.client.calls import leadership, membership


@pytest.fixture(autouse=True)
def _slow_trackers_are_found(monkeypatch):
    """A leader or a new node that stands still for a second does not fail a transfer or a change
    of the members. The client's limit for one attempt remains."""
    for module in (leadership, membership):
        monkeypatch.setattr(module, "ASK_S", LIMIT_S)
