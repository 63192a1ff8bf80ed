"""If a test here fails, a live share cannot start, or its start looks like a deletion."""

import json
import shutil
from itertools import count, product

import pytest
from click.testing import CliRunner
from live_shares import append

import peer
from peer.cli.share import share
from peer.files import manifests
from peer.sharing import records
from peer.sharing.live import beginning
from tracker_raft import BadRequest, Conflict, LocalError

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]


def restless(live, path):
    numbers = count()
    return live.every(0.5, lambda: path.write_text(f"{next(numbers):09}"))


def test_it_starts_whatever_is_in_use_or_unreadable(live, docs, caplog):
    (docs / "python").symlink_to("/usr")
    (docs / "sub").chmod(0)
    (docs / "closed").write_text("closed")
    (docs / "closed").chmod(0)
    restless(live, docs / "db")
    live.every(1, lambda: append(docs / "log"))
    assert {*live.start(logs="log").sizes} == {"note", "log"} and live.served.complete
    live.run(100)
    assert len(caplog.messages) == 4 and caplog.text.count("It is left out") == 4


@pytest.mark.parametrize("before", ["live", "watch", "a share that a colleague serves"])
def test_a_restart_deletes_only_what_has_gone(live, docs, tmp_path, before):
    for name in ("db", "closed", "gone", "sub/id.key"):
        (docs / name).write_text(name)
    (docs / "sub/hollow").mkdir()
    (docs / "sub/link").symlink_to("report")
    with peer.Peer() as bob:
        if before == "live":
            live.start()
            (docs / "sub/later").write_text("later")
            live.run(3).stop()
        elif before == "watch":
            bob.share(docs, watch=True).close()
        else:
            bob.share(shutil.copytree(docs, tmp_path / "copy", symlinks=True), "docs")
        restless(live, docs / "db")
        for name in ("sub", "closed"):
            (docs / name).chmod(0)
        (docs / "gone").unlink()
        (docs / ".p2pignore").write_text("*.key")
        live.start(replace=before.startswith("a share"))
    later = {"sub/later"} if before == "live" else set()
    assert {*live.sizes} == {".p2pignore", "closed", "db", "note", "sub/report", *later}
    assert live.manifest.directories == ("sub/hollow",) and len(live.manifest.links) == 1
    assert live.has("db", b"db") and live.shared.record.is_live
    assert [live.sent(path) for path in ("db", "sub/report", "note")] == [None, None, b"one"]
    known = len(live.versions)
    (docs / "sub").chmod(0o700)
    assert len(live.run(30).versions) == known and live.sent("sub/report") == b"report"


def test_kept_entries_keep_their_piece_size(live, docs, monkeypatch):
    (docs / "sub/report").write_bytes(bytes(100_000))
    with monkeypatch.context() as patch:
        patch.setattr(beginning, "piece_bytes_for", lambda _: 16_384)
        live.start().stop()
    (docs / "sub").chmod(0)
    assert live.start().shared.version == 1
    (docs / "sub").chmod(0o700)
    assert live.start().manifest.piece_bytes == 512 * 1024


@pytest.mark.parametrize("fault", ["a full disk", "damage"])
def test_without_the_last_manifest_only_replace_leaves_an_entry_out(
    live, docs, monkeypatch, caplog, fault
):
    def full(*_, **__):
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patch:
        if fault == "a full disk":
            patch.setattr(manifests, "write_whole", full)
        live.start().stop()
    for file in docs.with_name("state").rglob("*.manifest"):
        file.write_bytes(file.read_bytes().replace(b"report", b"REPORT"))
    (docs / "sub").chmod(0)
    with pytest.raises(Conflict, match=r"cannot read .*sub.* would look deleted.* --replace"):
        live.start()
    assert {*live.start(replace=True).sizes} == {"note"} and "would look deleted" in caplog.text


@pytest.mark.parametrize("retry", ["at the check of the name", "at the end"])
@pytest.mark.parametrize("is_full_at_first", [False, True])
def test_the_record_is_written_once_the_disk_has_room_again(
    live, docs, monkeypatch, is_full_at_first, retry
):
    def full(*_, **__):
        raise OSError(28, "No space left on device")

    if not is_full_at_first:
        live.start()
    with monkeypatch.context() as patch:
        for module, name in product((manifests, records), ("write_whole", "open_own")):
            patch.setattr(module, name, full)
        if is_full_at_first:
            live.start()
        (docs / "sub/new").write_text("new")
        live.run(3)
    if retry == "at the check of the name":
        live.watcher._check_name()
        monkeypatch.setattr(records.Recorder, "retry", lambda _: None)  # as after a kill
    live.stop()
    (docs / "note").write_text("two")
    (docs / "sub").chmod(0)
    assert live.start().has("note", b"two") and live.has("sub/new", b"new")


def test_a_start_without_a_readable_file_keeps_the_last_version(live, docs):
    live.start().stop()
    (docs / "note").unlink()
    (docs / "sub").chmod(0)
    assert live.start().run(30).shared.version == 1
    (docs / "sub").chmod(0o700)
    assert {*live.run(11).sizes} == {"sub/report"}
    live.stop()
    shutil.rmtree(docs / "sub")
    with pytest.raises(Conflict, match="Is its disk mounted"):
        live.start(replace=True)


def test_a_single_restless_file_needs_an_earlier_version(live, docs):
    end = restless(live, docs / "note")
    with pytest.raises(LocalError, match="note keeps changing"):
        live.start(docs / "note")
    end()
    live.start(docs / "note").stop()
    restless(live, docs / "note")
    assert live.start(docs / "note").shared.version == 1


def test_an_edit_writes_little_into_the_record(live, docs, monkeypatch):
    def counted(path, data, **options):
        sizes.append(len(data))
        write_whole(path, data, **options)

    for number in range(300):
        (docs / str(number)).write_text("x")
    sizes, write_whole = [], manifests.write_whole
    live.start()
    monkeypatch.setattr(manifests, "write_whole", counted)
    for number in range(40):
        (docs / str(number)).write_text("y")
        live.run(10)
        (record,) = docs.with_name("state").glob("watched/*")
        assert manifests.Manifests(record).read(live.manifest.id) == live.manifest
        assert len([*record.glob("*.manifest*")]) <= 2
    assert sizes[0] < 100 and sum(sizes) < 4 * len(live.manifest.encode())


def test_a_watched_share_names_the_live_one(tracker_cluster, docs):
    (docs / "python").symlink_to("/usr")
    with peer.Peer() as ann, pytest.raises(BadRequest, match=r"absolute path .* --live"):
        ann.share(docs, watch=True)


def test_a_dry_run_lists_what_a_live_share_would_take(docs):
    (docs / "python").symlink_to("/usr")
    (docs / ".note.swp").touch()
    result = CliRunner().invoke(share, [str(docs), "--live", "--dry-run", "--json"])
    found = json.loads(result.stdout)
    assert [one["path"] for one in found["files"]] == ["note", "sub/report"]
    assert len(found["warnings"]) == 1 and "It is left out" in found["warnings"][0]
    refused = CliRunner().invoke(share, [str(docs), "--live", "--copies", "2"])
    assert "--live and --copies cannot be combined" in refused.output
