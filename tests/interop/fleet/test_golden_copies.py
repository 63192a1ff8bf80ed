"""Logs of cluster version 4 replay as in release 0.3.0 (commit 4ce05f42), bit for bit.

``golden_copies.json`` is this file's output, run as a script on the code of that commit.
"""

import json
from hashlib import sha256
from pathlib import Path

import msgpack
import pytest
from fleet.copy_logs import random_log
from machine_driver import Driver

GOLDEN = Path(__file__).with_name("golden_copies.json")
SEEDS = range(6)


def replayed(seed):
    """A hash of the reply and the state after each entry, and one of the last snapshot."""
    driver, history = Driver(), sha256()
    for reply in random_log(driver, seed, version=4, entries=800):
        history.update(msgpack.packb([reply, driver.machine.state_hash]))
    return [history.hexdigest(), sha256(b"".join(driver.machine.snapshot())).hexdigest()]


@pytest.mark.full
@pytest.mark.parametrize("seed", SEEDS)
def test_a_log_of_version_4_gives_the_same_replies_states_and_snapshot(seed):
    assert replayed(seed) == json.loads(GOLDEN.read_text())[seed]


if __name__ == "__main__":
    print(json.dumps([replayed(seed) for seed in SEEDS], indent=1))
