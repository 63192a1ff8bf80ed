"""Logs of every released cluster version replay as in the last release, bit for bit.

Run as a script, this file adds the missing hashes to ``golden_versions.json``. CONTRIBUTING.md has
the command. A recorded hash never changes.
"""

import json

import pytest
from version_logs import GOLDEN, LOGS, RELEASED, SEEDED, SHORT, hash_of, recorded

from tracker_raft.versions import NEWEST


@pytest.mark.full
@pytest.mark.parametrize("name", SEEDED)
def test_a_seeded_log_gives_the_recorded_replies_and_states(name):
    assert hash_of(LOGS[name]) == recorded()[name]


@pytest.mark.full
def test_the_stories_give_the_recorded_replies_and_states():
    hashes = recorded()
    assert [name for name, log in SHORT.items() if hash_of(log) != hashes[name]] == []


def test_each_released_version_is_recorded_and_no_log_is_lost():
    assert NEWEST - 1 <= RELEASED
    assert recorded().keys() == LOGS.keys()


if __name__ == "__main__":
    assert NEWEST == RELEASED, f"put the release of cluster version {RELEASED} on PYTHONPATH"
    hashes = recorded()
    hashes |= {name: hash_of(log) for name, log in LOGS.items() if name not in hashes}
    GOLDEN.write_text(json.dumps(hashes, indent=1, sort_keys=True) + "\n")
