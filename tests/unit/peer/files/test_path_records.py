"""The records of fetches and shares do not pile up when jobs use temporary directories."""

import os

import pytest
from edited_trees import published

from peer.files.deliveries import records
from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.files.deliveries.records import (
    note_destination,
    note_shared,
    record_directory,
    was_shared,
)


@pytest.fixture(autouse=True)
def state(tmp_path, monkeypatch):
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setattr(records, "SWEEP_S", 0)


def test_only_old_unused_records_of_missing_destinations_go(tmp_path):
    names = "gone", "recent", "there", "in use", "unlinked", "new"
    found = {name: record_directory(tmp_path / name) for name in names}
    for name in names:
        found[name].mkdir(parents=True)
        if name != "unlinked":
            note_destination(tmp_path / name)
    (tmp_path / "there").mkdir()
    with WrittenVersions(tmp_path / "in use").claimed():
        for name in {*names} - {"recent"}:
            os.utime(found[name], (0, 0))
        note_destination(tmp_path / "new")
    assert [name for name in names if not found[name].exists()] == ["gone"]


def test_only_the_newest_records_of_missing_destinations_stay(tmp_path, monkeypatch):
    found = [record_directory(tmp_path / str(number)) for number in range(4)]
    for number, record in enumerate(found):
        record.mkdir(parents=True)
        note_destination(tmp_path / str(number))
        os.utime(record, (0, record.stat().st_mtime - 100 + number))
    monkeypatch.setattr(records, "MISSING_MAX", 2)
    note_destination(tmp_path / "3")
    assert [record.exists() for record in found] == [False, False, True, True]


def test_a_shared_path_is_known_by_each_spelling_while_it_may_return(tmp_path, monkeypatch):
    for name in "docs", "unplugged", "other":
        (tmp_path / name).mkdir()
    (tmp_path / "link").symlink_to("docs")
    note_shared(tmp_path / "link")
    note_shared(tmp_path / "unplugged")
    (tmp_path / "unplugged").rmdir()
    note_shared(tmp_path / "other")
    assert was_shared(tmp_path / "docs") and was_shared(tmp_path / "unplugged")
    assert was_shared(tmp_path / "DOCS") and not was_shared(tmp_path)
    monkeypatch.setattr(records, "MARK_KEPT_S", -1)
    note_shared(tmp_path / "other")
    assert was_shared(tmp_path / "docs") and not was_shared(tmp_path / "unplugged")


def test_parts_that_are_fetched_one_by_one_share_a_manifest(tmp_path):
    whole = published(tmp_path / "whole", {"a": "1", "b/c": "2", "d": None}).manifest
    for entries in {"a": "0", "b": "file"}, {"a": "1"}, {"b/c": "2"}, {"d": None}:
        (written := WrittenVersions(tmp_path / "copy", "m")).load()
        written.keep_part(published(tmp_path / "part", entries).manifest, entries.__contains__)
    (written := WrittenVersions(tmp_path / "copy", "m")).load()
    assert [*written.manifests.values()] == [whole]


def test_a_record_with_damaged_notes_counts_for_nothing(tmp_path):
    manifest = published(tmp_path / "source", {"a": "1"}).manifest
    WrittenVersions(tmp_path / "copy", "m").keep_only(manifest)
    (record_directory(tmp_path / "copy") / "notes").write_bytes(b"")
    (written := WrittenVersions(tmp_path / "copy", "m")).load()
    assert not written.manifests
    written.keep_only(manifest)
    (written := WrittenVersions(tmp_path / "copy", "m")).load()
    assert [*written.manifests] == [manifest.id]


def test_the_unfinished_file_of_a_killed_write_goes(tmp_path):
    manifest = published(tmp_path / "source", {"a": "1"}).manifest
    (written := WrittenVersions(tmp_path / "copy", "m")).keep_only(manifest)
    (left := record_directory(tmp_path / "copy") / ".notes.01234567.new").touch()
    os.utime(left, (0, 0))
    written.keep_only(manifest)
    assert not left.exists()
