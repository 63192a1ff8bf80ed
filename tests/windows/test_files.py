"""Files, locks, stamps and ACLs keep on Windows what their POSIX sides promise."""

import ctypes
import errno
import os
import stat
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from peer.files.destination import is_directory
from peer.files.removal import remove
from peer.files.source.hash_cache import stamps_of
from peer.files.source.scanned import SourceFile
from tracker_raft.errors import LocalError
from tracker_raft.raft.startup.data_directory import owned
from tracker_raft.support.system import forks, locks, own_files
from tracker_raft.support.system.native import files, privacy, stamps
from tracker_raft.support.system.native.windows import api, descriptors, oplocks, renames
from tracker_raft.support.system.native.windows import files as windows_files

LOCK = """import os, sys
from tracker_raft.support.system import locks
from tracker_raft.support.system.native import files
assert locks.try_lock(files.open(sys.argv[1], os.O_RDONLY))"""


@contextmanager
def opened(path, flags=os.O_RDONLY, mode=0o666):
    fd = files.open(path, flags, mode)
    try:
        yield fd
    finally:
        forks.close(fd)


def give_acl(path, sddl):
    with api.closing(api.opened(path, 0x40000, follows=False)) as handle:
        descriptors.set_acl(handle, descriptors.from_text(sddl))


def open_to_all(path):
    give_acl(path, f"D:P(A;OICI;FA;;;{descriptors.own_sid()})(A;OICI;FA;;;WD)")


def test_bytes_stay_bytes_at_their_offsets(tmp_path):
    with opened(tmp_path / "file", os.O_RDWR | os.O_CREAT) as fd:
        assert files.write_at(fd, b"\r\n\x1a\n", 4) == 4
        assert files.write_at(fd, memoryview(bytearray(b"xab"))[1:], 0) == 2
        assert files.read_at(fd, 99, 0) == b"ab\0\0\r\n\x1a\n"
        assert files.read_at(fd, 1, 99) == b""
        files.resize(fd, 3)
    with opened(tmp_path / "file") as fd:
        files.sync(fd)
        assert os.read(fd, 9) == b"ab\0"
    files.sync_directory(tmp_path)


def test_a_read_that_gives_way_asks_for_an_oplock_before_anything_else(tmp_path, monkeypatch):
    (path := tmp_path / "file").write_bytes(b"abc")
    calls, create = [], api._create_file

    def created(*arguments):
        calls.append(arguments[5] & (oplocks.OVERLAPPED | oplocks.FROM_THE_START))
        if len(calls) == 1:
            raise ctypes.WinError(802)  # ERROR_CANNOT_BREAK_OPLOCK
        return create(*arguments)

    def granted(handle, code, asked, size, *rest):
        calls.append((code, asked[:size].hex()))
        raise ctypes.WinError(api.IO_PENDING)

    monkeypatch.setattr(api, "_create_file", created)
    monkeypatch.setattr(api, "control", granted)
    monkeypatch.setattr(api, "_reparse_tag", lambda fd: calls.append("used"))
    monkeypatch.setattr(api, "is_link", lambda fd: False)
    with opened(path, SourceFile(str(path), 3, None).flags) as fd:
        assert calls == [0x40040000, 0x40000000, (0x90240, "01000c000300000001000000"), "used"]
        assert [files.read_at(fd, 9, at) for at in (1, 3)] == [b"bc", b""]


@pytest.mark.parametrize("save", ["alone", "over it", "its directory"])
def test_a_save_waits_for_our_read_and_succeeds(tmp_path, save):
    (path := tmp_path / "in/file").parent.mkdir()
    path.write_bytes(b"old")
    (new := tmp_path / "new").write_bytes(b"new")
    with api.closing(api.opened(new, api.READ, follows=True, flags=oplocks.OVERLAPPED)) as handle:
        if not oplocks.request(handle):
            pytest.skip("Wine and network drives grant no oplocks")
    saves = {
        "alone": lambda: api.close_handle(
            api._create_file(str(path), api.WRITE, 0, None, 3, 0, None)
        ),
        "over it": lambda: new.replace(path),
        "its directory": lambda: path.parent.rename(tmp_path / "renamed"),
    }
    with ThreadPoolExecutor() as pool:
        with opened(path, os.O_RDONLY | files.GIVES_WAY) as fd:
            saved = pool.submit(saves[save])
            assert not wait([saved], 0.3).done
            assert files.read_at(fd, 9, 0) == b"old"
        assert saved.exception() is None


