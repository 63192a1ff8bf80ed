"""The rules of :mod:`peer.transfer.swarm.kept_peers`, by their names."""

import pytest

from peer.transfer.swarm.cross_zone import CrossZonePolicy, Mode
from peer.transfer.swarm.kept_peers import FEW_PEERS, Load, split


def places_with(asked, held):
    load = Load()
    for step in range(20):
        load.update(asked, held, step / 10)
    return load.places(16)


@pytest.mark.parametrize(("asked", "places"), [(0, FEW_PEERS), (2, FEW_PEERS), (8, 9)])
def test_a_host_that_is_short_of_cpu_time_drops_only_idle_peers(asked, places):
    assert places_with(asked, 16) == places


@pytest.mark.parametrize("held", [FEW_PEERS, 14])
def test_if_all_of_them_deliver_the_links_decide(held):
    assert places_with(held, held) == 16


@pytest.mark.parametrize(
    ("places", "near_peers", "expected"),
    [(16, 0, (0, 16)), (16, 1, (1, 15)), (16, 40, (2, 14)), (1, 40, (0, 1))],
)
def test_an_importer_gives_most_places_to_far_peers(places, near_peers, expected):
    assert split(places, CrossZonePolicy(), near_peers, 2) == expected


def test_a_download_that_only_looks_across_takes_few_far_peers():
    crossing = CrossZonePolicy()
    crossing.rank = 1
    assert split(16, crossing, 40, 2) == (16, 0)
    crossing.mode = Mode.LOOKING
    assert split(16, crossing, 40, 2) == (14, 2)
    assert split(1, crossing, 40, 0) == (1, 1)
