import sys

import pytest
from live_shares import LiveShare


@pytest.fixture
def docs(tmp_path):
    (tmp_path / "docs/sub").mkdir(parents=True)
    (tmp_path / "docs/note").write_text("one")
    (tmp_path / "docs/sub/report").write_text("report")
    return tmp_path / "docs"


@pytest.fixture
def live(tracker_cluster, docs, monkeypatch, caplog):
    if sys.platform != "linux":
        pytest.skip("needs inotify")
    share = LiveShare(docs, monkeypatch)
    yield share
    share.stop()
    assert not [one for one in caplog.get_records("call") if one.levelname == "ERROR"]
