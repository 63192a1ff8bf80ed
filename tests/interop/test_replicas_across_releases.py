"""During an upgrade, replicas of the last release and of this one apply the same log alike."""

import json
from contextlib import suppress
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest
from fleet.rollout_logs import RolloutLog
from msgspec.structs import asdict
from releases import PREVIOUS, RELEASES, ROOT, Release
from version_logs import SHORT, JobLog, ServerLog, UndoLog, copies, rising

from tracker_raft.errors import BadRequest
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import operation_name, pack_entry, pack_operation, unpack_entry
from tracker_raft.protocol.operation_list import parse, too_early
from tracker_raft.server.requests import _too_early
from tracker_raft.versions import OLDEST, RAISE_VERSION

SCRIPT = Path(__file__).with_name("replay_script.py")
SEEDED = {
    "copies": (4, copies),
    "rollouts": (5, partial(rising, RolloutLog, 600)),
    "jobs": (6, partial(rising, JobLog, 20)),
    "undos": (10, partial(rising, UndoLog, 20)),
    "servers": (10, partial(rising, ServerLog, 600)),
}
"""The first cluster version of each seeded log, and the function that runs it."""


def is_proposed(body, version):
    """Trackers refuse a request that is too new for the cluster, so no log has it."""
    if operation_name(body) == RAISE_VERSION:
        return version > OLDEST
    if isinstance(body, dict):
        with suppress(BadRequest):
            if _too_early(parse(body), version):
                return False
    return not too_early(operation_name(body), version)


def entries_of(log, version):
    """Return the limits and the entries of a log's first machine."""
    with patch.object(
        TrackerMachine, "apply", autospec=True, side_effect=TrackerMachine.apply
    ) as apply:
        log()
    first, entries = apply.call_args_list[0].args[0], []
    for machine, index, data in (one.args for one in apply.call_args_list):
        if machine is first:
            entry = unpack_entry(data)
            rows = [pack_operation(*o) for o in entry.operations if is_proposed(o[3], version)]
            entries.append((index, pack_entry(entry.time_ms, rows, None, entry.wall_ms).hex()))
    return asdict(first._limits), entries


@pytest.mark.extended
def test_each_entry_leaves_the_same_state_in_both_releases(tmp_path):
    version = RELEASES[PREVIOUS].cluster_version
    logs = {name: log for name, log in SHORT.items() if name.endswith(f"-at-{version}")}
    for name, (first, run) in SEEDED.items():
        if first <= version:
            logs[f"seeded-{name}"] = partial(run, 0, version, version)
    saved = {name: entries_of(log, version) for name, log in logs.items()}
    (tmp_path / "logs.json").write_text(json.dumps(saved))
    old, new = (
        json.loads(one.python(SCRIPT, "logs.json"))
        for one in (Release.of(PREVIOUS, tmp_path), Release(ROOT, tmp_path))
    )
    assert logs and [name for name in logs if old[name] != new[name]] == []


@pytest.mark.full
def test_the_last_release_can_import_the_logs(tmp_path):
    """Broken: it cannot record their hashes, because a driver names a module that it lacks."""
    program = "import sys; sys.path.append(sys.argv[1]); import version_logs"
    Release.of(PREVIOUS, tmp_path).python("-c", program, ROOT / "tests/drivers")
