"""Folders are shared, fetched, updated and followed on Windows, where files are often open."""

import ctypes
import hashlib
import os
import random
import socket
import stat
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from peer import Peer
from peer.content.manifest import FileEntry, Kind, Manifest, Symlink
from peer.files.source.scan import scan
from peer.files.source.scanned import Scanned, SourceFile
from peer.files.source.shared_files import SharedFiles
from peer.support.throttle import Throttle
from peer.transfer.announce.publishing import publish_one
from peer.transfer.download.errors import Cancelled
from tracker_raft import TrackerNode
from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import stamps
from tracker_raft.support.system.native.windows import api, descriptors, renames

WAIT_S = 90.0
LARGE = random.Random(0).randbytes(3 << 20)
FIRST = {"book.xlsx": b"1\r\n", "sub/large": LARGE, "sub/deep/é": b"\n\x1a", "empty": b""}


@pytest.fixture(autouse=True)
def as_on_windows(monkeypatch):
    """Wine renames a directory that has an open file inside. Windows does not."""

    def rename(one, other, real=os.rename):
        for fd in range(3, 256) if Path(one).is_dir() else ():
            with suppress(OSError):
                held = api.path_of(fd)
                if held.lower().startswith(api.long_path(one).lower() + "\\"):
                    break
        else:
            return real(one, other)
        raise ctypes.WinError(api.ACCESS_DENIED)

    monkeypatch.setattr(os, "rename", rename)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with (
        socket.create_server(("127.0.0.1", 0)) as one,
        socket.create_server(("127.0.0.1", 0)) as two,
    ):
        listen, raft = (f"127.0.0.1:{held.getsockname()[1]}" for held in (one, two))
    place = tmp_path_factory.mktemp("tracker")
    with TrackerNode("n1", data_dir=place, listen=listen, raft_listen=raft, http="off") as made:
        made.wait_ready(WAIT_S)
        yield made


@pytest.fixture
def ann(node):
    with Peer(node) as peer:
        yield peer


@pytest.fixture
def bob(node):
    with Peer(node) as peer:
        yield peer


@pytest.fixture
def name():
    return f"folder-{os.urandom(4).hex()}"


def written(top, files):
    for path, data in files.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_bytes(data)
    return top


def files_in(top):
    found = (one for one in top.rglob("*") if one.is_file())
    return {one.relative_to(top).as_posix(): one.read_bytes() for one in found}


def until(holds):
    end_s = time.monotonic() + WAIT_S
    while True:
        with suppress(OSError):
            if holds():
                return
        assert time.monotonic() < end_s
        time.sleep(0.2)


def share_from_linux(peer, top, name, files, executables=(), links=()):
    """Publish what only another system can have on its disk."""
    entries, sources = [], []
    for number, (path, data) in enumerate(sorted(files.items())):
        entries.append(
            FileEntry(path, len(data), path in executables, hashlib.sha256(data).digest())
        )
        written(top, {str(number): data})
        sources.append(SourceFile(str(top / str(number)), len(data), None))
    manifest = Manifest(Kind.TREE, 1 << 19, tuple(entries), (), tuple(links))
    scanned, service = Scanned(manifest, tuple(sources)), peer._parts.service
    service.start()
    return publish_one(peer.client, service, name, scanned, replace=True, on_withdrawn=None)


@pytest.fixture
def follow(bob):
    with ExitStack() as ends:

        def start(name, copy):
            stop = threading.Event()

            def run():
                with (
                    suppress(Cancelled),
                    bob.follow(name, copy, cancel=stop, seed=True) as versions,
                ):
                    for _ in versions:
                        pass

            (thread := threading.Thread(target=run)).start()
            ends.callback(thread.join)
            ends.callback(stop.set)

        yield start


def test_an_update_brings_changes_and_keeps_the_user_s_files(ann, bob, name, tmp_path, caplog):
    ann.share(written(tmp_path / "one", FIRST), name)
    bob.fetch(name, copy := tmp_path / "copy")
    assert files_in(copy) == FIRST
    second = {"book.xlsx": b"2", "sub/large": LARGE, "moved/é": b"\n\x1a", "sub/new": b"n"}
    ann.share(written(tmp_path / "two", second), name, replace=True)
    written(copy, mine := {"sub/mine": b"notes"})
    assert bob.fetch(name, copy, update=True).bytes_resumed >= len(LARGE)
    assert files_in(copy) == second | mine
    assert "cannot be removed" not in caplog.text
    assert sorted(one.name for one in tmp_path.iterdir()) == ["copy", "one", "two"]
    with bob.open(name, "sub/large") as file:
        file.seek(1 << 20)
        assert file.read(9) == LARGE[1 << 20 :][:9]


