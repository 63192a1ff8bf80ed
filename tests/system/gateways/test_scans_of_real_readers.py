"""pandas, DuckDB and PyTorch read one version in their threads and workers while the tag moves."""

import subprocess
import sys
import textwrap
from importlib.util import find_spec

import pytest

from tracker_raft.testing import ChaosCluster

pytestmark = [pytest.mark.full, pytest.mark.seconds(15)]

BEGINNING = """
import multiprocessing, pathlib, sys, threading
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
import fsspec, peer
from peer.gateways.fsspec import names

name, host = sys.argv[1], peer.Peer(agent=False)
for version in (1, 2):
    (top := pathlib.Path(f"v{version}")).mkdir()
    for part in range(8):
        (top / f"{part}.csv").write_text(f"n\\n{version}\\n")
    host.share(top, name, replace=True)
host.client.tag(name, "t", 1)
urls = [f"p2p://{name}@t/{part}.csv" for part in range(8)]
names.Names._known = lambda *_: None  # as if each look-up had expired

def move():
    host.client.tag(name, "t", 2)

def read(url):
    with fsspec.open(url) as file:
        return int(file.read().split()[1])
"""
ENDING = """
assert {*seen} == {1} and len(seen) == 8, seen
fsspec.filesystem("p2p").invalidate_cache()
with ThreadPoolExecutor(1) as pool:
    assert pool.submit(read, urls[0]).result() == 2
host.close()
"""
READERS = {
    "pandas": """
        import pandas
        def first(url):
            return pandas.read_csv(url).n[0]
        with ThreadPoolExecutor(3) as pool:
            pool.submit(first, urls[0]).result()
            move()
            seen = [*pool.map(first, urls[:4])]
        with ProcessPoolExecutor(2, multiprocessing.get_context("fork")) as pool:
            seen += pool.map(first, urls[4:])
    """,
    "duckdb": """
        import duckdb
        def query(urls):
            with duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 4}) as db:
                db.register_filesystem(fsspec.filesystem("p2p"))
                return [n for (n,) in db.sql(f"select n from read_csv({urls})").fetchall()]
        read(urls[0])
        move()
        with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
            seen = pool.submit(query, urls[4:]).result()
        with ThreadPoolExecutor(1) as pool:
            seen += pool.submit(query, urls[:4]).result()
    """,
    "torch": """
        from torch.utils.data import DataLoader
        class Parts:
            def __len__(self):
                return 4
            def __getitem__(self, at):
                return read(urls[at])
        fsspec.filesystem("p2p").ls(f"{name}@t")
        loader = DataLoader(Parts(), batch_size=None, num_workers=2, multiprocessing_context="fork")
        seen = [*loader]
        move()
        seen += loader
    """,
    "threading": """
        read(urls[0])
        move()
        together = threading.Barrier(32)
        def read_together(url):
            together.wait()
            return read(url), fsspec.filesystem("p2p").names.peer
        with ThreadPoolExecutor(32) as pool:
            seen, peers = zip(*pool.map(read_together, urls * 4))
        assert len({*peers}) == 1 and {*seen} == {1}
        seen = seen[:8]
    """,
}


@pytest.fixture(scope="module")
def cluster():
    with ChaosCluster.up(1) as cluster:
        yield cluster


@pytest.mark.parametrize("library", READERS)
def test_all_threads_and_forked_workers_read_one_version(library, cluster, own_machine, tmp_path):
    if not (find_spec(library) and find_spec("fsspec")):
        pytest.skip(f"install {library} and fsspec")
    code = BEGINNING + textwrap.dedent(READERS[library]) + ENDING
    with cluster.as_default():
        subprocess.run([sys.executable, "-c", code, library], cwd=tmp_path, check=True, timeout=200)
