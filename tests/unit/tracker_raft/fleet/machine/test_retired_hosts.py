"""A host that has left for good does not count against the limit of later releases."""

import pytest
from audited_machine import ANN, BOB, Audited
from fleet.rollout_driver import Hosts

from tracker_raft.fleet.protocol.copies import Drain
from tracker_raft.protocol.access import Revoke


@pytest.mark.parametrize("is_gone_first", [False, True])
@pytest.mark.parametrize("retire", [Drain("host-d"), Revoke(BOB[2])], ids=["drain", "revoke"])
def test_a_host_that_is_down_holds_up_a_release_until_it_is_retired_and_gone(retire, is_gone_first):
    hosts = Hosts("a", driver=(driver := Audited(ANN)))
    driver.become(BOB)
    hosts.register("d")
    hosts.switch("d")
    hosts.tag(2)
    assert hosts.asks("d")
    hosts.fail("d", down=True)
    hosts.register("d", lease_ms=1_000)
    driver.become(ANN)
    hosts.tag(3)
    steps = [lambda: hosts.ok(retire), lambda: hosts.wait(1_000)]
    for step in reversed(steps) if is_gone_first else steps:
        assert not hosts.asks("a")
        step()
    assert hosts.asks("a")
