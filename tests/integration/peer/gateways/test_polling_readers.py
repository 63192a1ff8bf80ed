"""A program that polls one object gets its new version, and a load keeps the old one."""

from contextlib import closing, suppress

import pytest
from gateways.adapters import ANY_PORT, site_in
from waiting import wait_until

from peer.assembly.fetching_peer import parts_of
from peer.fetching import resolver
from peer.gateways import lookups, polls
from peer.gateways.s3.options import S3Options

pytestmark = pytest.mark.full
OLD, NEW = b"old", b"newer"
KEY = "d@t/a"


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setattr(polls, "OUTDATED_S", 0)
    monkeypatch.setattr(polls, "POLL_S", 0)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with site_in(tmp_path, monkeypatch) as site:
        site.publish("d", {"a": OLD, "b": OLD}, "t")
        site.endpoint = site.start_agent(s3=S3Options(ANY_PORT)).s3.endpoint
        site.keep("d@t")
        yield site


def release(site):
    site.publish("d", {"a": NEW, "b": NEW}, "t")


class Boto:
    def __init__(self, site):
        keys = {"aws_access_key_id": "p2p", "aws_secret_access_key": "unchecked"}
        self.s3 = pytest.importorskip("boto3").client(
            "s3", endpoint_url=site.endpoint, region_name="us-east-1", **keys
        )
        site.ends.callback(self.s3.close)
        self._tag, self._data = '""', b""

    def get(self, key=KEY, **options):
        reply = self.s3.get_object(Bucket="p2p", Key=key, **options)
        with closing(reply["Body"]) as body:
            self._tag, self._data = reply["ETag"], body.read()
        return self._data

    def head_and_get(self):
        return self.get(IfMatch=self.s3.head_object(Bucket="p2p", Key=KEY)["ETag"])

    def head_until_changed(self):
        is_same = self.s3.head_object(Bucket="p2p", Key=KEY)["ETag"] == self._tag
        return self._data if is_same else self.get()

    def get_if_changed(self):
        with suppress(self.s3.exceptions.ClientError):
            self.get(IfNoneMatch=self._tag)
        return self._data

    def get_if_same(self):
        return self.get(IfMatch=self._tag) if self._data else self.get()

    def get_range_of_all(self):
        return self.get(Range="bytes=0-")


def p2p(site):
    fs = pytest.importorskip("fsspec").filesystem(
        "p2p", agent=site.socket, skip_instance_cache=True
    )
    site.ends.callback(fs.close)
    fs.names._expiry_s = 0
    return fs, KEY


def s3fs(site):
    fs = pytest.importorskip("s3fs").S3FileSystem(
        key="p2p", secret="unchecked", endpoint_url=site.endpoint, skip_instance_cache=True
    )
    site.ends.callback(lambda: fs.close_session(fs.loop, fs.s3))
    return fs, f"p2p/{KEY}"


def sees_the_release(site, poll):
    assert poll() == OLD
    release(site)
    seen = set()
    wait_until(lambda: seen.add(poll()) or NEW in seen, "the new version is read")
    return seen <= {OLD, NEW}


def misses_the_release(site, poll):
    assert poll() == OLD
    release(site)
    return {poll() for _ in range(5)} == {OLD}


@pytest.mark.parametrize(
    "way", [Boto.get, Boto.head_and_get, Boto.head_until_changed, Boto.get_if_changed]
)
def test_an_s3_client_that_polls_sees_a_release(site, way):
    client = Boto(site)
    assert sees_the_release(site, lambda: way(client))


@pytest.mark.parametrize("way", [Boto.get_if_same, Boto.get_range_of_all])
def test_a_range_and_a_condition_keep_their_version(site, way):
    client = Boto(site)
    assert misses_the_release(site, lambda: way(client))


@pytest.mark.parametrize(
    "before",
    [
        lambda client: client.get("d@t/b"),
        lambda client: client.get(Range="bytes=1-"),
        lambda client: client.s3.list_objects_v2(Bucket="p2p", Prefix="d@t/"),
    ],
    ids=["another file", "a part", "a listing"],
)
def test_an_s3_load_keeps_its_version(site, before):
    before(client := Boto(site))
    assert misses_the_release(site, client.get)


@pytest.mark.parametrize(
    "way",
    [lambda fs, path: fs.cat(path), lambda fs, path: fs.open(path).read()],
    ids=["cat", "open"],
)
@pytest.mark.parametrize("system", [p2p, s3fs])
def test_a_file_system_that_polls_sees_a_release(site, system, way):
    fs, path = system(site)
    assert sees_the_release(site, lambda: way(fs, path))


@pytest.mark.parametrize(
    "before",
    [
        lambda fs: fs.cat("d@t/b"),
        lambda fs: fs.cat_file(KEY, 0, 1),
        lambda fs: fs.ls("d@t"),
        lambda fs: fs.open(KEY),
    ],
    ids=["another file", "a part", "a listing", "an open file"],
)
def test_a_scan_keeps_its_version(site, before):
    fs, path = p2p(site)
    _kept = before(fs)
    assert misses_the_release(site, lambda: fs.cat(path))


def test_ranges_and_directories_of_fsspec_keep_their_version(site):
    fs, path = p2p(site)
    assert misses_the_release(site, lambda: fs.cat_file(path, 0, 100))
    fs.invalidate_cache()
    before = fs.info("d@t")
    site.publish("d", {"c": b""}, "t")
    assert [fs.info("d@t") for _ in range(3)] == [before] * 3


@pytest.mark.parametrize("is_s3", [False, True])
def test_a_poller_does_not_go_back_to_a_cached_resolution(site, monkeypatch, is_s3):
    fs, path = p2p(site)
    poll = Boto(site).head_until_changed if is_s3 else lambda: fs.info(path)["size"]
    first, stored = poll(), parts_of(site.peer).host.binding("d@t")
    release(site)
    wait_until(lambda: poll() != first, "the new version is seen")
    site.keep("d@t")
    for host in (parts_of(site.peer).host, parts_of(fs.names.peer).host):
        monkeypatch.setattr(host, "binding", {"d@t": stored}.get)
    site.trackers.away = True
    assert first not in [poll() for _ in range(5)]


def test_only_a_new_s3_load_waits_for_silent_trackers(site, monkeypatch):
    def lookup(name, deadline_s=None):
        limits.append(deadline_s or resolver.SILENCE_S)
        return usual(name)

    client, limits, usual = Boto(site), [], site.trackers.lookup
    monkeypatch.setattr(site.trackers, "lookup", lookup)
    monkeypatch.setattr(site.trackers, "config", type(site.trackers.config)(deadline_s=3600))
    client.get()
    assert max(limits) > lookups.HURRIED_S
    limits.clear()
    site.trackers.away = True
    assert client.get("d@t/b") == OLD
    assert max(limits) < lookups.HURRIED_S
