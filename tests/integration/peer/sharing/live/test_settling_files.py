"""If a test here fails, a file of a live share holds up another, or looks deleted and is not."""

import mmap
import os
import shutil
import socket
from itertools import count, pairwise

import pytest
from live_shares import append, overwrite

from peer.content import manifest as manifests
from peer.files.source import scan
from peer.files.source.listing import walk
from peer.files.source.selection import Selection
from peer.limits import ManifestLimits
from peer.sharing import version_publisher
from peer.sharing.live import pending_changes
from tracker_raft import OutcomeUnknown, Unavailable
from tracker_raft.support.system.inotify import Inotify

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]
PIECE = 512 * 1024


def restless(live, path):
    numbers = count()
    return live.every(1, lambda: path.write_text(f"{next(numbers):09}"))


def equals_folder(live):
    return live.manifest == scan.hashed(walk(live.top, False, Selection()), True, None).manifest


def test_a_restless_file_keeps_its_entry_and_holds_up_no_other(live, docs, caplog):
    live.start()
    ends = restless(live, docs / "note"), restless(live, docs / "new.db")
    live.run(5)
    (docs / "sub/report").write_text("second")
    assert not live.run(1.5).has("sub/report", b"second")
    assert live.run(1).has("sub/report", b"second") and live.has("note", b"one")
    assert "new.db" not in live.sizes and live.sent("note") is None and not live.served.complete
    live.run(130, step_s=1.5)
    assert len(live.versions) == 2
    assert caplog.text.count("note keeps changing, and waits until it rests. It keeps its") == 1
    assert caplog.text.count("new.db keeps changing, and waits until it rests. It is left") == 1
    for end in ends:
        end()
    assert equals_folder(live.run(3)) and live.served.complete


def test_a_deleted_an_emptied_and_an_open_file_have_their_own_waits(live, docs):
    (docs / "gone").write_text("gone")
    live.start()
    (docs / "gone").unlink()
    (docs / "note").write_text("")
    (docs / "new").write_text("new")
    with (docs / "sub/report").open("r+b", buffering=0) as file:
        file.write(b"REPORT")
        assert live.run(9).sizes == {"gone": 4, "new": 3, "note": 3, "sub/report": 6}
        assert live.run(10).sizes == {"new": 3, "note": 0, "sub/report": 6}
        assert live.has("sub/report", b"report") and equals_folder(live.run(1))


@pytest.mark.parametrize("how", ["unreadable", "absolute symlink", "socket", "pipe"])
@pytest.mark.parametrize("path", ["note", "sub"])
def test_what_cannot_be_shared_keeps_its_entries(live, docs, caplog, monkeypatch, how, path):
    before, away = live.start().sizes, docs.with_name("away")
    (docs / "other").write_text("other")
    if how == "unreadable":
        (docs / path).chmod(0)
    else:
        (docs / path).rename(away)
    if how == "socket":
        monkeypatch.chdir(docs)
        with socket.socket(socket.AF_UNIX) as one:
            one.bind(path)
    elif how == "pipe":
        os.mkfifo(docs / path)
    elif how == "absolute symlink":
        (docs / path).symlink_to(away)
    file = "note" if path == "note" else "sub/report"
    assert live.run(300).sizes == {**before, "other": 5} and live.sent(file) is None
    assert len(caplog.messages) == 1 and "keeps its last published entry" in caplog.text
    assert "othing was shared" not in caplog.text
    if how == "unreadable":
        (docs / path).chmod(0o700 if path == "sub" else 0o600)
    else:
        (docs / path).unlink()
        away.rename(docs / path)
    assert equals_folder(live.run(3)) and live.served.complete and live.sent(file)
    assert len(live.versions) == 2


def test_thousands_of_new_entries_that_cannot_be_shared_get_few_warnings(live, docs, caplog):
    live.start()
    (docs / "links").mkdir()
    (docs / os.fsdecode(b"latin \xe9")).touch()
    for number in range(1_000):
        (docs / f"links/{number}").symlink_to("/usr")
    live.run(200)
    assert live.manifest.directories == ("links",) and live.sizes == {"note": 3, "sub/report": 6}
    assert len(caplog.messages) == 6 and caplog.messages[-1].startswith("996 more")
    shutil.rmtree(docs / "links")
    (docs / os.fsdecode(b"latin \xe9")).unlink()
    assert equals_folder(live.run(11))


