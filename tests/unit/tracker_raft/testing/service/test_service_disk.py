"""A full disk of an instance refuses what needs space, and nothing else."""

import os

import pytest

from tracker_raft.testing.service.disk import Disk
from tracker_raft.testing.switches import Disturbance, Switches


@pytest.fixture
def disk(tmp_path):
    (tmp_path / "own").mkdir()
    (tmp_path / "own/old").write_bytes(os.urandom(8192))
    switches = Switches(tmp_path / "switches")
    switches.set(Disturbance(full=True))
    return Disk(switches, tmp_path / "own")


@pytest.mark.parametrize(
    ("name", "flags", "fails"),
    [
        ("own/new", os.O_CREAT, True),
        ("own/old", os.O_CREAT | os.O_TRUNC, True),
        ("own/old", os.O_APPEND, True),
        ("own/old", os.O_CREAT | os.O_RDWR, False),
        ("own/old", os.O_RDONLY, False),
        ("own", os.O_DIRECTORY, False),
        ("elsewhere", os.O_CREAT, False),
    ],
)
def test_an_opening(disk, tmp_path, name, flags, fails):
    try:
        disk.audit("open", (tmp_path / name, None, flags))
    except OSError as error:
        assert fails and "No space left" in str(error)
    else:
        assert not fails


def test_a_write_fails_beyond_the_end_and_in_a_hole(disk, tmp_path):
    with (tmp_path / "own/old").open("r+b") as file:
        os.fsync(file.fileno())
        disk.write(file.fileno(), bytes(8192), 0)
        with pytest.raises(OSError, match="No space"):
            disk.write(file.fileno(), bytes(8192), 1)
        file.truncate(10**7)
        with pytest.raises(OSError, match="No space"):
            disk.write(file.fileno(), b"x", 10**6)
