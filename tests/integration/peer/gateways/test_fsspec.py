"""``p2p://`` with the real fsspec, pandas and pyarrow, against a tracker in its own process."""

import errno
import gc
import io
import multiprocessing
import os
import pickle
import random
import subprocess
import sys
import tempfile
import threading
from contextlib import ExitStack
from importlib.util import find_spec
from types import SimpleNamespace

import pytest
from fleet.agent_world import running_agent, socket_directory
from peer_limits import be_patient
from waiting import LIMIT_S, wait_until

from peer import Peer
from peer.transfer.download.downloader import Download
from tracker_raft import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import NoTracker

fsspec = pytest.importorskip("fsspec")
abstract = pytest.importorskip("fsspec.tests.abstract")

pytestmark = pytest.mark.full

DATA = random.Random(3).randbytes(3_000_000)
_made = []


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    be_patient(monkeypatch.setattr)
    monkeypatch.setattr("peer.gateways.fsspec.names.BELOW_S", LIMIT_S)


@pytest.fixture
def trackers(tmp_path_factory):
    with Cluster.up(1, data_dir=tmp_path_factory.mktemp("trackers")) as cluster:
        yield list(cluster.endpoints)
        kind = fsspec.get_filesystem_class("p2p")
        _made.extend(kind._cache.values())  # those of pandas, of URLs and of pickles
        kind.clear_instance_cache()
        while _made:  # else their threads go on calling the trackers
            _made.pop().close()


@pytest.fixture
def giver(trackers):
    with Peer(trackers, agent=False) as peer:
        yield peer


def file_system(trackers, **options):
    options = {"agent": False, "stall_timeout_s": 60, **options}
    _made.append(fsspec.filesystem("p2p", trackers=trackers, skip_instance_cache=True, **options))
    return _made[-1]


@pytest.fixture
def fs(trackers):
    return file_system(trackers)


@pytest.fixture
def name():
    return "sets/tokens"


@pytest.fixture
def tree(giver, name, tmp_path):
    top = tmp_path / "tree"
    (top / "a/b").mkdir(parents=True)
    (top / "void").mkdir()
    (top / "a/b/data").write_bytes(DATA)
    (top / "a/empty").touch()
    (top / "ü [1]@2x.txt").write_text("one\ntwo\n")
    (top / "link").symlink_to("a/b")
    (top / "a/b/up").symlink_to("..")
    (top / "nowhere").symlink_to("missing")
    giver.share(top, name)
    return name


@pytest.fixture(params=["no agent", "empty agent", "stored"])
def host(request, trackers, tmp_path):
    """The options of a program, and what prepares the store of its agent."""
    with ExitStack() as ends:
        options, prepare = {"trackers": trackers, "agent": False}, lambda name: None
        if request.param != "no agent":
            socket = ends.enter_context(socket_directory()) / "s"
            client = ends.enter_context(TrackerClient(trackers))
            ends.enter_context(running_agent(tmp_path / "store", client, socket))
            options["agent"] = str(socket)
        if request.param == "stored":
            program = ends.enter_context(Peer(**options))
            prepare = lambda name: program.fetch(name, tmp_path / "copy")  # noqa: E731
        yield SimpleNamespace(options=options, prepare=prepare, stored=request.param == "stored")


class TestGet(abstract.AbstractGetTests, abstract.AbstractFixtures):
    """The library's own tests. Their scenarios are made on disk, and published."""

    test_get_directory_recursive = None  # it writes to the file system under test

    @pytest.fixture
    def fs(self, trackers):
        return file_system(trackers)

    @pytest.fixture
    def fs_path(self, name):
        return name

    @pytest.fixture
    def published(self, giver, name, local_fs, tmp_path):
        def publish(scenario):
            scenario(local_fs, os.path.join, str(tmp_path / "made"))
            giver.share(tmp_path / "made", name)
            return f"{name}/source"

        return publish

    @pytest.fixture
    def fs_bulk_operations_scenario_0(self, published):
        return published(self._bulk_operations_scenario_0)

    @pytest.fixture
    def fs_glob_edge_cases_files(self, published):
        return published(self._glob_edge_cases_files)

    @pytest.fixture
    def fs_dir_and_file_with_same_name_prefix(self, published):
        return published(self._dir_and_file_with_same_name_prefix)

    @pytest.fixture
    def fs_10_files_with_hashed_names(self, published):
        return published(self._10_files_with_hashed_names)

    @pytest.fixture
    def local_path(self, tmp_path):
        return str(tmp_path / "local")


