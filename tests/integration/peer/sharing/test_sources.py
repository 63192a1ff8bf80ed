"""If a test here fails, ``--watch`` publishes a secret, half a file, or a disk that is away."""

import json
import mmap
import os
import sqlite3
from contextlib import closing

import pytest
from mount_table import MountTable
from waiting import wait_until

import peer
from peer.files.source import protected
from peer.sharing import change_finder, record_places, settling
from tracker_raft import BadRequest, Conflict, LocalError, new_secret

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]


@pytest.fixture(autouse=True)
def _short_waits(tmp_path, monkeypatch):
    for name in ("QUIET_S", "AFTER_DELETION_S", "WHILE_OPEN_S", "WARN_S"):
        monkeypatch.setattr(settling, name, 0.05)
    for name in ("AFTER_EVENT", "UNNOTIFIED", "NOTIFIED"):
        monkeypatch.setattr(change_finder, name, (0.02, 0))
    monkeypatch.setattr(record_places, "user_state", lambda: tmp_path / "state")


@pytest.fixture
def docs(tmp_path):
    (tmp_path / "docs/sub").mkdir(parents=True)
    (tmp_path / "docs/sub/report").write_text("one")
    return tmp_path / "docs"


@pytest.fixture
def ann(tracker_cluster):
    with peer.Peer() as one:
        yield one


def sizes(ann):
    return {one.path: one.size for one in ann.list_files("docs").files}


@pytest.mark.parametrize("mode", ["watch", "live"])
def test_secrets_that_come_later_are_left_out_and_named_once(ann, docs, caplog, mode):
    (docs / ".env").write_text("KEY=1")
    shared = ann.share(docs, **{mode: True})
    assert shared.left_out == (".env",)
    (docs / "sub/.ssh").mkdir()
    (docs / "sub/.ssh/id_ed25519").write_text("key")
    (docs / "sub/notes.txt").write_text(new_secret())
    for name in ("new", "newer"):
        (docs / name).touch()
        wait_until(lambda name=name: name in sizes(ann), "the new version")
    assert {*sizes(ann)} == {"sub/report", "new", "newer"}
    assert shared.left_out == (".env", "sub/.ssh", "sub/notes.txt")
    assert caplog.text.count(".env (credentials)") == caplog.text.count(".ssh (credentials)") == 1


def test_a_file_that_a_mistyped_exclusion_meant_is_not_published_later(
    ann, docs, caplog, monkeypatch
):
    monkeypatch.chdir(docs.parent)
    shared = ann.share("docs", watch=True, exclude="docs/salaries.csv")
    (docs / "salaries.csv").write_text("private")
    wait_until(lambda: "Write /salaries.csv" in caplog.text, "the warning")
    assert shared.version == 1
    shared.close()
    with pytest.raises(BadRequest, match=r"Write /salaries\.csv"):
        ann.share("docs", live=True, exclude="docs/salaries.csv")


@pytest.mark.parametrize("mode", ["watch", "live"])
def test_published_files_go_only_with_replace(ann, docs, monkeypatch, mode):
    (docs / ".git").mkdir()
    (docs / ".git/HEAD").write_text("ref")
    with monkeypatch.context() as patch:
        patch.setattr(protected, "NAMES", {})
        ann.share(docs, **{mode: True}).close()
    (record,) = docs.with_name("state").rglob("share.json")
    fields = json.loads(record.read_text())
    del fields["disks"]
    record.write_text(json.dumps({**fields, "mounts": ["/"]}))  # as 0.10.0 has written it
    (docs / "sub/report").write_text("two")
    with pytest.raises(Conflict, match=r"has published \.git, which it now leaves out.*--replace"):
        ann.share(docs, **{mode: True})
    ann.share(docs, replace=True, **{mode: True}).close()
    (docs / "sub/report").write_text("three")
    ann.share(docs, **{mode: True})
    assert sizes(ann) == {"sub/report": 5}


@pytest.mark.parametrize("below", ["", "sub"])
def test_nothing_is_published_while_a_disk_is_away(ann, docs, monkeypatch, caplog, below):
    table, point = MountTable(docs.with_name("mountinfo"), monkeypatch), docs / below
    (docs / "note").write_text("note")
    table.mount(point)
    shared = ann.share(docs, watch=True)
    table.unmount(point)
    disk = point.rename(docs.with_name("disk"))
    point.mkdir()
    (point / "stray").write_text("a program writes on")
    wait_until(lambda: f"the disk at {point} is no longer mounted" in caplog.text, "the warning")
    assert shared.version == 1
    (disk / "new").write_text("new")
    point.rename(docs.with_name("covered"))
    disk.rename(point)
    table.mount(point)
    wait_until(lambda: shared.version == 2, "the new version")
    assert {*sizes(ann)} == {"note", "sub/report", f"{below}/new".lstrip("/")}


