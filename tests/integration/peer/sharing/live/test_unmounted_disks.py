"""If a test here fails, a live share publishes a disk that is away as a deletion."""

import pytest
from mount_table import MountTable

from tracker_raft import Conflict

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]


@pytest.fixture
def table(tmp_path, monkeypatch):
    return MountTable(tmp_path / "mountinfo", monkeypatch)


def unplug(table, point, disk):
    table.unmount(point)
    point.rename(disk)
    point.mkdir()


def plug(table, point, disk, **terms):
    point.rename(disk.with_name("covered"))
    table.mount(point, **terms)
    disk.rename(point)


@pytest.mark.parametrize("end", ["mounted", "removed", "ignored", "restarted"])
@pytest.mark.parametrize("is_late", [False, True])
def test_the_files_of_an_unmounted_disk_keep_their_entries(live, docs, table, caplog, is_late, end):
    point, disk = docs / "data", docs.with_name("disk")
    if is_late:
        live.start()
    point.mkdir()
    table.mount(point)
    (point / "raw").write_text("raw")
    live.run(3) if is_late else live.start()
    unplug(table, point, disk)
    (point / "stray").write_text("a program writes on")
    for text in ("two", "three"):
        (docs / "note").write_text(text)
        assert live.run(60).has("note", text.encode()) and live.has("data/raw", b"raw")
    assert "data/stray" not in live.sizes
    (warning,) = caplog.messages
    assert "data is no longer mounted. It keeps" in warning and "--replace" in warning
    if end == "restarted":
        with pytest.raises(Conflict, match="mount them as before"):
            live.start()
        assert {*live.start(replace=True).sizes} == {"note", "sub/report", "data/stray"}
    elif end == "mounted":
        plug(table, point, disk)
        assert live.run(30).sent("data/raw") == b"raw"
    elif end == "removed":  # as a desktop removes the mount point of a stick
        point.rename(docs.with_name("covered"))
        assert live.run(60).has("data/raw", b"raw")
    else:
        (docs / ".p2pignore").write_text("data")
        assert "data/raw" not in live.run(12).sizes
        (docs / "note").write_text("four")
        assert live.start().has("note", b"four")


@pytest.mark.parametrize("other", [None, {"source": "server:/b"}, {"root": "/other"}])
def test_nothing_is_published_while_the_top_is_not_on_its_disk(live, docs, table, other):
    table.mount(docs)
    live.start(allow_empty=True)
    unplug(table, docs, disk := docs.with_name("disk"))
    if other:
        table.mount(docs, **other)
    (docs / "note").write_text("another note")
    assert len(live.run(400).versions) == 1
    (disk / "note").write_text("two")
    plug(table, docs, disk)
    assert live.run(30).sizes == {"note": 3, "sub/report": 6} and live.has("note", b"two")


def test_a_disk_over_published_files_deletes_none(live, docs, table, caplog):
    live.start()
    (empty := docs.with_name("empty")).mkdir()
    plug(table, docs / "sub", empty)
    assert live.run(60).has("sub/report", b"report") and "another disk is mounted" in caplog.text


def test_an_excluded_disk_may_go(live, docs, table, caplog):
    table.mount(docs / "sub")
    live.start(exclude="sub")
    unplug(table, docs / "sub", docs.with_name("disk"))
    (docs / "note").write_text("two")
    assert live.run(3).has("note", b"two") and not caplog.messages


def test_a_mounted_disk_may_become_empty(live, docs, table, caplog):
    table.mount(docs / "sub")
    live.start()
    (docs / "sub/report").unlink()
    assert live.run(12).sizes == {"note": 3} and not caplog.messages


@pytest.mark.parametrize("is_allowed", [False, True])
def test_the_last_file_goes_only_if_that_is_allowed(live, docs, is_allowed):
    live.start(allow_empty=is_allowed)
    (docs / "note").unlink()
    (docs / "sub/report").unlink()
    assert bool(live.run(60).sizes) is not is_allowed