def test_a_directory_stays_while_its_only_file_waits(live, docs):
    live.start()
    restless(live, docs / "sub/new")
    live.run(1)
    (docs / "sub/report").unlink()
    assert live.run(12).sizes == {"note": 3} and live.manifest.directories == ("sub",)


def test_a_file_and_a_directory_change_places_only_after_the_wait(live, docs):
    live.start()
    (docs / "note").rename(docs / "x")
    (docs / "sub").rename(docs / "note")
    (docs / "x").rename(docs / "sub")
    assert len(live.run(9).versions) == 1
    assert equals_folder(live.run(1)) and len(live.versions) == 2


def test_a_renamed_directory_is_not_read_again(live, docs):
    live.start()
    (docs / "sub").rename(docs / "moved")
    assert equals_folder(live.run(2)) and live.read_bytes == 0


@pytest.mark.parametrize(
    ("old", "new", "is_edited"),
    [("note", "other", False), ("note", "NOTE", True), ("sub", "Sub", False), ("sub", "x", False)],
)
def test_a_rename_is_one_change(live, docs, old, new, is_edited):
    (docs / "sub/empty").mkdir()
    (docs / "sub/nothing").touch()
    (docs / "sub/to").symlink_to("report")
    live.start()
    (docs / old).rename(docs / new)
    if is_edited:
        append(docs / new)
    assert equals_folder(live.run(3)) and len(live.versions) == 2


def test_a_new_file_does_not_hasten_the_deletion_of_another(live, docs):
    live.start()
    (docs / "note").unlink()
    (docs / "new").write_text("other bytes, and perhaps the same inode")
    assert {"note", "new"} <= {*live.run(3).sizes}


def test_the_old_name_of_a_log_waits_for_the_new_one(live, docs):
    live.start(logs="log")
    (docs / "note").rename(docs / "log")
    live.every(1, lambda: append(docs / "log"))
    live.run(35)
    assert [{"note", "log"} & {f.path for f in one.files} for _, one in live.versions] == [
        {"note"},
        {"note", "log"},
        {"log"},
    ]


@pytest.mark.parametrize("left", ["nothing", "a restless file", "a kept entry"])
def test_a_folder_does_not_vanish_one_file_at_a_time(live, docs, left):
    (docs / "closed").mkdir()
    if left == "a kept entry":
        (docs / "closed/file").write_text("kept")
    live.start()
    (docs / "closed").chmod(0)
    if left == "a restless file":
        restless(live, docs / "new.db")
    live.run(1)
    (docs / "note").unlink()
    live.run(12)
    shutil.rmtree(docs / "sub")
    assert "note" not in live.run(40).sizes and "sub/report" in live.sizes
    (docs / "back").write_text("back")
    assert "back" in live.run(11).sizes and "sub/report" not in live.sizes


def test_a_slow_removal_of_everything_deletes_nothing(live, docs, caplog):
    for number in range(30):
        (docs / str(number)).write_text("x")
    live.start()
    for path in sorted(docs.rglob("*"), reverse=True):
        path.rmdir() if path.is_dir() else path.unlink()
        live.run(3)
    assert len(live.run(400).versions) == 1 and "has lost all its files" in caplog.text


def test_other_deletions_delay_a_deletion_for_a_limited_time_and_no_save(live, docs):
    lock = docs / "lock"
    lock.touch()
    live.start().every(3, lambda: lock.unlink() if lock.exists() else lock.touch())
    (docs / "note").unlink()
    (docs / "sub/report").write_text("second")
    assert live.run(4).has("sub/report", b"second") and "note" in live.run(280).sizes
    assert "note" not in live.run(30).sizes


def test_files_that_were_never_published_delay_no_deletion(live, docs):
    lock = docs / "lock"
    live.start().every(1, lambda: lock.unlink() if lock.exists() else lock.touch())
    (docs / "note").unlink()
    assert "note" not in live.run(12).sizes


