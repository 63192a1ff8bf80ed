"""A ``tmp_path`` in memory, for tests whose disk is simulated. A module imports it to use it."""

import tempfile
from pathlib import Path

import pytest

MEMORY = "/dev/shm" if Path("/dev/shm").is_dir() else None


@pytest.fixture
def tmp_path():
    with tempfile.TemporaryDirectory(prefix="p2p-test-", dir=MEMORY) as place:
        yield Path(place)