@pytest.mark.parametrize(
    ("name", "flags", "number"),
    [
        ("file", files.DIRECTORY, errno.ENOTDIR),
        ("file", os.O_WRONLY | os.O_CREAT | os.O_EXCL, errno.EEXIST),
        ("none", os.O_RDONLY, errno.ENOENT),
    ],
)
def test_a_refusal_has_the_error_of_posix(tmp_path, name, flags, number):
    (tmp_path / "file").touch()
    with pytest.raises(OSError) as caught:
        files.open(tmp_path / name, flags)
    assert (caught.value.errno, caught.value.filename) == (number, str(tmp_path / name))


def test_a_path_may_exceed_260_characters(tmp_path):
    assert api.long_path("C:/a/b") == "\\\\?\\C:\\a\\b"
    assert api.long_path("//host/share/a") == "\\\\?\\UNC\\host\\share\\a"
    with opened(place := tmp_path / ("n" * 250), os.O_WRONLY | os.O_CREAT):
        assert stat.S_ISREG(stamps.link_status(place).st_mode)
    assert remove(place)


def test_our_reading_lets_a_program_write_rename_and_delete(tmp_path):
    (file := tmp_path / "file").write_text("old")
    with opened(file):
        file.write_text("new")
        file.rename(tmp_path / "other")
        (tmp_path / "other").unlink()
    assert not any(tmp_path.iterdir())


def test_a_step_outlasts_a_scanner_and_names_a_program_s_file(tmp_path, monkeypatch):
    for name in "old", "new", "newer":
        (tmp_path / name).write_text(name)
    monkeypatch.setattr(renames, "PATIENCE_S", 60)
    scanner = threading.Timer(0.2, (tmp_path / "new").open().close)
    scanner.start()
    files.replace(tmp_path / "new", tmp_path / "old")
    scanner.join()
    monkeypatch.setattr(renames, "PATIENCE_S", 0)
    with (tmp_path / "old").open(), pytest.raises(OSError, match=r"has it open.*old") as caught:
        files.replace(tmp_path / "newer", tmp_path / "old")
    assert caught.value.errno == errno.EBUSY
    assert (tmp_path / "old").read_text() == "new"


def test_a_read_only_file_is_replaced_and_removed(tmp_path):
    (top := tmp_path / "top").mkdir()
    for name in "one", "other":
        (top / name).write_text(name)
        (top / name).chmod(stat.S_IREAD)
    files.replace(top / "one", top / "other")
    assert (top / "other").read_text() == "one"
    assert remove(top)
    assert not top.exists()


def test_a_deep_tree_is_removed(tmp_path):
    for name in "a/b/c", "a/d":
        (tmp_path / name).mkdir(parents=True)
        (tmp_path / name / "file").touch()
    assert remove(tmp_path / "a")
    assert not any(tmp_path.iterdir())


def test_an_inode_of_128_bits_gives_stamps(tmp_path, monkeypatch):
    def stamps_with(inode, real=os.fstat):
        def fstat(fd):
            fields = {x: getattr(real(fd), x) for x in dir(os.stat_result) if x.startswith("st_")}
            return SimpleNamespace(**fields | {"st_ino": inode})

        with monkeypatch.context() as patch:
            patch.setattr(os, "fstat", fstat)
            return stamps_of(stamps.status(tmp_path))

    assert stamps_with(5 << 64 | 1) != stamps_with(6 << 64 | 1)


def test_a_listing_a_path_and_a_descriptor_give_the_same_stamps(tmp_path):
    (file := tmp_path / "tool.exe").write_text("one")
    with stamps.entries(tmp_path) as entries, opened(file) as fd:
        found = [next(entries).stat(), stamps.link_status(file), stamps.status(fd)]
    assert len(set(map(stamps_of, found))) == 1
    assert found[0].st_ino
    assert not found[0].st_mode & 0o111


def test_an_edit_shows_although_its_time_is_set_back(tmp_path, monkeypatch):
    def fstat(fd, real=os.fstat):  # Python may give the time of creation
        fields = {x: getattr(real(fd), x) for x in dir(os.stat_result) if x.startswith("st_")}
        return SimpleNamespace(**fields | {"st_ctime": 1.0, "st_ctime_ns": 10**9})

    monkeypatch.setattr(os, "fstat", fstat)
    (file := tmp_path / "file").write_text("one")
    before = stamps.status(file)
    while stamps.file_clock_ns() <= before.st_mtime_ns + 2 * 10**7:
        pass
    file.write_text("two")
    files.set_times(file, (before.st_atime_ns, before.st_mtime_ns))
    assert stamps.status(file).st_mtime_ns == before.st_mtime_ns
    assert stamps_of(stamps.status(file)) != stamps_of(before)


