"""How many releases a host is behind, also if the history lacks the version that it runs."""

import pytest

from tracker_raft.fleet.machine.rollouts.releases import ReleaseRow, behind

HISTORY = (ReleaseRow("m@live", 3, version=3), ReleaseRow("m@live", 4, version=4))


@pytest.mark.parametrize(("runs", "releases"), [(4, 0), (3, 1), (1, 3)])
def test_a_host_is_behind_by_the_releases_since_its_version(runs, releases):
    assert behind(HISTORY, runs) == releases


def test_a_host_with_a_version_newer_than_the_restored_history_is_not_behind():
    assert behind(HISTORY, 5) == 0