@pytest.mark.parametrize("how", ["moved", "emptied", "a file"])
def test_the_waits_begin_again_when_a_vanished_folder_returns(live, docs, caplog, how):
    live.start()
    docs.rename(away := docs.with_name("away"))
    if how != "moved":
        docs.mkdir() if how == "emptied" else docs.write_text("a file")
    assert len(live.run(60).versions) == 1 and len(caplog.messages) == 1
    if how == "a file":
        docs.unlink()
    (away / "note").rename(note := docs.with_name("note"))
    away.rename(docs)
    live.watcher._woken.set()
    live.run(8)
    note.rename(docs / "note")
    assert len(live.run(60).versions) == 1 and live.served.complete


@pytest.mark.parametrize("state", ["restless", "unreadable", "below an unreadable directory"])
def test_an_ignored_file_leaves_and_is_not_served_meanwhile(live, docs, state):
    live.start()
    if state == "restless":
        live.every(1, lambda: append(docs / "sub/report"))
    else:
        (docs / ("sub/report" if state == "unreadable" else "sub")).chmod(0)
    live.run(3)
    (docs / ".p2pignore").write_text("rep*\n")
    assert ".p2pignore" in live.run(3).sizes and live.sent("sub/report") is None
    assert "sub/report" not in live.run(8).sizes


@pytest.mark.parametrize("patterns", [{}, {"exclude": ".*"}, {"include": ["note", "*.key"]}])
@pytest.mark.parametrize("how", ["emptied", "removed"])
def test_a_slow_save_of_the_ignore_file_reveals_nothing(live, docs, how, patterns):
    (docs / ".p2pignore").write_text("*.key\n")
    (docs / "sub/id.key").write_text("secret")
    live.start(**patterns)
    (docs / ".p2pignore").write_text("") if how == "emptied" else (docs / ".p2pignore").unlink()
    live.run(8)
    (docs / ".p2pignore").write_text("*.key\n")
    assert len(live.run(30).versions) == 1
    (docs / ".p2pignore").unlink()
    assert "sub/id.key" in live.run(11).sizes


def test_a_stream_of_new_files_makes_a_version_every_ten_seconds(live, docs):
    live.start()
    numbers = count()
    end = live.every(0.5, lambda: (docs / str(next(numbers))).write_text("new"))
    live.run(80, step_s=0.5)
    end()
    gaps = [later[0] - earlier[0] for earlier, later in pairwise(live.versions)]
    assert gaps[0] <= 4 and gaps[-4:] == [10] * 4 and len(gaps) <= 14
    assert equals_folder(live.run(12))


