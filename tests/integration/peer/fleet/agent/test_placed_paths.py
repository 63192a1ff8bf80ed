"""The paths of placed names and of versions."""

from __future__ import annotations

import errno
import os
import random
import shutil
import subprocess
from contextlib import ExitStack, suppress
from copy import replace
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest
from fleet.agent_world import running_agent, socket_directory
from fleet.content_store_driver import put, rot, stored_files
from fleet.faulty_disk import FaultyDisk, PowerCut
from in_memory import tmp_path as tmp_path
from machine_client import MachineClient
from peer_limits import be_patient
from peer_world import QUICK, small_pieces
from store_driver import PIECE
from waiting import bytes_at, wait_until

from peer import Peer
from peer.files.source.scan import scan
from peer.fleet.agent import paths
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.fetching.host import Host as JobHost
from peer.fleet.store.disk import DISK, Disk
from peer.fleet.store.inventory import Inventory
from peer.fleet.store.local import binding_files
from peer.fleet.store.local.directory import Readers, prepare
from peer.fleet.store.local.link_history import KEPT_MAX, LINKS
from peer.fleet.store.local.links import link_of
from peer.fleet.store.local.versions import VersionPaths
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import BadRequest, LocalError, NotFound
from tracker_raft.protocol.records import FileRecord

NOBODY = 65534
CLUSTER = ["trackers"]


class Host:
    """A store and its paths, without trackers: the test says what is placed."""

    def __init__(self, directory: Path, disk: Disk = DISK) -> None:
        self.directory, self.top, self.disk = directory, directory / "paths", disk
        self.asked: list[str] = []
        self.start()

    def start(self) -> None:
        self.store = ContentStore(self.directory / "store", disk=self.disk)
        self.paths = paths.PlacedPaths(self.store, lambda: CLUSTER, self.top, ask=self.asked.append)

    def place(self, placed: dict[str, FileRecord]) -> set[bytes]:
        self.paths.retain(placed)
        for reference, record in placed.items():
            self.paths.switch(reference, replace(record, name=reference.partition("@")[0]))
        return self.paths.contents()

    def job(self) -> JobHost:
        """What a new process finds."""
        host = JobHost(None, SimpleNamespace(identity=None, endpoints=CLUSTER))
        host.own = ContentStore(self.store.directory, disk=self.disk)
        return host

    def bound(self, reference: str) -> bytes | None:
        found = self.job().binding(reference)
        return found and found.record.content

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
def _own_places(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(binding_files, "user_state", lambda: tmp_path / "state")
    monkeypatch.setattr(binding_files, "user_runtime", lambda: (tmp_path / "run",))
    be_patient(monkeypatch.setattr)


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path, FaultyDisk(tmp_path))


def test_a_link_switches_once_its_version_is_here(host: Host) -> None:
    one, two = host.stored("one"), host.stored("two")
    assert host.place({"team/m@stable": one}) == {one.content}
    old = (host.top / "team/m@stable").resolve()
    assert scan(old, piece_bytes=PIECE).manifest == host.store.find(one.content).manifest
    assert not any(p.stat().st_mode & 0o222 for p in (old, *old.rglob("*")))
    with pytest.raises(NotFound):
        host.place({"team/m@stable": record_of(b"x" * 32)})
    host.paths.prepare("team/m@stable", replace(two, name="team/m"))
    assert (host.shows("team/m@stable"), host.bound("team/m@stable")) == ("one", one.content)
    assert host.place({"team/m@stable": two}) == {two.content}
    assert (host.shows("team/m@stable"), (old / "version").read_text()) == ("two", "one")

    shutil.copytree(host.top, host.directory / "mounted", symlinks=True)
    assert (host.directory / "mounted/team/m@stable").resolve().parts[-3] == "mounted"
    host.place({})
    assert not (host.top / "team").exists()
    host.paths.tend(0)
    assert host.asked == ["team/m@stable"]


