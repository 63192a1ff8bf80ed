"""A store under the faults that ``tests/chaos/test_store_losses.py`` leaves out."""

import pytest
from further_cases import extended
from store_oracle import check_under, with_a_store

FAULTS = extended(
    "kill-follower kill-majority kill-all restart-leader rolling-restart",
    "pause-leader pause-majority isolate-leader isolate-majority bridge mute-leader",
    "delay loss cut-pieces slow-disk hanging-disk",
    "failing-disk flip-bit lose-file lose-disk",
    "add-member replace-member",
)


@pytest.mark.seconds(60)
@pytest.mark.parametrize("faults", FAULTS)
@with_a_store
def test_a_store_outlasts(tracker_service, chaos_seed, faults):
    check_under(faults, tracker_service, chaos_seed)
