"""Logs with turns at cluster version 5, as release 0.4.0 (commit 00919029) applied them.

The hashes are this file's output, run as a script on the code of that commit with ``tests/drivers``
on the path. A change to the draws of ``rollout_logs`` at version 5 needs such a run again.
"""

import pytest
from rollout_logs import RolloutLog

GOLDEN = {
    0: "d3a2337449aa00b87a52e95482db7e51",
    1: "e09537d653a6d627d504e6360181623e",
    2: "6e76aea95632de16f88a7a194f96d9d9",
}


def replay(seed):
    """A hash of all replies, reads and state hashes, and of some snapshots."""
    log = RolloutLog(seed, 5)
    for _ in range(10):
        for _ in range(40):
            log.step()
        log.trace.update(b"".join(log.machine.snapshot()))
    return log.trace.hexdigest()[:32]


@pytest.mark.parametrize("seed", GOLDEN)
def test_a_log_with_turns_gives_what_it_gave(seed):
    assert replay(seed) == GOLDEN[seed]


if __name__ == "__main__":
    for seed in range(3):
        print(f'    {seed}: "{replay(seed)}",')