def test_an_old_path_goes_last_and_with_its_content(host: Host) -> None:
    one, other, two = map(host.stored, ("one", "other", "two"))
    host.store.place(host.place({"m@stable": one}))
    old = (host.top / "m@stable").resolve()
    os.utime(host.store.directory / "contents" / other.content.hex() / "manifest", (1e9, 1e9))
    os.utime(host.store.directory / "contents" / one.content.hex() / "manifest", (1, 1))
    host.store.place(host.place({"m@stable": two}))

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
    host.place({"a": records["a"]})
    assert host.shows("a") == "0"
    host.place(records)
    assert [host.shows(link_of(name)) for name in names] == [*map(str, range(len(names)))]
    assert (host.shows("a/version"), host.shows("a/b/c")) == ("2", "4")
    host.place({"a": records["a"]})
    assert sorted(one.name for one in host.top.iterdir()) == [".@store", "@versions", "a", "a@"]
    assert host.shows("a") == "0"
    for bad in ("..", "a/../../b@x", "/etc@x", "@versions", "a@../x"):
        with pytest.raises(BadRequest):
            link_of(bad)


def test_a_path_is_found_without_its_manifest(host: Host, monkeypatch) -> None:
    """So its time does not grow with the number of files."""
    content = host.stored("one").content
    first = VersionPaths(host.store).use(content)
    host.store.sync()
    monkeypatch.setattr(Inventory, "manifest", lambda *_: pytest.fail("the manifest was read"))
    assert VersionPaths(ContentStore(host.store.directory, disk=host.disk)).use(content) == first


def test_a_file_with_too_many_links_is_copied(host: Host, monkeypatch) -> None:
    def refuse(*_):
        raise OSError(errno.EMLINK, "Too many links")

    one = host.stored("one")
    monkeypatch.setattr(os, "link", refuse)
    host.place({"m@stable": one})
    assert host.shows("m@stable") == "one"


def test_a_damaged_file_leaves_the_path_and_comes_back(host: Host) -> None:
    one = host.stored("one")
    host.place({"m@stable": one})
    weights, source = host.top / "m@stable/in/weights", host.directory / "source-one"
    rot(weights)
    assert host.store.verify(one.content) == ["in/weights"]
    host.paths.tend(0)
    assert not weights.exists()
    assert "damaged" in host.paths.problem("m@stable")
    assert host.shows("m@stable") == "one"
    put(host.store, scan(source, piece_bytes=PIECE))
    host.paths.tend(0)
    assert host.paths.problem("m@stable") is None
    assert weights.read_bytes() == (source / "in/weights").read_bytes()


def test_a_deleted_directory_is_made_again(host: Host) -> None:
    host.place({"m@stable": host.stored("one")})
    host.top.rename(host.directory / "deleted")
    host.paths.tend(0)
    assert host.shows("m@stable") == "one"


def _replace(place: Path) -> None:
    """With the same size and time."""
    shutil.copy2(place / "version", place / "new")
    (place / "new").chmod(0o644)
    found = (place / "new").stat()
    (place / "new").write_text("two")
    os.utime(place / "new", ns=(found.st_atime_ns, found.st_mtime_ns))
    (place / "new").replace(place / "version")


def _lead_elsewhere(place: Path) -> None:
    (place / "in").rename(place.parents[2] / "elsewhere")
    (place / "in").symlink_to(place.parents[2] / "elsewhere")


CHANGES = {
    "'version' was replaced": _replace,
    "'in/weights' was removed": lambda place: (place / "in/weights").unlink(),
    "'in/hollow/note' was added": lambda place: (place / "in/hollow/note").touch(),
    "'cache' was added": lambda place: (place / "cache/deep").mkdir(parents=True),
    "'in/hollow' was removed": lambda place: (place / "in/hollow").rmdir(),
    "'in' was replaced": _lead_elsewhere,
    "'empty' was replaced": lambda p: ((p / "empty").unlink(), (p / "empty").mkdir()),
    "'in/alias' was replaced": lambda p: ((p / "in/alias").unlink(), (p / "in/alias").touch()),
}


