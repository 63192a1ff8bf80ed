"""If a test here fails, a live share publishes a disk that is away as a deletion."""

import pytest

from peer.files import mounts
from tracker_raft import Conflict

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]


@pytest.fixture
def points(monkeypatch):
    found = set()
    monkeypatch.setattr(mounts, "_mounts", lambda: dict.fromkeys(map(bytes, found), b"ext4"))
    return found


def unmount(docs, points):
    points.clear()
    (docs / "sub").rename(docs.with_name("disk"))
    (docs / "sub").mkdir()


@pytest.mark.parametrize("end", ["mounted", "removed", "ignored", "restarted"])
@pytest.mark.parametrize("is_late", [False, True])
def test_the_files_of_an_unmounted_disk_keep_their_entries(
    live, docs, points, caplog, is_late, end
):
    if is_late:
        live.start()
    points.add(docs / "sub")
    (docs / "sub/raw").write_text("raw")
    live.run(3) if is_late else live.start()
    unmount(docs, points)
    for text in ("two", "three"):
        (docs / "note").write_text(text)
        assert live.run(60).has("note", text.encode()) and live.has("sub/raw", b"raw")
    (warning,) = caplog.messages
    assert "sub is no longer mounted. It keeps" in warning and "name it in .p2pignore" in warning
    if end == "restarted":
        with pytest.raises(Conflict, match="mount that disk"):
            live.start()
    elif end == "mounted":
        points.add(docs / "sub")
        docs.with_name("disk").rename(docs / "sub")
        assert live.run(30).sent("sub/raw") == b"raw"
    else:
        (docs / "sub").rmdir() if end == "removed" else (docs / ".p2pignore").write_text("sub")
        assert "sub/raw" not in live.run(12).sizes
        (docs / "note").write_text("four")
        assert live.start().has("note", b"four")


def test_a_mounted_disk_may_become_empty(live, docs, points, caplog):
    points.add(docs / "sub")
    live.start()
    (docs / "sub").rename(docs.with_name("away"))
    (docs / "sub").mkdir()
    assert live.run(12).sizes == {"note": 3} and not caplog.messages
