"""On macOS, one directory stands for the user's data, settings and state."""

import platformdirs

from tracker_raft.cluster.state import LAYOUT_NAME
from tracker_raft.support.system import user_dirs


def test_a_new_cluster_gets_a_directory_of_its_own_and_an_old_one_stays(tmp_path, monkeypatch):
    for kind in "data", "config":
        monkeypatch.setattr(platformdirs, f"user_{kind}_path", lambda _: tmp_path)
    assert user_dirs.user_data() == tmp_path / "trackers"
    (tmp_path / LAYOUT_NAME).touch()
    assert user_dirs.user_data() == tmp_path