@pytest.mark.parametrize("kind", ["touch", "mkdir"])
def test_a_lock_excludes_others_until_its_holder_is_killed(tmp_path, in_another_process, kind):
    getattr(place := tmp_path / "locked", kind)()
    holder = in_another_process(LOCK, place)
    place = place.rename(tmp_path / "moved")
    with opened(place) as fd:
        assert not locks.try_lock(fd)
        assert not locks.try_lock(fd, shared=True)
        holder.kill()
        assert locks.lock_within(fd, 60)
        with opened(place) as other:
            assert not locks.try_lock(other)
    with opened(place) as fd:
        assert locks.try_lock(fd)


def test_a_locked_file_can_be_read_and_written(tmp_path):
    with opened(tmp_path / "file", os.O_RDWR | os.O_CREAT) as fd:
        locks.lock(fd)
        (tmp_path / "file").write_text("text")
        assert files.read_at(fd, 9, 0) == b"text"


def test_keys_are_private_in_a_directory_that_is_not(tmp_path):
    open_to_all(tmp_path)
    own_files.write_whole(tmp_path / "key", b"secret")
    own_files.make_directories(tmp_path / "data")
    for name in "key", "data":
        found = stamps.status(tmp_path / name)
        assert (found.st_uid, found.st_mode & 0o077) == (privacy.user(), 0)
    own_files.require_own_directory(tmp_path / "data")
    with pytest.raises(LocalError, match=r"other users may write .* 'icacls "):
        own_files.require_own_directory(tmp_path)


def test_a_tracker_refuses_a_directory_that_others_may_write(tmp_path):
    with owned(tmp_path / "new"):
        open_to_all(tmp_path)
    with pytest.raises(LocalError, match="icacls"), owned(tmp_path):
        pass


def test_a_refusal_that_the_acl_does_not_explain_is_a_use(tmp_path, monkeypatch):
    def refuse(*_):  # as for a program that runs
        raise ctypes.WinError(api.ACCESS_DENIED)

    for name in "new", "tool.exe":
        (tmp_path / name).touch()
    monkeypatch.setattr(renames, "PATIENCE_S", 0)
    monkeypatch.setattr(renames, "_replace_open_file", lambda *_: False)
    monkeypatch.setattr(os, "replace", refuse)
    with pytest.raises(files.InUse, match=r"tool\.exe"):
        files.replace(tmp_path / "new", tmp_path / "tool.exe")
    with pytest.raises(files.InUse):
        files.require_unused([sys.executable])


def test_a_file_server_needs_no_sync_of_a_directory(tmp_path, monkeypatch):
    def answer(_):
        raise ctypes.WinError(errors.pop())

    errors = [1117, 1]
    monkeypatch.setattr(windows_files, "_flush", answer)
    files.sync_directory(tmp_path)
    with pytest.raises(OSError, match="1117"):
        files.sync_directory(tmp_path)


def test_a_junction_is_no_directory(tmp_path, monkeypatch):
    assert is_directory(tmp_path)
    monkeypatch.setattr(os.path, "isjunction", lambda _: True)
    assert not is_directory(tmp_path)


def test_an_open_file_of_ours_is_made_private_before_its_use(tmp_path):
    (tmp_path / "log").touch()
    open_to_all(tmp_path / "log")
    assert stamps.status(tmp_path / "log").st_mode & 0o066 == 0o066
    os.close(own_files.open_own(tmp_path / "log", os.O_WRONLY | os.O_CREAT))
    assert not stamps.status(tmp_path / "log").st_mode & 0o077
    assert not privacy.user_name(privacy.user()).isdigit()


def test_a_symlink_is_made_or_refused_with_the_cure(tmp_path):
    try:
        files.symlink("a/b", tmp_path / "link")
    except PermissionError as error:
        assert "Developer Mode" in str(error)
    else:
        assert files.read_link(tmp_path / "link") == "a/b"
        assert stat.S_ISLNK(stamps.link_status(tmp_path / "link").st_mode)