@pytest.mark.parametrize("by", ["agent", "path", "verify"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_change_in_a_path_is_mended(host: Host, change: str, by: str) -> None:
    one = host.stored("one")
    host.place({"m@stable": one})
    place, versions = (host.top / "m@stable").resolve(), VersionPaths(host.store)
    for directory in (place, place / "in", place / "in/hollow"):
        directory.chmod(0o755)
    CHANGES[change](place)
    assert change in map(str, versions.differences(one.content))
    if by == "verify":
        assert change in map(str, versions.verify(one.content))
    elif by == "path":
        assert versions.use(one.content) == place
    else:
        host.paths.tend(0)
    assert scan(place, piece_bytes=PIECE).manifest == host.store.find(one.content).manifest
    assert not any(p.stat().st_mode & 0o222 for p in (place, *place.rglob("*")))


def test_a_read_only_store_gives_right_paths_only(host: Host) -> None:
    one = host.stored("one")
    host.place({"m@stable": one})
    place = (host.top / "m@stable").resolve()
    host.disk.power_cut("none")
    host.disk.fail(errno.EROFS)
    host.start()
    assert VersionPaths(host.store).use(one.content) == place
    place.chmod(0o755)
    (place / "note").touch()
    with pytest.raises(LocalError, match="'note' was added"):
        VersionPaths(host.store).use(one.content)


def test_a_link_that_cannot_be_mended_is_a_problem_of_its_name(host: Host) -> None:
    host.place({"a@x": host.stored("one"), "b@x": host.stored("two")})
    wakeups = Wakeups()
    (host.top / "a@x").unlink()
    host.disk.fail(errno.ENOSPC)
    host.paths.tend(0, wakeups)
    assert "No space" in host.paths.problem("a@x")
    assert (host.paths.problem("b@x"), wakeups.reconciler.take()) == (None, True)
    host.disk.heal()
    host.paths.tend(0, wakeups)
    assert (host.shows("a@x"), host.paths.problem("a@x")) == ("one", None)
    assert wakeups.reconciler.take()
    host.paths.tend(0, wakeups)
    assert not wakeups.reconciler.take()


@pytest.mark.full
@pytest.mark.parametrize("keep", ["none", "names", "empty", 1, 2])
def test_a_power_cut_leaves_the_old_or_the_new_version(tmp_path: Path, keep) -> None:
    for at in count():
        host = Host(tmp_path / str(at), FaultyDisk(tmp_path / str(at)))
        one = host.stored("one")
        host.place({"team/m": one})
        two = replace(host.stored("two"), name="team/m", version=2)
        cut = host.disk.cut_at(at)
        with suppress(PowerCut):
            host.job().remember("team/m", two)
            host.paths.switch("team/m", two)
        host.disk.power_cut(random.Random(keep * at) if isinstance(keep, int) else keep)
        shown = scan((host.top / "team/m").resolve(), piece_bytes=PIECE).manifest
        bound, store = host.bound("team/m"), host.job().own
        assert store.find(bound) is not None
        if cut.hit is None or shown != store.find(one.content).manifest:
            assert (bound, shown) == (two.content, store.find(two.content).manifest)
        if cut.hit is None:
            break


@pytest.mark.full
@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EROFS, errno.EIO])
def test_a_switch_works_or_raises_and_loses_nothing(tmp_path: Path, number: int) -> None:
    for at in count():
        host = Host(tmp_path / str(at), FaultyDisk(tmp_path / str(at)))
        one = host.stored("one")
        host.place({"m@stable": one, "m@old": one})
        two = replace(host.stored("two"), version=2)
        fault, allowed = host.disk.fail(number, at=at, count=1), {two.content}
        try:
            host.paths.switch("m@stable", two)
        except LocalError:
            allowed.add(one.content)
        host.disk.heal()
        assert {host.bound("m@stable"), host.paths.current("m@stable")} <= allowed
        assert (host.bound("m@old"), host.shows("m@old")) == (one.content, "one")
        host.paths.switch("m@stable", two)
        host.disk.power_cut("none")
        assert (host.bound("m@stable"), host.shows("m@stable")) == (two.content, "two")
        if fault.hit is None:
            break


def test_a_name_switches_back(host: Host) -> None:
    one, two = host.stored("one"), replace(host.stored("two"), version=2)
    for record in (one, two, one):
        host.paths.switch("m@stable", record)
    host.start()
    assert host.bound("m@stable") == host.paths.current("m@stable") == one.content


def _released(host: Host, reference: str, *texts: str) -> list[FileRecord]:
    name = reference.partition("@")[0]
    records = [replace(host.stored(t), name=name, version=n) for n, t in enumerate(texts, 1)]
    for record in records:
        host.paths.switch(reference, record)
    return records