def test_a_folder_arrives_where_only_folders_may_be_made(ann, bob, name, tmp_path, monkeypatch):
    def as_in_a_drive_s_root(path, access, real=api.opened, **how):
        if Path(path).parent == tmp_path and how.get("creation") == api.CREATE_NEW:
            raise ctypes.WinError(api.ACCESS_DENIED)
        return real(path, access, **how)

    ann.share(written(tmp_path / "one", FIRST), name)
    monkeypatch.setattr(api, "opened", as_in_a_drive_s_root)
    bob.fetch(name, tmp_path / "copy")
    assert files_in(tmp_path / "copy") == FIRST


def test_a_single_file_is_replaced(ann, bob, name, tmp_path):
    for number, data in enumerate((LARGE, LARGE[::-1])):
        ann.share(written(tmp_path, {str(number): data}) / str(number), name, replace=True)
        bob.fetch(name, tmp_path / "copy", update=True)
        assert (tmp_path / "copy").read_bytes() == data


def test_a_cancelled_fetch_resumes(ann, bob, name, tmp_path, monkeypatch):
    def fail(*_):
        raise KeyboardInterrupt

    ann.share(written(tmp_path / "one", FIRST), name)
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(os, "rename", fail)
        bob.fetch(name, tmp_path / "copy")
    assert bob.fetch(name, tmp_path / "copy").bytes_resumed >= len(LARGE)
    assert files_in(tmp_path / "copy") == FIRST


@pytest.mark.parametrize("changed", [["book.xlsx"], ["book.xlsx", "sub/deep/é"]])
def test_an_open_file_leaves_the_old_version_whole(ann, bob, name, tmp_path, changed, caplog):
    ann.share(written(tmp_path / "one", FIRST), name)
    bob.fetch(name, copy := tmp_path / "copy")
    second = FIRST | dict.fromkeys(changed, b"new")
    ann.share(written(tmp_path / "two", second), name, replace=True)
    with (
        (copy / "book.xlsx").open(),
        pytest.raises(LocalError, match=r"book\.xlsx: another program has it open"),
    ):
        bob.fetch(name, copy, update=True)
    assert files_in(copy) == FIRST
    bob.fetch(name, copy, update=True)
    assert files_in(copy) == second
    assert "cannot be removed" not in caplog.text
    assert sorted(one.name for one in tmp_path.iterdir()) == ["copy", "one", "two"]


def test_an_open_file_holds_up_no_other_of_a_live_copy(ann, follow, name, tmp_path):
    ann.share(folder := written(tmp_path / "one", FIRST), name, live=True)
    follow(name, copy := tmp_path / "copy")
    until(lambda: files_in(copy) == FIRST)
    with (copy / "book.xlsx").open(), (copy / "empty").open():
        (folder / "empty").unlink()
        written(folder, {"book.xlsx": b"2", "sub/new": b"n"})
        until(lambda: (copy / "sub/new").exists())
        assert (copy / "book.xlsx").read_bytes() == FIRST["book.xlsx"]
    until(lambda: files_in(copy) == files_in(folder))


def test_a_watched_share_goes_on_after_an_open_file(ann, follow, name, tmp_path, caplog):
    ann.share(folder := written(tmp_path / "one", FIRST), name, watch=True)
    follow(name, copy := tmp_path / "copy")
    until(lambda: files_in(copy) == FIRST)
    with (copy / "book.xlsx").open():
        written(folder, {"book.xlsx": b"2"})
        until(lambda: "book.xlsx: another program" in caplog.text)
    until(lambda: files_in(copy) == files_in(folder))


def test_a_served_file_can_be_saved_as_editors_do(ann, bob, node, name, tmp_path):
    ann.share(folder := written(tmp_path / "one", FIRST), name)
    bob.fetch(name, tmp_path / "copy", seed=True)
    for top in folder, tmp_path / "copy":
        with Peer(node) as other:
            other.fetch(name, top.with_suffix(".copy"))
        written(top, {"saved": b"new"}).joinpath("saved").replace(top / "sub/large")
        (top / "sub").rename(top / "renamed")


