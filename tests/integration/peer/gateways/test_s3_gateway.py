"""The S3 gateway over plain HTTP. What all gateways share is in ``test_gateway_contract.py``."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from copy import replace
from email.utils import formatdate, parsedate_to_datetime
from http.client import HTTPConnection
from urllib.parse import quote, unquote_plus, urlencode
from xml.etree import ElementTree

import pytest
from gateways.adapters import ANY_PORT, Fsspec, site_in
from peer_world import Gate, send_only_for_readers
from waiting import LIMIT_S, wait_until

from peer.assembly.fetching_peer import parts_of
from peer.gateways import holds
from peer.gateways.reader import AgentReader
from peer.gateways.s3 import bucket
from peer.gateways.s3.options import S3Options
from peer.transfer.download.errors import NoSource

DATA = random.Random(3).randbytes(3_000_000)
FILES = {"config": b"one", "weights": DATA}


def parsed(body):
    return ElementTree.fromstring(body)


class Client:
    def __init__(self, site):
        self.gateway = site.start_agent(s3=S3Options(ANY_PORT, ["open/a"])).s3
        self.address = self.gateway.endpoint.removeprefix("http://")

    def ask(self, target, method="GET", body=None, load="p2p", **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers["Authorization"] = f"AWS4-HMAC-SHA256 Credential={load}/2026/s3, Signature=0"
        with closing(HTTPConnection(self.address, timeout=LIMIT_S)) as connection:
            connection.request(method, target, body, headers)
            with connection.getresponse() as reply:
                reply.data = reply.read()
                return reply

    def read(self, key, **options):
        reply = self.ask(quote(f"/p2p/{key}"), **options)
        assert reply.status in (200, 206), reply.data
        return reply.data

    def error(self, target, *arguments, **options):
        reply = self.ask(target, *arguments, **options)
        return reply.status, parsed(reply.data).findtext("Code")

    def listed(self, prefix="", delimiter="", limit=1000, v2=True, after=""):
        """The keys and common prefixes of all pages."""
        query = {"prefix": prefix, "delimiter": delimiter, "max-keys": limit}
        query |= {"list-type": 2, "start-after": after} if v2 else {"marker": after}
        found = []
        while True:
            reply = self.ask(f"/p2p?encoding-type=url&{urlencode(query)}")
            assert reply.status == 200, reply.data
            page = parsed(reply.data)
            keys = page.findall("{*}Contents/{*}Key") + page.findall("{*}CommonPrefixes/{*}Prefix")
            assert len(keys) <= limit
            found += sorted(unquote_plus(one.text) for one in keys)
            if page.findtext("{*}IsTruncated") == "false":
                return found
            if v2:
                query["continuation-token"] = page.findtext("{*}NextContinuationToken")
            else:
                query["marker"] = unquote_plus(page.findtext("{*}NextMarker"))


@pytest.fixture
def site(tmp_path, monkeypatch):
    with site_in(tmp_path, monkeypatch) as site:
        yield site


@pytest.fixture
def s3(site):
    return Client(site)


@pytest.mark.full
def test_listings_equal_those_of_a_sorted_list_of_keys(site, s3, monkeypatch):
    monkeypatch.setattr(bucket, "KEYS_MAX", 2)
    tree = dict.fromkeys(("a", "a.b", "b-c", "b/c", "b/d-e/f", "é +%41"), b"x")
    names = {"a": tree, "a-b": b"1", "a.c": tree, "a/z": b"2", "a0": b"", "t/u/v": tree}
    names |= {"t/u/w": b"3", "t/u/x": b"4", "t/u0": b"5", "t-": b"6"}
    keys = []
    for name, files in names.items():
        site.publish(name, files)
        keys += [f"{name}/{path}" for path in files] if files is tree else [name]
    draw = random.Random(1)
    for number in range(80):
        prefix, after = (draw.choice(keys)[: draw.randrange(most)] for most in (7, 12))
        prefix, after = prefix * (number % 4 > 0), after * (number % 3 == 0)
        delimiter = draw.choice(["", "/", "/", "-", "/b"])
        parts = [key[len(prefix) :] for key in keys if key.startswith(prefix)]
        grouped = {"".join(one.partition(delimiter)[:2]) if delimiter else one for one in parts}
        expected = sorted(prefix + one for one in grouped if prefix + one > after)
        case = prefix, delimiter, draw.choice([1, 3, 1000]), draw.random() < 0.5, after
        assert s3.listed(*case) == expected, case


def test_tags_versions_and_ids_are_listed_when_asked_for(site, s3):
    content = site.publish("m", {"a": b"1"}, "stable").record.content.hex()
    site.publish("m", b"2")
    assert s3.listed() == ["m"]
    assert s3.listed("m@", "/") == ["m@stable/", "m@v1/", "m@v2"]
    assert s3.listed("m@stable") == ["m@stable/a"]
    assert s3.listed(f"{content}/") == [f"{content}/a"]
    assert s3.read(f"{content}/a") == b"1"
    for prefix in ("n", "n@", "m@v1//", "/", "\x01", "x" * 600, "m@v1/../"):
        assert s3.listed(prefix) == []


def test_names_and_versions_are_listed_without_their_peers(site, s3, monkeypatch):
    site.publish("m", {"a": b"1"}, "old")
    site.publish("m", b"22")
    site.publish("no-bytes", {"a": b""})
    site.publish("nothing", b"")
    monkeypatch.setattr("peer.gateways.reader.AgentReader.index", None)
    assert s3.listed("", "/") == ["m", "no-bytes/", "nothing"]
    assert s3.listed("m@", "/") == ["m@old/", "m@v1/", "m@v2"]
    assert Fsspec(site).files("nothing") == {"nothing": 0}


def test_a_listed_file_keeps_its_size_during_a_load(site, s3, monkeypatch):
    def size():
        return parsed(s3.ask("/p2p?prefix=m@stable").data).findtext("{*}Contents/{*}Size")

    monkeypatch.setattr(holds, "PAUSE_S", 10 * LIMIT_S)
    site.publish("m", b"1", "stable")
    assert size() == "1"
    site.publish("m", b"22", "stable")
    assert (size(), s3.read("m@stable")) == ("1", b"1")


def test_a_listing_with_the_bucket_in_the_host_name_fails(s3):
    for query in ("list-type=2&prefix=m/", "encoding-type=url", "delimiter=/", "location"):
        assert s3.error(f"/?{query}", Host="p2p.localhost") == (404, "NoSuchBucket")
    for query in ("", "x-id=ListBuckets&max-buckets=9&prefix=p"):
        assert parsed(s3.ask(f"/?{query}").data).findtext(".//{*}Name") == "p2p"


def test_an_etag_needs_no_quotes(site, s3):
    def statuses(tag):
        conditions = "If_Match", "If_None_Match", "If_Range"
        return [s3.ask("/p2p/m", Range="bytes=1-", **{one: tag}).status for one in conditions]

    site.publish("m", b"one")
    tag = s3.ask("/p2p/m", "HEAD").headers["ETag"]
    assert statuses(tag.strip('"')) == statuses(tag) == [206, 304, 206]
    assert statuses(tag.strip('"') + "0") == [412, 206, 200]
    assert statuses("*") == [206, 304, 200]


def test_names_stay_text(site, s3):
    site.publish("m", {"<a>&amp;\r\n": b"1"})
    assert parsed(s3.ask("/p2p").data).findtext("{*}Contents/{*}Key") == "m/<a>&amp;\r\n"
    missing = parsed(s3.ask(quote("/p2p/m/</Error>&\x01")).data)
    assert missing.findtext("Code") == "NoSuchKey"
    assert missing.findtext("Resource") == "/p2p/m/</Error>&\ufffd"


def test_errors_have_the_codes_of_s3(site, s3):
    site.publish("m", FILES)
    for target in ("m", "m/", "m//config", "m/x/../config", "m@/config", "no"):
        assert s3.error(f"/p2p/{target}") == (404, "NoSuchKey")
    assert s3.error("/other/m/config") == (404, "NoSuchBucket")
    for query in ("max-keys=-1", "encoding-type=x", "list-type=2&continuation-token=%C3%A9"):
        assert s3.error(f"/p2p?{query}") == (400, "InvalidArgument")
    for target in ("?versions", "/m/config?acl", "?partNumber=1", "/m/config?versionId=1"):
        assert s3.error(f"/p2p{target}") == (501, "NotImplemented")
    for method in ("PUT", "POST", "DELETE"):
        assert s3.error("/p2p/m/config", method, bytes(100_000)) == (403, "AccessDenied")
    assert s3.error("/p2p/m/config", Range="bytes=3-") == (416, "InvalidRange")
    assert s3.error("/p2p/m/config", If_Match='"x"') == (412, "PreconditionFailed")
    assert s3.ask("/p2p/m/weights", "HEAD").headers["Content-Length"] == str(len(DATA))
    assert site.giver.bytes_served < 10_000
    site.trackers.away = True
    assert s3.error("/p2p") == (503, "ServiceUnavailable")


def test_every_object_has_one_part(site, s3):
    site.publish("m", {"config": b"one", "empty": b""})
    for method, data in ("GET", b"one"), ("HEAD", b""):
        reply = s3.ask("/p2p/m/config?partNumber=1", method)
        assert (reply.status, reply.data) == (206, data)
        assert reply.headers["Content-Range"] == "bytes 0-2/3"
        assert reply.headers["x-amz-mp-parts-count"] == "1"
    empty = s3.ask("/p2p/m/empty?partNumber=1")
    assert (empty.status, empty.headers["Content-Length"]) == (200, "0")
    assert s3.error("/p2p/m/config?partNumber=2") == (416, "InvalidPartNumber")
    assert s3.error("/p2p/m/config?partNumber=1", Range="bytes=1-") == (400, "InvalidRequest")
    for number in ("", "0", "-1", "x", "10001"):
        assert s3.error(f"/p2p/m/config?partNumber={number}") == (400, "InvalidArgument")


def test_the_refusal_of_a_range_has_the_size_of_the_object(site, s3):
    site.publish("m", {"config": b"one", "empty": b""})
    for path, size in ("config", "3"), ("empty", "0"):
        reply = s3.ask(f"/p2p/m/{path}", Range=f"bytes={size}-99")
        assert (reply.status, parsed(reply.data).findtext("ActualObjectSize")) == (416, size)


def test_parameters_replace_the_headers_of_a_success(site, s3):
    site.publish("m", b"one")
    wanted = {"Content-Type": "text/html", "Cache-Control": "max-age=9", "Expires": "0"}
    wanted |= {"Content-Disposition": 'inline; filename="a b"'}
    wanted |= {"Content-Language": "eo", "Content-Encoding": "identity"}
    query = urlencode({f"response-{name.lower()}": value for name, value in wanted.items()})
    for method, data in ("GET", b"one"), ("HEAD", b""):
        reply = s3.ask(f"/p2p/m?{query}", method)
        assert reply.data == data
        assert {name: ", ".join(reply.headers.get_all(name)) for name in wanted} == wanted
        assert "sandbox" in reply.headers.get_all("Content-Security-Policy")
    assert s3.ask(f"/p2p/m?{query}", If_Match='"x"').headers["Content-Type"] == "application/xml"
    for value in ("a%0D%0AX:%20y", "%00", "%E2%82%AC"):
        assert s3.error(f"/p2p/m?response-expires={value}") == (400, "InvalidArgument")


def test_a_listing_has_the_optional_elements_of_s3(site, s3):
    def text(query, path):
        return parsed(s3.ask(f"/p2p?{query}").data).findtext(path)

    site.publish("m", b"one")
    queries = "", "list-type=2&fetch-owner=true", "list-type=2"
    assert [text(one, ".//{*}Owner/{*}ID") for one in queries] == ["p2p", "p2p", None]
    queries = "list-type=2&continuation-token=", "list-type=2"
    assert [text(one, "{*}ContinuationToken") for one in queries] == ["", None]


def test_any_text_is_a_marker(site, s3):
    site.publish("a", {"f": b"1"})
    site.publish("b", b"2")
    for after in ("\n", "a", "a\n", "a-" + "é" * 400):
        assert s3.listed(after=after) == ["a/f", "b"]
        assert s3.listed("a", after=after, v2=False) == ["a/f"]
    assert s3.listed(after="a" * 900) == ["b"]


@pytest.mark.full
def test_a_longer_name_hides_the_files_at_its_place(site, s3):
    hidden = "dir/both", "dir/only", "file/a", "leaf", "dir@v1/a"
    site.publish("m", dict.fromkeys((*hidden, "dir2/a", "dir@other/a"), b"1"))
    site.publish("m/dir", {"both": b"22"})
    site.publish("m/file", b"22")
    site.publish("m/leaf", {"a": b"22"})
    keys = ["m/dir/both", "m/dir2/a", "m/dir@other/a", "m/file", "m/leaf/a"]
    assert s3.listed() == s3.listed("m/", limit=1) == keys
    assert [s3.read(key) for key in keys] == [b"22", b"1", b"1", b"22", b"22"]
    assert s3.listed("m/", "/") == ["m/dir/", "m/dir2/", "m/dir@other/", "m/file", "m/leaf/"]
    assert {f"m@v1/{path}" for path in hidden} < set(s3.listed("m@v1/"))


@pytest.mark.full
def test_a_name_without_a_source_fails_each_listing_that_needs_it(site, s3, monkeypatch):
    def list_files(request):
        if request.name == lost:
            raise NoSource("no peer sent anything")
        return real(request)

    lost = site.publish("t/lost", {"a": b"1"}).record.content.hex()
    site.publish("t/lost/below", {"a": b"2"})
    site.publish("t/m", {"a": b"3"})
    real = parts_of(site.peer).fetcher.list_files
    monkeypatch.setattr(parts_of(site.peer).fetcher, "list_files", list_files)
    assert s3.listed("t/", "/") == ["t/lost/", "t/m/"]
    assert s3.listed("t/lost/below/") == ["t/lost/below/a"]
    listings = (f"?prefix={one}" for one in ("", "t/", "t/lost", "t/lost/", "t/lost@v1"))
    for target in (*listings, "/t/lost/a"):
        reply = s3.ask(f"/p2p{target}")
        assert reply.status == 503
        assert "'t/lost" in parsed(reply.data).findtext("{*}Message")


def test_a_listing_does_not_wait_for_names_that_no_peer_has(site, s3, monkeypatch):
    def list_files(request):
        asked.append(request.name)
        return real(request)

    for name in ("t/a", "t/b/c"):
        lost = site.publish(name, {"f": name.encode()})
        lost.close()
        wait_until(lambda one=lost: not site.trackers.peers(one.record.content).total, "it left")
    asked, real = [], parts_of(site.peer).fetcher.list_files
    monkeypatch.setattr(parts_of(site.peer).fetcher, "list_files", list_files)
    assert (s3.ask("/p2p?prefix=t/").status, asked) == (503, [])


def test_a_missing_tag_is_not_listed_as_empty(site, s3):
    site.publish("m", {"a": b"1"})
    assert s3.ask("/p2p?prefix=m@typo/").status == 404
    assert s3.listed("m@v1/nothing/") == []


def test_a_listing_without_trackers_fails_if_longer_names_may_be_missing(site, s3, monkeypatch):
    def resolve(*arguments, **options):
        found, path = real(*arguments, **options)
        return replace(found, is_local=True, age_s=1.0), path

    site.publish("m", {"a": b"1"})
    real = AgentReader.resolve
    monkeypatch.setattr(AgentReader, "resolve", resolve)
    assert s3.listed("m/") == ["m/a"]
    site.publish("m/below", {"b": b"2"})
    s3.read("m/below/b")
    assert (s3.ask("/p2p?prefix=m/").status, s3.listed("m@v1/")) == (503, ["m@v1/a"])


def test_each_move_of_a_tag_gives_a_later_date(site, s3):
    site.publish("m", {"a": b"1"})
    date = s3.ask("/p2p/m/a").headers["Last-Modified"]
    before = formatdate(parsedate_to_datetime(date).timestamp() - 1, usegmt=True)

    def statuses(date, **options):
        conditions = "If_Modified_Since", "If_Unmodified_Since"
        return [s3.ask("/p2p/m/a", **{one: date}, **options).status for one in conditions]

    assert [statuses(one) for one in (date, before, "soon")] == [[304, 200], [200, 412], [200, 200]]
    site.publish("m", {"a": b"2"})
    assert statuses(date, load="next") == [200, 412]


def test_others_get_only_opened_names(site, s3, monkeypatch):
    for name in ("open/a/m", "open/ab", "secret"):
        content = site.publish(name, {"f": name.encode()}).record.content.hex()
    site.publish("open", {"a/f": b"of a shorter name"})
    assert s3.error("/p2p/secret/f", Sec_Fetch_Site="cross-site") == (403, "AccessDenied")
    assert s3.error("/p2p/secret/f", Host="other.example") == (403, "AccessDenied")
    monkeypatch.setattr("peer.gateways.access.is_own_user", lambda source: False)
    assert s3.read("open/a/m/f") == s3.read("open/a/m@v1/f") == b"open/a/m"
    assert s3.listed() == s3.listed("open/a") == ["open/a/m/f"]
    assert s3.listed("", "/") == ["open/"]
    for key in ("secret/f", "nothing/f", "open/ab/f", "open@v1/a/f", f"{content}/f"):
        assert s3.error(f"/p2p/{key}") == s3.error(f"/p2p?prefix={key}") == (403, "AccessDenied")
    assert s3.error("/p2p/open/a/f") == (404, "NoSuchKey")


def test_a_cold_load_streams(site, s3, monkeypatch):
    send_only_for_readers(monkeypatch)
    content = site.publish("m", {"weights": DATA * 4}).record.content
    assert s3.read("m/weights", Range="bytes=-9") == DATA[-9:]
    assert site.store.find(content) is None


def test_a_cold_load_stores_each_byte_once(site, s3):
    content = site.publish("m", {**FILES, "unread": DATA[::-1]}).record.content
    ranges = [f"bytes={at}-{at + 199_999}" for at in range(0, len(DATA), 200_000)]
    with ThreadPoolExecutor(len(ranges)) as pool:
        assert b"".join(pool.map(lambda one: s3.read("m/weights", Range=one), ranges)) == DATA
    wait_until(lambda: site.store.find(content), "the content is in the store")
    assert s3.read("m/unread") == DATA[::-1]
    assert site.giver.bytes_served < 2 * len(DATA) + 20_000


def test_the_fetch_outlasts_the_load(site, s3, monkeypatch):
    monkeypatch.setattr("peer.reading.file.GRACE_S", 0)
    site.publish("other", {"config": b"one"})
    site.keep("other")
    content = site.publish("m", FILES).record.content
    gate = Gate().hold_all(monkeypatch)
    assert s3.read("m/config") == b"one"
    gate.wait_reached()
    gate.open()
    wait_until(lambda: site.store.find(content), "the content is in the store")


def test_a_content_that_the_store_cannot_take_is_read_from_peers(site, s3):
    site.store.limit_bytes = len(DATA) // 2
    content = site.publish("m", FILES).record.content
    assert (s3.read("m/weights"), s3.read("m/config")) == (DATA, b"one")
    assert site.store.find(content) is None


def test_a_load_keeps_its_version_until_it_pauses(site, s3, monkeypatch):
    monkeypatch.setattr(holds, "PAUSE_S", 10 * LIMIT_S)
    site.publish("m", {"a": b"1", "b": b"1"}, "stable")
    assert s3.listed("m@stable/") == ["m@stable/a", "m@stable/b"]
    site.publish("m", {"a": b"2", "c": b"2"}, "stable")
    assert s3.read("m@stable/a", load="another") == b"2"
    assert s3.read("m@stable/a") == s3.read("m@stable/b") == b"1"
    assert s3.listed("m@stable/") == ["m@stable/a", "m@stable/b"]
    monkeypatch.setattr(holds, "PAUSE_S", 0)
    wait_until(lambda: s3.ask("/p2p/m@stable/c", "HEAD").status == 200, "the load has ended")


def test_a_hold_gives_no_removed_name(site, s3):
    site.publish("m", {"a": b"1"})
    assert s3.read("m/a") == b"1"
    site.trackers.remove("m")
    assert s3.error("/p2p/m/a") == (404, "NoSuchKey")