def test_a_save_overtakes_the_hashing_of_a_large_file(live, docs):
    def slowly(offset):
        live.now_s += 1
        if offset == 2 * PIECE:
            (docs / "note").write_text("two")
            live._sleep(0)

    live.start().on_read = slowly
    (docs / "large").write_bytes(bytes(range(256)) * (20 * PIECE // 256))
    live.run(60)
    assert ["large" in [f.path for f in one.files] for _, one in live.versions] == [0, 0, 1]
    assert equals_folder(live) and live.read_bytes < 21 * PIECE


def test_only_the_file_waits_that_changes_while_it_is_hashed(live, docs):
    def edit(offset):
        if offset == PIECE:
            live.on_read = lambda _: None
            overwrite(docs / "large", b"edit")

    live.start().on_read = edit
    (docs / "large").write_bytes(bytes(2 * PIECE))
    (docs / "note").write_text("two")
    assert live.run(3.5).has("note", b"two") and "large" not in live.sizes
    assert equals_folder(live.run(3))


def test_a_file_that_the_manifest_cannot_hold_is_left_out(live, docs, monkeypatch, caplog):
    for module in (manifests, pending_changes):
        monkeypatch.setattr(module, "LIMITS", ManifestLimits(manifest_bytes_max=500))
    live.start()
    for name, pieces in {"huge": 20, "large": 6, "larger": 7}.items():
        with (docs / name).open("wb") as file:
            file.truncate(pieces * PIECE)
    (docs / "note").write_text("two")
    assert {*live.run(10).sizes} == {"note", "sub/report", "large"} and live.has("note", b"two")
    assert caplog.text.count("too large for the piece size") == 2


def test_the_piece_size_stays(live, docs):
    live.start()
    with (docs / "large").open("wb") as file:
        file.truncate(4097 * PIECE)
    assert "large" in live.run(3).sizes and live.manifest.piece_bytes == PIECE


@pytest.mark.parametrize("has_happened", [False, True])
def test_after_a_failed_write_it_keeps_what_colleagues_have(live, docs, monkeypatch, has_happened):
    def failing(*arguments):
        monkeypatch.setattr(version_publisher, "publish_after", publish_after)
        ends.append(restless(live, docs / "note"))
        if has_happened:
            publish_after(*arguments)
        raise OutcomeUnknown("lost") if has_happened else Unavailable("away")

    publish_after, ends = version_publisher.publish_after, []
    live.start(tag="latest")
    (docs / "note").write_text("two")
    monkeypatch.setattr(version_publisher, "publish_after", failing)
    live.run(2)
    (docs / "note").write_text("three")
    live.run(0)
    (docs / "new").write_text("new")
    assert "new" in live.run(15).sizes and live.has("note", b"two" if has_happened else b"one")
    assert live.peer.client.lookup("docs@latest").content == live.manifest.id


def test_it_works_without_notifications(live, docs, monkeypatch):
    def limited(queue, path, mask):
        return -1 if path.startswith(bytes(docs)) else add(queue, path, mask)

    add = Inotify.add
    monkeypatch.setattr(Inotify, "add", limited)
    live.start(logs="log").every(1, lambda: append(docs / "log"))
    (docs / "note").write_text("two")
    (docs / "sub").chmod(0)
    assert live.run(4).has("note", b"two")
    assert {*live.run(30).sizes} == {"log", "note", "sub/report"}


def test_bytes_that_change_under_their_stamps_are_published(live, docs):
    live.start()
    with (docs / "note").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[:] = b"one"  # only the first write to a page changes the stamps
        live.run(45)
        mapped[:] = b"two"
        assert live.sent("note") is None
        assert live.run(45).has("note", b"two") and live.served.complete


def test_a_file_that_keeps_changing_under_its_stamps_waits_until_it_rests(live, docs, caplog):
    def write_and_ask():
        mapped[:] = b"%03d" % next(numbers)
        assert live.sent("note") is None and live.sent("sub/report") == b"report"

    live.start()
    with (docs / "note").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[:], numbers = b"one", count()
        end = live.run(45).every(1, write_and_ask)
        assert len(live.run(90).versions) == 1 and caplog.text.count("note keeps changing") == 1
        end()
        assert equals_folder(live.run(45)) and len(live.versions) == 2


@pytest.mark.parametrize("top", ["", "note"])
def test_the_last_write_through_a_mapping_is_published_after_the_close(live, docs, top):
    live.start(docs / top).stop()
    with (docs / "note").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[:] = b"one"
        live.start(docs / top).run(30)
        mapped[:] = b"two"
    assert live.run(8).has("" if top else "note", b"two") and len(live.versions) == 2


def test_a_close_costs_a_save_no_second_reading_and_makes_no_version(live, docs):
    live.start()
    with (docs / "note").open("wb", buffering=0) as file:
        file.write(b"two")
        live.run(1).read_bytes = 0
    assert len(live.run(30).versions) == 2 and live.read_bytes == 3
    (docs / "note").open("r+b").close()
    assert len(live.run(30).versions) == 2 and live.served.complete


def test_a_close_during_the_reading_does_not_hold_a_file_up(live, docs):
    def reopen(_):
        live.now_s += 1
        (docs / "large").open("r+b").close()
        live._sleep(0)

    live.start().on_read = reopen
    (docs / "large").write_bytes(b"x" * 3 * PIECE)
    assert "large" in live.run(10).sizes


def test_an_idle_share_reads_nothing(live, docs):
    (docs / "python").symlink_to("/usr")
    assert len(live.start().run(600).versions) == 1 and live.read_bytes == 0
