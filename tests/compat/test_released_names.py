"""Every name, argument, flag and variable of a released commit is still there."""

import re
from pathlib import Path

import pytest
from releases import PROGRAMS_OF, ROOT, Release

SCRIPT = Path(__file__).with_name("surface_script.py")
PICKLES = Path(__file__).with_name("pickles_script.py")


def conflicts(earlier, later):
    """Where two releases gave one position to different arguments, the later order stands."""

    def position(line):
        return line.partition("(")[0], line.rpartition(" at ")[2]

    taken = {position(line) for line in later if " at " in line}
    moved = {line: position(line) for line in earlier - later if " at " in line}
    reordered = {function for function, _ in taken.intersection(moved.values())}
    return {line for line, (function, _) in moved.items() if function in reordered}


@pytest.mark.full
@pytest.mark.parametrize("commit", PROGRAMS_OF)
def test_nothing_that_was_released_is_gone(commit, tmp_path):
    def surface(release, *names):
        return set(release.python(SCRIPT, *names).splitlines())

    released = surface(Release.of(commit, tmp_path))
    assert {"peer.fetch(trackers=)", "p2p-cluster up --detach", "P2P_TRACKERS"} <= released
    if commit == PROGRAMS_OF[0]:
        released -= conflicts(released, surface(Release.of(PROGRAMS_OF[1], tmp_path)))
    if commit == PROGRAMS_OF[2]:
        assert "export peer.fsspec.P2PFileSystem" in released
    # Cluster takes this one without listing it; tests/system/test_local_cluster.py calls it so.
    released -= set(filter(re.compile(r"tracker_raft\.Cluster\.\w+\(timeout_s=").match, released))
    names = [line.split()[1] for line in released if line.startswith("export ")]
    assert sorted(released - surface(Release(ROOT, tmp_path), *names)) == []


@pytest.mark.full
def test_the_pickles_of_0_9_0_load(tmp_path):
    old = Release.of("58b704a6", tmp_path)
    with old.cluster("data", trackers=1), old.serving("agent", "--store", "store"):
        written = old.python(PICKLES, "dump", "pickles").splitlines()
    assert {"Rollout", "NotPushed", "RolloutHost"} <= set(written)
    assert written[0].startswith("Pushed(")
    assert Release(ROOT, tmp_path).python(PICKLES, "load", "pickles").splitlines() == written