def test_no_file_is_open_while_a_slow_peer_gets_it(node, bob, name, tmp_path, monkeypatch):
    folder, real_open = written(tmp_path / "one", FIRST), SharedFiles.open
    readers, waited_with_a_file = set(), []

    @contextmanager
    def noted(self, file):
        with real_open(self, file) as fd:
            readers.add(threading.get_ident())
            yield fd
            readers.discard(threading.get_ident())

    monkeypatch.setattr(SharedFiles, "open", noted)
    monkeypatch.setattr(
        Throttle, "wait", lambda *_: waited_with_a_file.append(threading.get_ident() in readers)
    )
    with Peer(node, up_bytes_s="1M") as slow:
        slow.share(folder, name)
        bob.fetch(name, tmp_path / "copy")
    assert set(waited_with_a_file) == {False}


def test_a_scanner_that_opens_each_new_file_stops_nothing(ann, bob, name, tmp_path, monkeypatch):
    timers = []

    def scanned(path, access, real=api.opened, **how):
        fd = real(path, access, **how)
        if how.get("creation", api.OPEN_EXISTING) != api.OPEN_EXISTING and "copy" in str(path):
            timers.append(threading.Timer(0.2, os.close, [os.open(path, os.O_RDONLY)]))
            timers[-1].start()
        return fd

    monkeypatch.setattr(renames, "PATIENCE_S", WAIT_S)
    monkeypatch.setattr(api, "opened", scanned)
    for number, files in enumerate((FIRST, FIRST | {"book.xlsx": b"2"})):
        ann.share(written(tmp_path / str(number), files), name, replace=True)
        bob.fetch(name, tmp_path / "copy", update=True)
        assert files_in(tmp_path / "copy") == files
    assert [timer.join() for timer in timers]


def test_executables_survive_a_round_trip_and_are_no_edits(ann, bob, name, tmp_path):
    files = {"bin/run": b"#!", "text": b"1"}
    first = share_from_linux(ann, tmp_path / "one", name, files, ["bin/run"])
    bob.fetch(name, copy := tmp_path / "copy")
    assert bob.share(copy, f"{name}-back").record.content == first.content
    share_from_linux(ann, tmp_path / "two", name, files := files | {"bin/run": b"#!2"}, ["bin/run"])
    bob.fetch(name, copy, update=True)
    assert files_in(copy) == files
    assert not [*tmp_path.glob(".*")]
    found = scan(written(copy, {"bin/run": b"edited", "bin/new.exe": b"n"}) / "bin").manifest.files
    assert [(one.path, one.executable) for one in found] == [("new.exe", False), ("run", True)]


def test_without_the_privilege_a_symlink_is_refused(ann, bob, name, tmp_path, monkeypatch):
    def symlink(*_):
        raise ctypes.WinError(1314)

    monkeypatch.setattr(os, "symlink", symlink)
    share_from_linux(ann, tmp_path / "one", name, {"a": b"1"}, links=[Symlink("link", "a")])
    with pytest.raises(LocalError, match=r"'link' is a symlink.*Developer Mode.*--exclude /link"):
        bob.fetch(name, tmp_path / "copy")
    bob.fetch(name, tmp_path / "copy", exclude="link")
    assert files_in(tmp_path / "copy") == {"a": b"1"}


def test_a_replaced_file_gets_no_more_readers(ann, bob, name, tmp_path):
    def give(path, sddl):
        with api.closing(api.opened(path, 0x40000, follows=False)) as handle:
            descriptors.set_acl(handle, descriptors.from_text(sddl))

    give(tmp_path, f"D:P(A;OICI;FA;;;{descriptors.own_sid()})(A;OICI;FR;;;WD)")
    ann.share(written(tmp_path / "one", FIRST), name)
    bob.fetch(name, copy := tmp_path / "copy")
    give(copy / "book.xlsx", f"D:P(A;;FA;;;{descriptors.own_sid()})")
    second = FIRST | {"book.xlsx": b"2", "empty": b"2"}
    ann.share(written(tmp_path / "two", second), name, replace=True)
    bob.fetch(name, copy, update=True)
    modes = [stamps.status(copy / path).st_mode for path in ("book.xlsx", "empty")]
    assert [mode & stat.S_IROTH for mode in modes] == [0, stat.S_IROTH]
