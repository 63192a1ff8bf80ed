"""The deprecated fields of ``PeerLimits``: they are accepted, shown and obeyed."""

from __future__ import annotations

import copy
import dataclasses
import random

import pytest

from peer import PeerLimits
from peer.content.pieces import PieceMap
from peer.limits import DEFAULT_TUNING
from peer.support.former_limits import NAMES
from peer.transfer.swarm.decisions import RequestRun
from peer.transfer.swarm.reach import back_off_s
from peer.transfer.swarm.scheduler import Swarm
from peer.transfer.upload.send_queue import SendQueue
from peer.transfer.upload.slots import Slots

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
PIECE = 16 * 1024


@pytest.mark.parametrize("name", [*NAMES, "patience_s"])
def test_a_former_field_is_taken_and_kept(name):
    with pytest.warns(DeprecationWarning, match=name):
        limits = PeerLimits(**{name: 77})
    with pytest.warns(DeprecationWarning, match=name):
        assert getattr(limits, name) == 77
    assert getattr(dataclasses.replace(limits, up_bytes_s=1), name) == 77
    assert getattr(dataclasses.replace(limits, **{name: 78}), name) == 78
    assert limits != PeerLimits()
    assert {limits} == {
        copy.deepcopy(limits),
        PeerLimits(**dataclasses.asdict(limits)),
    }


def test_patience_is_the_stall_timeout_and_unknown_fields_are_refused():
    assert PeerLimits(patience_s=2) == PeerLimits(stall_timeout_s=2)
    assert PeerLimits().turns_max == 4
    with pytest.raises(TypeError, match="turn_max"):
        PeerLimits(turn_max=1)


@pytest.mark.parametrize(
    ("given", "counts"),
    [
        ({}, [32] * 8),
        ({"requests_in_flight_max": 2}, [32] * 2),
        ({"many_peers": 1, "requests_in_flight_spared": 2}, [32] * 2),
        ({"run_pieces_max": 4}, [4] * 8),
        ({"run_bytes_first": PIECE}, [1] * 8),
        ({"run_bytes_target": 2 * PIECE}, [2] * 8),
        ({"run_bytes_max": 8 * PIECE}, [8] * 8),
    ],
)
def test_former_fields_shape_the_requests(given, counts):
    swarm = Swarm(random.Random(1), sequential=True, tuning=PeerLimits(**given).tuning)
    swarm.connected("a")
    swarm.described(PieceMap([4096 * PIECE], PIECE))
    decisions = [swarm.next("a", 0.0) for _ in range(20)]
    assert [one.run.count for one in decisions if isinstance(one, RequestRun)] == counts


@pytest.mark.parametrize("name", NAMES)
def test_a_former_field_reaches_the_tuning_and_shows_its_default(name):
    assert getattr(PeerLimits(**{name: 77}).tuning, name) == 77
    assert getattr(PeerLimits(), name) == getattr(PeerLimits().tuning, name)


@pytest.mark.parametrize("name", NAMES)
def test_a_given_number_switches_off_only_the_rules_that_would_adapt_it(name):
    switched_off = {
        "run_bytes_max": {"lengthens_runs": False},
        "run_s": {"lengthens_runs": False},
        "run_bytes_target": {"lengthens_runs": False},
        "requests_in_flight_max": {"grows_with_distance": False, "adds_connections": False},
        "connections_per_peer": {"adds_connections": False},
        "turns_max": {"measures_uplink": False, "lone_peer_skips_queue": False},
        "turn_s": {"measures_uplink": False},
        "steal_after_s": {"steal_after_pieces": 0.0},
    }
    limits = PeerLimits(**{name: getattr(DEFAULT_TUNING, name)})
    assert limits.tuning == dataclasses.replace(DEFAULT_TUNING, **switched_off.get(name, {}))


def test_former_fields_time_the_seeder_and_the_retries():
    tuning = PeerLimits(turns_max=1, turn_s=9, slot_idle_s=5, retry_min_s=3, retry_max_s=7).tuning
    queue, slots = SendQueue(tuning), Slots(1, tuning)
    assert (queue.ask("a", 0.0), queue.ask("b", 8.0), queue.next(9.0)) == (True, False, "b")
    assert (slots.take("a", 0.0), slots.take("b", 3.0)) == (0.0, 2.0)
    assert [back_off_s(failures, tuning) for failures in (1, 2, 3)] == [3, 6, 7]
