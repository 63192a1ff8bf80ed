"""The directory in which new credentials are prepared."""

from __future__ import annotations

import pytest

from tracker_raft.errors import LocalError
from tracker_raft.identity.credentials import install


def test_the_target_of_a_link_in_its_place_is_not_emptied(tmp_path):
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine" / "notes").write_text("precious")
    (tmp_path / ".identity.new").symlink_to("mine")
    with pytest.raises(LocalError, match="is a symbolic link"):
        install(tmp_path / "identity", {"key.pem": b"key"})
    assert [path.name for path in (tmp_path / "mine").iterdir()] == ["notes"]