def test_names_and_their_files_are_one_tree(fs, giver, tree, tmp_path):
    (tmp_path / "one").write_bytes(b"12345")
    (tmp_path / "none").touch()
    giver.share(tmp_path / "one", f"{tree}-more/one")
    giver.share(tmp_path / "none", f"{tree}-more/none")
    assert "sets" in fs.ls("p2p://", detail=False)
    listed = {one["name"]: one["type"] for one in fs.ls("sets")}
    assert listed[tree] == listed[f"{tree}-more"] == "directory"
    assert [(one["type"], one["size"]) for one in fs.ls(f"{tree}-more")] == [
        ("file", 0),
        ("file", 5),
    ]
    assert fs.ls(f"p2p://{tree}@v1/", detail=False) == [
        f"{tree}@v1/{one}" for one in ("a", "link", "void", "ü [1]@2x.txt")
    ]
    assert fs.ls(f"{tree}/void") == []
    assert fs.glob(f"{tree}/a/**/data") == [f"{tree}/a/b/data"]  # a link upward ends the walk
    assert fs.size(f"{tree}/link/up/b/data") == len(DATA)
    assert fs.cat_file(f"{tree}/a/empty") == b""
    assert fs.cat_file(f"{fs.info(tree)['content']}/link/data", 0, 9) == DATA[:9]
    with fs.open(f"{tree}/ü [1]@2x.txt", "rt") as text:
        assert list(text) == ["one\n", "two\n"]


def test_a_walk_reports_a_failed_look_up_and_does_not_repeat_it(fs, tree, monkeypatch):
    def away(*_):
        raise ConnectionError("no tracker")

    monkeypatch.setattr(type(fs.names), "is_link_upward", away)
    monkeypatch.setattr(fs, "ls", pytest.fail)
    for on_error in (None, "raise"):
        with pytest.raises(OSError, match="no tracker"):
            list(fs.walk(tree, on_error=on_error))
    errors = []
    assert [*fs.walk(tree, on_error="omit"), *fs.walk(tree, on_error=errors.append)] == []
    assert len(errors) == 1


def test_slices(fs, tree):
    path = f"{tree}/a/b/data"
    ranges = [(None, None), (5, 9), (-7, None), (-9, -2), (9, 5), (len(DATA), None), (3, 10**10)]
    parts = [DATA[start:end] for start, end in ranges]
    assert [fs.cat_file(path, *one) for one in ranges] == parts
    starts, ends = (list(one) for one in zip((0, 1), *ranges, strict=True))
    missing, *found = fs.cat_ranges([f"{tree}/no", *[path] * len(ranges)], starts, ends)
    assert isinstance(missing, FileNotFoundError)
    assert found == parts


def test_errors_are_those_of_a_file_system(fs, giver, tree, name):
    for path in (f"{tree}/no", f"{tree}/nowhere", f"{tree}@v9/a", "no such/näme", f"{tree}/../x"):
        assert not fs.exists(path)
        for call in (fs.open, fs.info, fs.ls, fs.cat_file):
            with pytest.raises(FileNotFoundError):
                call(path)
    for path in (tree, f"{tree}/a", "sets"):
        with pytest.raises(IsADirectoryError):
            fs.open(path)
    giver.client.bind_origin(f"{name}-bound", "file:///unlisted")
    with pytest.raises(OSError, match="not among the allowed"):
        fs.open(f"{name}-bound")
    path = f"{tree}/a/empty"
    for write in (
        lambda: fs.open(path, "wb"),
        lambda: fs.pipe(path, b"x"),
        lambda: fs.rm(path),
        lambda: fs.mkdir("new"),
        lambda: fs.cp(path, "new"),
        lambda: fs.put(__file__, "new"),
    ):
        with pytest.raises(OSError, match="read-only") as refused:
            write()
        assert refused.value.errno == errno.EROFS
    with pytest.raises(TypeError, match="no option 'tracker'"):
        fsspec.filesystem("p2p", tracker="x")