@pytest.mark.parametrize("path", ["sub/report", "model.bin"])
def test_a_stalled_save_holds_up_the_version(ann, docs, caplog, path):
    shared = ann.share(docs, watch=True)
    with (docs / path).open("wb", buffering=0) as file:
        file.write(b"the first half")
        wait_until(lambda: f"{path} is open for writing" in caplog.text, "the warning")
        assert shared.version == 1
        file.write(b", and the second")
    wait_until(lambda: shared.version == 2, "the new version")
    assert sizes(ann)[path] == 30


@pytest.mark.parametrize("written", [b"the first half", b""])
@pytest.mark.parametrize("was_watched", [False, True])
def test_a_start_replaces_no_version_by_half_a_file(ann, docs, written, was_watched):
    ann.share(docs, watch=was_watched).close()
    with (docs / "sub/report").open("wb", buffering=0) as file:
        file.write(written)
        with pytest.raises(LocalError, match="report is open for writing"):
            ann.share(docs, watch=True, replace=True)
        assert ann.share(docs, watch=True, replace=True, logs="report").version == 2


def test_a_new_name_gets_no_second_part_of_a_file(ann, docs, caplog):
    with (docs / "video").open("wb", buffering=0) as file:
        file.write(b"one third")
        shared = ann.share(docs, watch=True)
        assert "video, which may be incomplete" in caplog.text
        file.write(b"another")
        wait_until(lambda: "video is open for writing" in caplog.text, "the warning")
        assert shared.version == 1
    wait_until(lambda: shared.version == 2, "the whole file")


def test_an_open_lock_file_is_named_with_its_cure(ann, docs, caplog):
    ann.share(docs, watch=True)
    with (docs / "LOCK").open("w"):
        wait_until(lambda: "lock file, name it in .p2pignore" in caplog.text, "the warning")
        (docs / ".p2pignore").write_text("LOCK")
        wait_until(lambda: {*sizes(ann)} == {"sub/report", ".p2pignore"}, "the new version")


def test_a_symlink_that_goes_with_its_disk_hides_nothing(ann, docs, monkeypatch, caplog):
    (table := MountTable(docs.with_name("mountinfo"), monkeypatch)).mount(docs)
    (docs / "current").symlink_to("sub")
    shared = ann.share(docs / "current", "docs", watch=True)
    table.unmount(docs)
    docs.rename(docs.with_name("disk"))
    (docs / "current").mkdir(parents=True)
    (docs / "current/stray").write_text("a program writes on")
    wait_until(lambda: "is no longer mounted" in caplog.text, "the warning")
    assert shared.version == 1


def test_open_logs_and_databases_hold_up_no_checkpoint(ann, docs):
    ann.share(docs, watch=True, logs="*.csv")
    with (
        (docs / "train.log").open("wb", buffering=0) as log,
        (docs / "metrics.csv").open("wb", buffering=0) as metrics,
        closing(sqlite3.connect(docs / "runs.db", isolation_level=None)) as db,
    ):
        db.executescript("pragma journal_mode=wal; create table runs(data)")
        log.write(b"step 1\n")
        metrics.write(b"1,0.5\n")
        (docs / "checkpoint").write_text("weights")
        wait_until(lambda: sizes(ann).get("checkpoint") == 7, "the checkpoint")


def test_logs_need_a_watched_share(ann, docs):
    with pytest.raises(BadRequest, match="logs needs watch or live"):
        ann.share(docs, logs="*.csv")


def test_the_last_write_through_a_mapping_is_published(ann, docs, tmp_path):
    with (docs / "sub/report").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[:] = b"one"  # only the first write to a page changes the stamps
        os.utime(file.name, (1, 1))
        shared = ann.share(docs, watch=True)
        mapped[:] = b"two"
    wait_until(lambda: shared.version == 2, "the new version")
    assert (peer.fetch("docs", tmp_path / "copy").path / "sub/report").read_text() == "two"
