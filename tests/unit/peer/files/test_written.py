"""The records of followers do not pile up when jobs follow into temporary directories."""

import os

from peer.files.written import WrittenVersions, note_followed, record_directory


def test_only_old_unused_records_of_missing_destinations_go(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    names = "gone", "recent", "there", "in use", "unlinked", "new"
    records = {name: record_directory(tmp_path / name) for name in names}
    for name in names:
        records[name].mkdir(parents=True)
        if name != "unlinked":
            note_followed(tmp_path / name)
    (tmp_path / "there").mkdir()
    with WrittenVersions(tmp_path / "in use").claimed():
        for name in {*names} - {"recent"}:
            os.utime(records[name], (0, 0))
        note_followed(tmp_path / "new")
    assert [name for name in names if not records[name].exists()] == ["gone"]