def test_an_outage_is_not_an_empty_data_set(fs, monkeypatch):
    def down(*args, **options):
        raise NoTracker("no tracker answers")

    monkeypatch.setattr(TrackerClient, "call", down)
    for call in (fs.exists, fs.isdir, fs.isfile, fs.find, fs.glob):
        with pytest.raises(ConnectionError, match="no tracker answers"):
            call("sets/x")


def test_get_keeps_the_mode_of_the_local_file(fs, tree, tmp_path):
    (local := tmp_path / "private").touch(0o400)
    fs.get_file(f"{tree}/a/b/data", local)
    assert (local.read_bytes(), local.stat().st_mode & 0o777) == (DATA, 0o400)


def test_a_failed_get_keeps_the_local_file(trackers, giver, tree, tmp_path):
    fs, local = file_system(trackers), tmp_path / "out/data"
    fs.get_file(f"{tree}/a/b/data", local)
    fs.names.stall_timeout_s = 0.1  # the listing is known, so it is the fetch that fails
    giver.close()
    with pytest.raises(ConnectionError):
        fs.get_file(f"{tree}/a/b/data", local)
    assert list(local.parent.iterdir()) == [local]
    assert local.read_bytes() == DATA


def test_duckdb_sees_each_version_of_a_tag(trackers, giver, name, tmp_path):
    duckdb, fs = pytest.importorskip("duckdb"), file_system(trackers)
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as db:
        db.register_filesystem(fs)
        db.sql("set parquet_metadata_cache = true")
        for number in (1, 2):  # files of the same size, within a second
            (top := tmp_path / f"v{number}/day=7").mkdir(parents=True)
            for file in ("a.parquet", "b.parquet", "c.csv"):
                db.sql(f"copy (select {number} as n) to '{top / file}'")
            giver.share(top.parent, name, replace=True)
        for version in (1, 2, 1):
            giver.client.tag(name, "stable", version)
            fs.invalidate_cache()
            for files, count in (("day=7/a.parquet", 1), ("**/*.parquet", 2), ("*/c.csv", 1)):
                rows = db.sql(f"select n, day from 'p2p://{name}@stable/{files}'").fetchall()
                assert rows == [(version, 7)] * count
        with pytest.raises(duckdb.IOException, match="No files found"):
            db.sql(f"from 'p2p://{name}/no.parquet'")
    fs.close()


def test_a_time_stands_for_the_version(fs, giver, tree, tmp_path):
    first = fs.modified(f"p2p://{tree}/a/empty")
    assert first == fs.created(f"{tree}@v1/a") == fs.modified(tree)
    assert 1980 < first.year < 2016
    (tmp_path / "other").write_text("other")
    giver.share(tmp_path / "other", tree, replace=True)
    assert fs.modified(f"{tree}@v2") != first
    with pytest.raises(FileNotFoundError):
        fs.modified(f"{tree}@v1/no")


def test_small_files_share_their_look_ups_and_one_download(fs, giver, name, tmp_path, monkeypatch):
    files = {f"{number}.jpg": DATA[number : number + 2000] for number in range(50)}
    for group in ("cats", "dogs"):
        (tmp_path / "set" / group).mkdir(parents=True)
        for path, data in files.items():
            (tmp_path / "set" / group / path).write_bytes(group.encode() + data)
    giver.share(tmp_path / "set", name)
    downloads, lookups, start, lookup = [], [], Download.__init__, TrackerClient.lookup
    monkeypatch.setattr(
        Download, "__init__", lambda *given, **more: downloads.append(start(*given, **more))
    )
    monkeypatch.setattr(
        TrackerClient, "lookup", lambda *given, **more: lookups.append(1) or lookup(*given, **more)
    )
    fs.get(f"{name}/cats", str(tmp_path / "got"), recursive=True)
    assert {one.name: one.read_bytes()[4:] for one in (tmp_path / "got").iterdir()} == files
    assert len(downloads) <= 2
    assert len(lookups) < 10
    assert giver.bytes_served < 60 * 2000


