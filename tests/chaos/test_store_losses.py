"""A store keeps its promises while its instances die and their disks fail."""

import pytest
from store_oracle import check_under, with_a_store


@pytest.mark.full
@pytest.mark.seconds(90)
@with_a_store
def test_no_put_is_lost_and_no_space_is_left(tracker_service, chaos_seed):
    check_under("kill-leader cut-and-lose-disk full-disk", tracker_service, chaos_seed)
