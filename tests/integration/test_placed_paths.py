"""The paths of placed names and of versions."""

from __future__ import annotations

import errno
import os
import random
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from agent_world import FakeAgentTrackers, running_agent, socket_directory
from content_store_driver import put, rot, stored_files
from peer_limits import be_patient
from peer_world import QUICK, small_pieces
from store_driver import PIECE
from waiting import wait_until

from peer import Peer
from peer.agent import paths
from peer.files.scan import scan
from peer.store import ContentStore
from peer.store.inventory import Inventory
from peer.store.local.directory import Readers, prepare
from peer.store.local.links import link_of
from peer.store.local.versions import VersionPaths
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.protocol.commands import FileRecord

NOBODY = 65534


class Host:
    """A store and its paths, without trackers: the test says what is placed."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.top = directory, directory / "paths"
        self.store = ContentStore(directory / "store")
        self.asked: list[str] = []
        self.paths = paths.PlacedPaths(self.store, self, self.top, Readers())

    def resolve(self, name: str, **_) -> None:
        self.asked.append(name)

    def stored(self, text: str) -> FileRecord:
        source = self.directory / f"source-{text}"
        (source / "in" / "hollow").mkdir(parents=True)
        (source / "version").write_text(text)
        (source / "in" / "weights").write_bytes(random.Random(text).randbytes(3 * PIECE))
        (source / "in" / "alias").symlink_to("../version")
        (source / "empty").touch()
        return record_of(put(self.store, scan(source, piece_bytes=PIECE)))

    def shows(self, link: str) -> str:
        return (self.top / link / "in" / "alias").read_text()


def record_of(content: bytes) -> FileRecord:
    return FileRecord("m", 1, content, 1, 1, PIECE)


@pytest.fixture(autouse=True)
def _quick(monkeypatch) -> None:
    monkeypatch.setattr(paths, "LOOK_S", 0.02)
    be_patient(monkeypatch.setattr)


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    made = Host(tmp_path)
    yield made
    made.paths.close()


def test_a_link_switches_once_its_version_is_here(host: Host) -> None:
    one, two = host.stored("one"), host.stored("two")
    assert host.paths.assign({"team/m@stable": one}) == {one.content}
    old = (host.top / "team/m@stable").resolve()
    assert scan(old, piece_bytes=PIECE).manifest == host.store.find(one.content).manifest
    assert not any(p.stat().st_mode & 0o222 for p in (old, *old.rglob("*")))
    for not_yet in (record_of(b"x" * 32), None):
        assert host.paths.assign({"team/m@stable": not_yet}) == {one.content}
        assert host.shows("team/m@stable") == "one"
    assert host.paths.assign({"team/m@stable": two}) == {two.content}
    assert (host.shows("team/m@stable"), (old / "version").read_text()) == ("two", "one")

    shutil.copytree(host.top, host.directory / "mounted", symlinks=True)
    assert (host.directory / "mounted/team/m@stable").resolve().parts[-3] == "mounted"
    host.paths.assign({})
    assert not (host.top / "team").exists()
    wait_until(lambda: host.asked == ["team/m@stable"], "the trackers are asked why it has gone")


def test_an_old_path_goes_last_and_with_its_content(host: Host) -> None:
    one, other, two = map(host.stored, ("one", "other", "two"))
    host.store.place(host.paths.assign({"m@stable": one}))
    old = (host.top / "m@stable").resolve()
    os.utime(host.store.directory / "contents" / other.content.hex() / "manifest", (1e9, 1e9))
    os.utime(host.store.directory / "contents" / one.content.hex() / "manifest", (1, 1))
    host.store.place(host.paths.assign({"m@stable": two}))
    host.paths.close()  # no agent is needed for the rest

    host.store.gc(7 * PIECE)
    assert (old.exists(), host.store.find(other.content)) == (True, None)
    assert host.store.gc(4 * PIECE) >= 3 * PIECE
    assert not old.exists()
    with pytest.raises(LocalError):
        host.store.gc(1)
    assert host.shows("m@stable") == "two"


def test_names_that_nest_or_are_long_stay_apart(host: Host) -> None:
    long = "é" * 200
    names = ["a", "a@x", "a/version", "a/b@x", "a/b/c", f"{long}1@x", f"{long}2@x", f"{long}/b@x"]
    records = {name: host.stored(str(number)) for number, name in enumerate(names)}
    host.paths.assign({"a": records["a"]})
    assert host.shows("a") == "0"
    host.paths.assign(records)
    assert [host.shows(link_of(name)) for name in names] == [*map(str, range(len(names)))]
    assert (host.shows("a/version"), host.shows("a/b/c")) == ("2", "4")
    host.paths.assign({"a": records["a"]})
    assert sorted(one.name for one in host.top.iterdir()) == [".@store", "@versions", "a", "a@"]
    assert host.shows("a") == "0"
    for bad in ("..", "a/../../b@x", "/etc@x", "@versions", "a@../x"):
        with pytest.raises(BadRequest):
            link_of(bad)


def test_a_path_is_found_without_its_manifest(host: Host, monkeypatch) -> None:
    """So its time does not grow with the content."""
    host.paths.close()
    content = host.stored("one").content
    first = VersionPaths(host.store).use(content)
    host.store.sync()
    monkeypatch.setattr(Inventory, "manifest", lambda *_: pytest.fail("the manifest was read"))
    assert VersionPaths(ContentStore(host.store.directory)).use(content) == first


def test_a_file_with_too_many_links_is_copied(host: Host, monkeypatch) -> None:
    def refuse(*_):
        raise OSError(errno.EMLINK, "Too many links")

    one = host.stored("one")
    monkeypatch.setattr(os, "link", refuse)
    host.paths.assign({"m@stable": one})
    assert host.shows("m@stable") == "one"


def test_a_damaged_file_leaves_the_path_and_comes_back(host: Host) -> None:
    one = host.stored("one")
    host.paths.assign({"m@stable": one})
    weights, source = host.top / "m@stable/in/weights", host.directory / "source-one"
    rot(weights)
    assert host.store.verify(one.content) == ["in/weights"]
    wait_until(lambda: not weights.exists(), "the wrong bytes have gone")
    assert host.shows("m@stable") == "one"
    put(host.store, scan(source, piece_bytes=PIECE))
    wait_until(weights.exists, "it is healed")
    assert weights.read_bytes() == (source / "in/weights").read_bytes()


def test_a_deleted_directory_is_made_again(host: Host) -> None:
    host.paths.assign({"m@stable": host.stored("one")})
    host.top.rename(host.directory / "deleted")
    wait_until((host.top / "m@stable/version").exists, "it is back")


def test_the_directory_is_of_one_store_alone(host: Host) -> None:
    host.paths.assign({"m@stable": host.stored("one")})
    host.paths.close()
    store, other = host.store.directory, ContentStore(host.directory / "other").directory
    refused = {
        host.top: "paths of the store",
        host.directory: "not empty",
        other / "files": "in the",
    }
    for directory, why in refused.items():
        with pytest.raises(LocalError, match=why):
            prepare(other, directory, Readers(everybody=True))
    for same in (host.top, host.directory / "store" / ".." / "paths"):
        prepare(store, same, Readers())
        assert host.shows("m@stable") == "one"
    (host.top / "note").touch()
    assert prepare(store, None, Readers()) == store / "paths"
    assert [one.name for one in host.top.iterdir()] == ["note"]
    assert {file.stat().st_nlink for file in stored_files(host.store)} == {1}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")
def test_other_users_read_the_paths_and_nothing_else() -> None:
    def reads(file: Path, group: int) -> bool:
        user = {"user": NOBODY, "group": group, "extra_groups": []}
        return not subprocess.run(
            ["cat", file], capture_output=True, check=False, **user
        ).returncode

    with ExitStack() as ends:
        ends.callback(os.umask, os.umask(0o077))
        directory = ends.enter_context(socket_directory())
        directory.chmod(0o755)
        host = Host(directory)
        one = host.stored("one")
        host.paths.assign({"team/m@stable": one})
        host.paths.close()
        file = host.top / "team/m@stable/in/weights"
        for readers, allowed in (("4242", [True, False]), ("all", [True, True]), ("", [False] * 2)):
            prepare(
                host.store.directory, host.top, Readers.parse(readers) if readers else Readers()
            )
            VersionPaths(host.store).tend(one.content, recheck=True)
            assert [reads(file, group) for group in (4242, NOBODY)] == allowed
            for private in (host.top / ".@store", stored_files(host.store)[0]):
                assert not reads(private, 4242)


def test_an_agent_keeps_the_path_of_what_is_placed(tmp_path: Path) -> None:
    trackers, link = FakeAgentTrackers(), tmp_path / "store" / "paths" / "m"
    with (
        small_pieces(),
        socket_directory() as directory,
        Peer(client=trackers, limits=QUICK, agent=str(directory / "s")) as peer,
    ):
        with running_agent(tmp_path / "store", trackers, directory / "s"):
            for text in ("one", "two"):
                (tmp_path / text).write_text(text)
                peer.share(tmp_path / text, "m", replace=True)
                trackers.place("m")
                wait_until(lambda t=text: link.exists() and link.read_text() == t, "it switches")
            assert peer.path("m") == link.resolve()
            assert peer.path("m@v1").read_text() == "one"
        trackers.away = True
        with running_agent(tmp_path / "store", trackers, directory / "s"):
            assert link.read_text() == "two"
