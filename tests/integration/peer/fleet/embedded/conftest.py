import pytest
from fleet.store_world import store_world


@pytest.fixture
def world(tmp_path):
    with store_world(tmp_path) as made:
        yield made