@pytest.mark.parametrize("is_limited", [True, False])
@pytest.mark.parametrize("reference", ["team/m@stable", "team/m"])
def test_the_way_back_needs_no_room(host: Host, reference: str, is_limited: bool) -> None:
    host.paths.limit([reference] if is_limited else [])
    one, _, three = _released(host, reference, "one", "two", "three")
    host.disk.power_cut("none")
    host.start()
    host.disk.fail(errno.ENOSPC)
    for record, text in ((one, "one"), (three, "three")):  # the second: that rollback has failed
        host.paths.switch(reference, record, back=True)
        host.paths.switch(reference, record)  # the reconciler confirms it after the turn
        assert host.shows(reference) == host.shows(link_of(reference)) == text
        assert host.job().linked(reference) == (record if is_limited else None)

    host.disk.heal()
    host.paths.tend(0)  # it replaces the spare links
    host.disk.fail(errno.ENOSPC)
    host.paths.switch(reference, one, back=True)
    host.paths.tend(0)
    assert host.bound(reference) == (one if is_limited else three).content
    host.disk.heal()
    host.paths.tend(0)
    host.disk.power_cut("none")
    assert (host.bound(reference), host.shows(reference)) == (one.content, "one")


def test_a_link_does_not_move_without_its_way_back(host: Host) -> None:
    _released(host, "m@stable", "one")
    two = replace(host.stored("two"), version=2)
    host.paths.prepare("m@stable", two)
    host.disk.fail(errno.ENOSPC, only=lambda call: call.op == "symlink" and "/links/" in call.path)
    with pytest.raises(LocalError, match="No space"):
        host.paths.switch("m@stable", two)
    assert host.shows("m@stable") == "one"


def test_spare_links_are_few_and_go_with_their_link(host: Host) -> None:
    _released(host, "m@stable", *"abcdef")
    histories = host.store.directory / LINKS
    assert sum(one.is_symlink() for one in histories.glob("*/*")) == KEPT_MAX
    (histories / ("0" * 64)).mkdir()  # its link went just before a kill
    host.start()
    host.paths.retain([])
    assert not any(histories.iterdir())


def test_a_limit_outlasts_a_restart_and_a_failed_write(host: Host) -> None:
    (one,) = _released(host, "m@stable", "one")
    host.disk.fail(errno.ENOSPC)
    host.paths.limit(["m@stable", "other"])
    assert host.job().linked("m@stable") is None
    host.disk.heal()
    host.paths.tend(0)
    host.disk.power_cut("none")
    host.start()
    assert host.job().linked("m@stable") == one
    host.paths.switch("m@stable", two := replace(host.stored("two"), version=2))
    assert host.job().linked("m@stable") == two
    host.disk.fail(errno.ENOSPC)
    host.paths.limit([])
    assert host.job().linked("m@stable") is None


@pytest.mark.full
@pytest.mark.parametrize("keep", ["none", "names", "empty"])
def test_jobs_get_what_the_link_gives_after_any_power_cut(tmp_path: Path, keep) -> None:
    for at in count():
        host = Host(tmp_path / str(at), FaultyDisk(tmp_path / str(at)))
        host.paths.limit(["m@stable"])
        (one,) = _released(host, "m@stable", "one")
        host.paths.prepare("m@stable", two := replace(host.stored("two"), version=2))
        cut = host.disk.cut_at(at)
        with suppress(PowerCut):
            host.paths.switch("m@stable", two)
            host.paths.switch("m@stable", one, back=True)
        host.disk.power_cut(keep)
        host.start()
        assert (
            host.job().binding("m@stable").record
            == {"one": one, "two": two}[host.shows("m@stable")]
        )
        host.disk.fail(errno.ENOSPC)
        host.paths.switch("m@stable", one, back=True)
        assert host.shows("m@stable") == "one"
        if cut.hit is None:
            break


@pytest.mark.parametrize("is_placed", [True, False])
def test_a_slow_switch_does_not_undo_a_later_call(host: Host, is_placed) -> None:
    one, two = host.stored("one"), replace(host.stored("two"), version=2)

    def overtaken(*arguments) -> None:
        del host.paths.prepare
        host.paths.prepare(*arguments)
        host.place({"m@stable": two} if is_placed else {})

    host.paths.prepare = overtaken
    with pytest.raises(LocalError, match="has changed"):
        host.paths.switch("m@stable", one)
    expected = two.content if is_placed else None
    assert host.bound("m@stable") == host.paths.current("m@stable") == expected


