"""Directories that belong to their user."""

from __future__ import annotations

from pathlib import Path

import pytest

from tracker_raft.cli.common import error_text
from tracker_raft.support.system.own_files import make_directories


def test_a_file_in_place_of_a_directory_is_named(tmp_path: Path) -> None:
    """Broken: ``error: model.bin``, and nothing about what is wrong with it."""
    file = tmp_path / "model.bin"
    file.touch()
    with pytest.raises(OSError, match="not a directory") as raised:
        make_directories(file)
    assert error_text(raised.value) == f"{file}: it is not a directory"