def test_get_copies_in_order_across_batches(fs, tree, tmp_path, monkeypatch):
    monkeypatch.setattr("peer.gateways.fsspec.filesystem.BATCH_FILES", 3)
    monkeypatch.setattr("peer.gateways.fsspec.filesystem.BATCH_BYTES", 100)
    paths = ["ü [1]@2x.txt", "a/b/data", "void", "a/empty", "link/data", "no", "a/empty"]
    targets, progress = [tmp_path / f"{n}" for n in range(len(paths))], fsspec.Callback()
    with pytest.raises(FileNotFoundError, match="no file 'no'"):
        fs.get([f"{tree}/{one}" for one in paths], [*map(str, targets)], callback=progress)
    copied = [one.read_bytes() if one.is_file() else one.exists() for one in targets]
    assert copied == [b"one\ntwo\n", DATA, True, b"", DATA, False, False]
    assert progress.size == len(paths)


def test_the_longest_name_is_meant_also_after_a_listing(fs, giver, tree, tmp_path):
    (tmp_path / "own").write_text("own")
    giver.share(tmp_path / "own", f"{tree}/a/empty")
    assert fs.ls(tree)
    assert fs.cat(f"{tree}/a/empty") == b"own"


def test_an_open_file_stays_at_its_version(trackers, giver, name, tmp_path):
    fs = file_system(trackers, listings_expiry_time=None)
    (tmp_path / "old").write_bytes(b"old bytes")
    (tmp_path / "new").write_bytes(b"new")
    giver.share(tmp_path / "old", name)
    with fs.open(name) as file:
        key = fs.ukey(name)
        giver.share(tmp_path / "new", name, replace=True)
        assert fs.cat(name) == b"old bytes"
        fs.invalidate_cache()
        assert (fs.cat(name), fs.ukey(name) == key) == (b"new", False)
        assert file.read(4) == b"old "
        with pickle.loads(pickle.dumps(file)) as copy:  # noqa: S301
            assert copy.read() == b"bytes"


@pytest.mark.parametrize("inside", ["", "/t.parquet"])
def test_a_column_costs_far_less_than_its_file(host, giver, name, tmp_path, inside):
    pandas, parquet = pytest.importorskip("pandas"), pytest.importorskip("pyarrow.parquet")
    numbers = pytest.importorskip("numpy").random.default_rng(1)
    table = pandas.DataFrame({f"c{n}": numbers.random(100_000) for n in range(30)})
    (tmp_path / "d").mkdir()
    table.to_parquet(source := tmp_path / "d/t.parquet", use_dictionary=False)
    giver.share(source.parent if inside else source, name)
    host.prepare(name)
    if host.stored:  # a sender counts bytes after they have left
        wait_until(lambda: giver.bytes_served >= source.stat().st_size, "all bytes are counted")
    limit = 0 if host.stored else source.stat().st_size // 5
    before = giver.bytes_served
    url = f"p2p://{name}{inside}"
    read = pandas.read_parquet(url, columns=["c7"], storage_options=host.options)
    assert read.equals(table[["c7"]])
    assert giver.bytes_served - before <= limit
    before = giver.bytes_served
    read = parquet.read_table(name, columns=["c9"], filesystem=file_system(**host.options))
    assert read.to_pandas().equals(table[["c9"]])
    assert giver.bytes_served - before <= limit


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_worker_and_its_parent_both_read(host, tree):
    host.prepare(tree)
    fs, path = file_system(**host.options), f"{tree}/a/b/data"

    def work():
        assert file.read(1_000_000) == DATA[10:1_000_010]
        assert fs.cat_file(path, -5) == DATA[-5:]
        file.close()

    with fs.open(path) as file:
        assert file.read(10) == DATA[:10]
        worker = multiprocessing.get_context("fork").Process(target=work, daemon=True)
        worker.start()
        worker.join(60)
        assert worker.exitcode == 0
        assert file.read() == DATA[10:]


def test_a_pickled_file_system_works_in_another_process(fs, tree, tmp_path):
    fs.ls(tree)
    code = "import pickle, sys; fs, p = pickle.load(sys.stdin.buffer); print(fs.open(p).read(4))"
    (temporary := tmp_path / "tmp").mkdir()
    done = subprocess.run(
        [sys.executable, "-c", code],
        input=pickle.dumps((fs, f"{tree}/a/b/data")),
        env={**os.environ, "TMPDIR": str(temporary)},
        capture_output=True,
        timeout=60,
        check=False,
    )
    assert (done.stdout.decode(), done.stderr) == (f"{DATA[:4]}\n", b"")
    assert not any(temporary.iterdir())