@pytest.mark.full
def test_one_name_costs_the_same_among_many(host: Host) -> None:
    def calls(reference: str) -> int:
        before = len(host.disk.calls)
        host.paths.switch(reference, replace(one, name=reference.partition("@")[0]))
        host.paths.tend(0)
        return len(host.disk.calls) - before

    one = host.stored("one")
    costs = [calls(f"team/m{number}@x") for number in range(3 * paths.LINKS_A_PASS)]
    assert max(costs[2 * paths.LINKS_A_PASS :]) <= max(costs[: 2 * paths.LINKS_A_PASS])


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EROFS])
def test_jobs_learn_of_a_move_that_the_store_cannot_record(host: Host, number: int) -> None:
    one, two = host.stored("one"), replace(host.stored("two"), version=2)
    host.place({"m@stable": one, "m@old": one, "m@closed": one})
    host.disk.fail(number, only=lambda call: call.path.startswith(str(host.store.directory)))
    host.job().remember("m@stable", two)
    host.job().end("m@closed", whole_name=False)
    expected = [two.content, one.content, None]
    assert [host.bound(f"m@{tag}") for tag in ("stable", "old", "closed")] == expected
    host.disk.heal()
    host.paths.switch("m@stable", two)
    assert not any((host.directory / "state/bindings").iterdir())
    assert [host.bound(f"m@{tag}") for tag in ("stable", "old", "closed")] == expected


def test_a_job_warns_if_no_disk_takes_a_binding(host: Host, caplog) -> None:
    one, two = host.stored("one"), replace(host.stored("two"), version=2)
    host.place({"m@stable": one, "m@old": one})
    host.disk.fail(errno.ENOSPC)
    (job := host.job()).remember("m@stable", two)
    assert "cannot record that m@stable is v2" in caplog.text
    assert (job.binding("m@stable").record, host.bound("m@old")) == (two, one.content)


def test_the_directory_is_of_one_store_alone(host: Host) -> None:
    host.place({"m@stable": host.stored("one")})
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


def test_a_moved_store_removes_its_former_paths_and_a_copied_one_leaves_them(host: Host) -> None:
    host.place({"m@stable": host.stored("one")})
    store = host.store.directory
    prepare(store.copy(host.directory / "copy", follow_symlinks=False), None, Readers())
    assert host.shows("m@stable") == "one"
    prepare(store.rename(host.directory / "moved"), None, Readers())
    assert not [*host.top.iterdir()]


@pytest.mark.full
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
        host.place({"team/m@stable": one})
        file = host.top / "team/m@stable/in/weights"
        for readers, allowed in (("4242", [True, False]), ("all", [True, True]), ("", [False] * 2)):
            prepare(
                host.store.directory, host.top, Readers.parse(readers) if readers else Readers()
            )
            VersionPaths(host.store).tend(one.content)
            assert [reads(file, group) for group in (4242, NOBODY)] == allowed
            for private in (host.top / ".@store", stored_files(host.store)[0]):
                assert not reads(private, 4242)


def test_an_agent_keeps_the_path_of_what_is_placed(tmp_path: Path) -> None:
    trackers, link = MachineClient(), tmp_path / "store" / "paths" / "m"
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
                wait_until(lambda t=text: bytes_at(link) == t.encode(), "it switches")
            assert peer.path("m") == link.resolve()
            assert peer.path("m@v1").read_text() == "one"
        trackers.away = True
        with running_agent(tmp_path / "store", trackers, directory / "s"):
            assert link.read_text() == "two"


def test_each_switch_gives_the_link_a_later_time(host: Host) -> None:
    one, two = host.stored("one"), replace(host.stored("two"), version=2)
    times = []
    for record, back in ((one, False), (two, False), (one, True)):
        host.paths.switch("m@stable", record, back=back)
        times.append(int((host.top / "m@stable/in/weights").stat().st_mtime))
    assert times[0] < times[1] < times[2]


@pytest.mark.full
def test_a_watched_link_is_checked_once_after_a_change(host: Host, monkeypatch) -> None:
    record = host.stored("one")
    host.place({f"m{number}": record for number in range(3)})
    for number in range(2 * paths.OTHERS_A_PASS):  # their cycle takes several passes
        VersionPaths(host.store).secure(host.stored(f"old{number}").content)
    looks, leads_to = [], paths.Links.leads_to
    monkeypatch.setattr(paths.Links, "leads_to", lambda *args: looks.append(1) or leads_to(*args))
    host.paths.check_all()
    while not host.paths.is_checked:
        host.paths.tend(0.0, once=True)
    assert len(looks) == 3
