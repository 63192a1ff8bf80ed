"""A load whose version is dropped fails, and the next one gets the present version."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection

import pytest
from gateways.adapters import ANY_PORT, site_in
from waiting import LIMIT_S

from peer.gateways.reader import AgentReader
from peer.gateways.s3.options import S3Options
from peer.transfer.download.errors import NoSource
from tracker_raft.client.swarm_client import SwarmClient

pytestmark = pytest.mark.full


@pytest.fixture
def site(tmp_path, monkeypatch):
    with site_in(tmp_path, monkeypatch) as site:
        site.publish("d", {"a": b"11", "b": b"11"}, "t")
        yield site


def replace_version(site, *, is_served=False):
    old = site.trackers.lookup("d@v1").content
    site.publish("d", {"a": b"22", "b": b"22"}, "t")
    site.trackers.remove("d@v1")
    for one in () if is_served else site.trackers.peers(old).peers:
        SwarmClient(site.trackers).leave(one.peer, old)


def file_system(site):
    fsspec = pytest.importorskip("fsspec")
    made = fsspec.filesystem("p2p", agent=site.socket, skip_instance_cache=True)
    site.ends.callback(made.close)
    return made


def test_a_scan_goes_on_while_a_peer_serves_its_dropped_version(site):
    fs = file_system(site)
    assert fs.cat_file("d@t/a") == b"11"
    replace_version(site, is_served=True)
    fs.names._lookups.clear()
    assert fs.cat_file("d@t/b") == b"11"


def test_each_thread_of_a_scan_fails_once_and_a_new_thread_does_not(site):
    fs = file_system(site)
    with ThreadPoolExecutor(1) as one, ThreadPoolExecutor(1) as two:
        assert {pool.submit(fs.cat_file, "d@t/a").result() for pool in (one, two)} == {b"11"}
        replace_version(site)
        fs.names._lookups.clear()
        for pool in one, two:
            with pytest.raises(OSError, match="was dropped"):
                pool.submit(fs.cat_file, "d@t/b").result()
            assert fs.cat_file("d@t/b") == pool.submit(fs.cat_file, "d@t/b").result() == b"22"


def test_an_open_file_fails_and_the_next_open_resolves_the_name_again(site, monkeypatch):
    def no_source(*_, **__):
        raise NoSource("no peer")

    fs = file_system(site)
    with fs.open("d@t/a") as file:
        replace_version(site)
        with monkeypatch.context() as patch, pytest.raises(OSError, match="was dropped"):
            patch.setattr(AgentReader, "open", no_source)
            file.read()
        assert fs.cat_file("d@t/a") == b"22"


def test_a_copy_of_several_files_does_not_hide_the_failure(site, tmp_path):
    fs = file_system(site)
    fs.ls("d@t")
    replace_version(site)
    fs.names._lookups.clear()
    with pytest.raises(OSError, match="was dropped"):
        fs.get(["d@t/a", "d@t/b"], [str(tmp_path / "a"), str(tmp_path / "b")])


@pytest.mark.parametrize("is_stored", [False, True])
def test_an_s3_load_ends_with_its_version_and_continues_no_file(site, monkeypatch, is_stored):
    def get(path, start=0):
        with closing(HTTPConnection(address, timeout=LIMIT_S)) as connection:
            connection.request("GET", f"/p2p/d@t/{path}", headers={"Range": f"bytes={start}-"})
            with connection.getresponse() as reply:
                return reply.read() if reply.status == 206 else reply.status

    address = site.start_agent(s3=S3Options(ANY_PORT)).s3.endpoint.removeprefix("http://")
    site.keep("d@t")
    assert get("a") == get("b") == b"11"
    replace_version(site)
    if is_stored:
        assert get("b") == b"11"
    else:
        monkeypatch.setattr(AgentReader, "is_stored", lambda *_: False)
        assert [get("a"), get("a"), get("b", 1), get("b", 1)] == [410, b"22", 410, b"2"]