@pytest.mark.filterwarnings("ignore:unclosed file .*/cache/:ResourceWarning")  # of blockcache
@pytest.mark.parametrize("cache", ["simplecache", "blockcache"])
def test_behind_the_caches_of_fsspec(trackers, tree, tmp_path, cache):
    options = {
        "p2p": {"trackers": ",".join(trackers), "agent": False, "skip_instance_cache": True},
        cache: {"cache_storage": str(tmp_path / "cache"), "skip_instance_cache": True},
    }
    with fsspec.open(f"{cache}::p2p://{tree}/a/b/data", **options) as file:
        file.seek(-100_000, io.SEEK_END)
        assert file.read() == DATA[-100_000:]


@pytest.mark.parametrize("kind", ["p2p://", "p2p:// text", "peer.open", "peer.open text"])
def test_the_collector_closes_a_file_under_a_lock_of_its_download(
    kind, fs, tree, tmp_path, monkeypatch
):
    lock, could_lock, cancel = threading.Lock(), [], Download.cancel

    def cancel_under_lock(download):
        could_lock.append(locked := lock.acquire(timeout=60))
        if locked:
            lock.release()
        cancel(download)

    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr("peer.reading.file.GRACE_S", 0)
    monkeypatch.setattr(Download, "cancel", cancel_under_lock)
    if kind.startswith("p2p://"):
        file = fs.open(f"{tree}/a/b/data")
    else:
        file = fs.names.peer.open(tree, "a/b/data", on_demand=True)
    assert file.read(10) == DATA[:10]
    assert list(tmp_path.glob("p2p-scratch-*"))
    could_lock.clear()
    cycle = [io.TextIOWrapper(file) if kind.endswith("text") else file]
    cycle.append(cycle)
    with lock:
        del file, cycle
        gc.collect()
    wait_until(lambda: not list(tmp_path.glob("p2p-scratch-*")), "its data is removed")
    assert set(could_lock) == {True}


@pytest.mark.parametrize("cache", ["simplecache", "filecache", "blockcache"])
@pytest.mark.filterwarnings("ignore:unclosed file .*/cache/:ResourceWarning")  # of blockcache
def test_the_caches_of_fsspec_read_a_file_twice(trackers, giver, tmp_path, cache):
    (tmp_path / "a").write_bytes(DATA)
    giver.share(tmp_path / "a", "a")
    options = {"p2p": {"trackers": trackers}, cache: {"cache_storage": str(tmp_path / "cache")}}
    for start in (2_000_000, 0):
        with fsspec.open(f"{cache}::p2p://a@v1", **options) as file:
            file.seek(start)
            assert file.read() == DATA[start:]
    cached, path = fsspec.core.url_to_fs(f"{cache}::p2p://a", **options)
    assert (cached.cat(path), cached.cat_file(path, 5, 9)) == (DATA, DATA[5:9])


@pytest.mark.parametrize("cache", ["filecache", "blockcache"])
@pytest.mark.filterwarnings("ignore:unclosed file .*/cache/:ResourceWarning")  # of blockcache
def test_a_cache_that_checks_its_files_notices_a_new_version(fs, giver, tmp_path, cache):
    cached = fsspec.filesystem(
        cache, fs=fs, cache_storage=str(tmp_path / "cache"), check_files=True
    )
    for text in ("one", "two"):
        (tmp_path / text).write_text(text)
        giver.share(tmp_path / text, "a", replace=True)
        fs.invalidate_cache()
        with cached.open("a") as file:
            assert file.read() == text.encode()


ARRAYS = """
import sys, peer, xarray, zarr
top, *trackers = sys.argv[1:]
data = xarray.Dataset({"x": ("n", [0] * 10 + [*range(90)])})
data.to_zarr(top, encoding={"x": {"chunks": (10,)}})
with peer.share(top, "sets/a", trackers=trackers):
    options = {"storage_options": {"trackers": trackers}}
    assert zarr.open("p2p://sets/a@v1", mode="r", **options)["x"][:].sum() == sum(range(90))
    for listed in (True, False):
        assert xarray.open_zarr("p2p://sets/a", consolidated=listed, **options).equals(data)
"""


@pytest.mark.skipif(not (find_spec("zarr") and find_spec("xarray")), reason="needs '.[loaders]'")
def test_zarr_and_xarray_open_a_url(trackers, tmp_path):
    subprocess.run([sys.executable, "-c", ARRAYS, tmp_path / "array", *trackers], check=True)
