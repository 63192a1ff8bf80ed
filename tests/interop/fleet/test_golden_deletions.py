"""Logs of cluster version 8 replay as in release 0.7.0 (commit 81779abf), bit for bit.

``golden_deletions.json`` is this file's output, run as a script with the code of that commit and
``tests/drivers`` on ``PYTHONPATH``. A change to the logs needs such a run again.
"""

import json
from functools import partial
from hashlib import sha256
from pathlib import Path

import msgpack
import pytest
from fleet import deletion_logs as logs
from fleet.copy_logs import random_log
from fleet.rollout_logs import RolloutLog
from further_cases import extended
from machine_driver import Driver

from tracker_raft.versions import SOFTWARE

GOLDEN = Path(__file__).with_name("golden_deletions.json")


class _Rollouts(RolloutLog):
    """Its sessions have owners, and its agents restart, lag and leave."""

    def __init__(self, seed, version):
        self.applied = sha256()
        super().__init__(seed, version)

    def apply_entry(self, index, entry):
        replies = super().apply_entry(index, entry)
        self.applied.update(msgpack.packb([replies, self.machine.state_hash]))
        return replies


def rollouts(seed, version):
    log = _Rollouts(seed, version)
    for number in range(600):
        if number == 200:
            log.raise_to(8)
        log.step()
    return log.applied


def copies(seed, version):
    """Its demands have labels, and its agents fail and drain."""
    driver, applied = Driver(), sha256()
    for reply in random_log(driver, seed, version, entries=500):
        applied.update(msgpack.packb([reply, driver.machine.state_hash]))
    return applied


LOGS = {
    **{f"copies-at-{one}": partial(copies, one, one) for one in (6, 7, 8)},
    **{f"fleet-{seed}": partial(logs.fleet, seed) for seed in range(3)},
    "fleet-from-6": partial(logs.fleet, 9, 6),
    "fleet-from-7": partial(logs.fleet, 7, 7),
    "fleet-with-few-versions": partial(logs.fleet, 8, 7, versions_per_name_max=3),
    "sweep-runs-at-the-rise": partial(logs.sweep_after_a_rise, 1_000),
    "sweep-begins-after-the-rise": partial(logs.sweep_after_a_rise, 0),
    "crossing-pushes": partial(logs.crossing_pushes, 0),
    "ways-back": partial(logs.ways_back, 8, at_once=1, kept=1, copies=3),
    "ways-back-without-copies": partial(logs.ways_back, 8, at_once=1, kept=0, copies=0),
    "ways-back-without-turns": partial(logs.ways_back, 8, at_once=0, kept=1, copies=1),
    "ways-back-from-7": partial(logs.ways_back, 7, at_once=1, kept=2, copies=0),
    "ways-back-from-6": partial(logs.ways_back, 6, at_once=1, kept=1, copies=0),
    "ways-back-from-6-without-turns": partial(logs.ways_back, 6, at_once=0, kept=1, copies=0),
    **{f"single-reasons-{one}": partial(logs.single_reasons, one) for one in (6, 7, 8)},
    "many-names": logs.content_with_many_names,
    "rollouts": partial(rollouts, 0, 8),
    "rollouts-from-7": partial(rollouts, 1, 7),
}
SEEDS = "fleet-1", "fleet-2"
"""Further seeds of the log ``fleet-0``."""


@pytest.mark.full
@pytest.mark.parametrize("name", [*(one for one in LOGS if one not in SEEDS), *extended(*SEEDS)])
def test_a_log_of_version_8_gives_the_same_replies_and_states(name):
    assert LOGS[name]().hexdigest() == json.loads(GOLDEN.read_text())[name]


if __name__ == "__main__":
    assert SOFTWARE == "0.7.0", "put the code of commit 81779abf on PYTHONPATH"
    print(json.dumps({name: log().hexdigest() for name, log in LOGS.items()}, indent=1))
