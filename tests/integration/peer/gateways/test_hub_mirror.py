"""The Hugging Face mirror, asked by plain HTTP. ``test_hub_clients.py`` has real clients."""

import hashlib
import logging
import os
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from gateways.mirror_world import mirror_world
from urllib3.exceptions import ProtocolError
from waiting import bytes_at, wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.content.manifest import FileEntry, Kind, Manifest, content_id
from peer.gateways import access
from peer.gateways.hub import upstream
from peer.gateways.hub.mirror import HUB, upstream_for
from peer.gateways.pull_through import bodies, fetch, opening, questions
from peer.gateways.pull_through.blob import Key
from peer.gateways.pull_through.fetch import draft_for
from peer.origins import work
from peer.origins.lingering import ServedDraft
from tracker_raft.config import MIB, Address
from tracker_raft.errors import BadRequest
from tracker_raft.origins.reading_client import OriginClient

WEIGHTS = random.Random(1).randbytes(9 * MIB + 5)
DIGEST = hashlib.sha256(WEIGHTS).digest()
CONFIG = b'{"layers": 2}'
FILES = {"config.json": CONFIG, "weights": WEIGHTS, "empty": b"", "d/e/é +%41.txt": b"deep"}
FILE = "/org/model/resolve/main/weights"
TOKEN = "hf_secret_of_ann"


@pytest.fixture
def world(tmp_path, monkeypatch):
    with mirror_world(tmp_path, monkeypatch) as world:
        world.commit = world.hub.push("org/model", FILES)
        yield world


def offers(host, data=WEIGHTS):
    draft = content_id(draft_for(Key("", hashlib.sha256(data).digest(), len(data))).encode())
    return isinstance(parts_of(host.peer).fetcher.sources.service.contents.get(draft), ServedDraft)


def broken_off(reply):
    """The bytes of a response that does not end as a complete one."""
    got = bytearray()
    with pytest.raises(ProtocolError):
        while chunk := reply.read1(MIB):
            got += chunk
    return got


# -- what clients see -----------------------------------------------------------------------------


def test_files_have_the_headers_of_the_hub_and_no_trace_of_xet(world):
    host, blob = world.host(), hashlib.sha1(b"blob %d\0%s" % (len(CONFIG), CONFIG)).hexdigest()
    for path, tag in {"weights": DIGEST.hex(), "config.json": blob}.items():
        headers = host.ask(f"/org/model/resolve/{world.commit}/{path}", "HEAD").headers
        assert (headers["ETag"], headers["X-Repo-Commit"]) == (f'"{tag}"', world.commit)
        assert headers["Content-Length"] == str(len(FILES[path]))
        assert "xet" not in str(headers).lower()
    for call in ("", "/revision/main?blobs=true", "/tree/main", "/tree/main?expand=true"):
        reply = host.ask(f"/api/models/org/model{call}")
        assert reply.status == 200 and b"xet" not in reply.data
    assert host.ask("/api/models/org/model/xet-write-token/main").status == 405
    assert world.hub.sent == 0


def test_only_what_is_asked_for_is_fetched(world):
    host = world.host()
    for _ in range(2):
        assert host.read("d/e/%C3%A9%20%2B%2541.txt") == b"deep"
        assert (host.read("empty"), host.read("config.json")) == (b"", CONFIG)
    assert host.read("config.json", Range="bytes=2-7") == b"layers"
    assert host.ask("/org/model/resolve/main/config.json", Range="bytes=99-").status == 416
    assert world.hub.sent == len(CONFIG) + 4


def test_a_push_between_head_and_get_changes_nothing(world):
    host = world.host()
    location = host.ask("/org/model/resolve/main/config.json", "HEAD").headers["Location"]
    world.hub.push("org/model", {"config.json": b"newer"})
    world.hub.push("org/model", {"config.json": b"proposed"}, "refs/pr/5")
    assert host.ask(location).data == CONFIG
    assert host.read("config.json") == b"newer"
    assert host.read("config.json", revision="refs%2Fpr%2F5") == b"proposed"


@pytest.mark.parametrize("listed_max", [100, 1], ids=["small", "large"])
@pytest.mark.parametrize(
    ("target", "status", "code"),
    [
        ("/org/other/resolve/main/a", 401, "RepoNotFound"),
        ("/org/model/resolve/v9/a", 404, "RevisionNotFound"),
        ("/org/model/resolve/main/a%0D%0AX:%20y", 404, "EntryNotFound"),
        ("/api/models/org/model/tree/main/nowhere", 404, "EntryNotFound"),
        ("/org/model/resolve/main/..%2F..%2Fa", 400, None),
        ("/org%3F/model/resolve/main/a", 404, "RepoNotFound"),
        ("/", 404, None),
    ],
)
def test_errors_have_the_codes_of_the_hub(world, monkeypatch, listed_max, target, status, code):
    monkeypatch.setattr(upstream, "LISTED_MAX", listed_max)
    reply = world.host().ask(target)
    assert (reply.status, reply.headers.get("X-Error-Code")) == (status, code)
    if code == "EntryNotFound" and "resolve" in target:
        assert reply.headers["X-Repo-Commit"] == world.commit


@pytest.mark.full
def test_a_large_repository_is_paged_and_not_listed_for_one_file(world, monkeypatch):
    monkeypatch.setattr(upstream, "LISTED_MAX", 1)
    host, rows = world.host(), []
    assert (host.read("config.json"), host.read("weights")) == (CONFIG, WEIGHTS)
    assert not any("/tree/" in path for path, _ in world.hub.requests)
    link = f"<{host.url}/api/models/org/model/tree/main?recursive=true>"
    while link:
        reply = host.ask(link[1 : link.index(">")].removeprefix(host.url))
        rows, link = rows + reply.json(), reply.headers.get("Link")
    assert {row["path"] for row in rows if row["type"] == "file"} == FILES.keys()


def test_a_few_ranges_of_a_large_file_do_not_fetch_all_of_it(world, monkeypatch):
    monkeypatch.setattr(opening, "LARGE_BYTES", MIB)
    host = world.host()
    assert host.read("weights", Range="bytes=-100") == WEIGHTS[-100:]
    assert world.hub.sent == 100
    assert host.read("weights", Range=f"bytes=7-{MIB}") == WEIGHTS[7 : MIB + 1]
    assert len(host.store.contents()) == 1


# -- the fleet ------------------------------------------------------------------------------------


@pytest.mark.full
def test_the_fleet_reads_each_byte_once_also_after_restarts(world):
    hosts = [world.host(name) for name in "abc"]
    with ThreadPoolExecutor(6) as pool:
        assert all(pool.map(lambda host: host.read("weights") == WEIGHTS, hosts * 2))
    for host in hosts:
        host.close()
    again = world.host("a")
    wait_until(lambda: offers(again), "it offers what it had")
    world.hub.push("datasets/other/set", {"copy": WEIGHTS})
    assert world.host("d").read("copy", "datasets/other/set") == WEIGHTS
    assert world.hub.sent == len(WEIGHTS)


@pytest.mark.full
def test_a_host_that_requires_signatures_shares_files_of_the_hub(world):
    """Broken: nobody signs them, so each such host reads them alone."""
    first = world.host("a")
    first.read("weights")
    wait_until(lambda: offers(first), "it is offered")
    assert world.host("b", signed_by="release").read("weights") == WEIGHTS
    assert world.hub.sent == len(WEIGHTS)


@pytest.mark.full
def test_a_damaged_file_is_fetched_again_and_offered(world):
    world.read_lost_parts_soon()
    host = world.host()
    host.read("weights")
    wait_until(lambda: offers(host), "it is offered")
    place = Path(host.store.find(host.store.contents()[0].content).sources[0].path)
    place.chmod(0o600)
    place.write_bytes(bytes(len(WEIGHTS)))
    assert host.read("weights") == WEIGHTS
    wait_until(lambda: offers(host), "it is offered again")


@pytest.mark.parametrize("down", [False, True], ids=["together", "alone"])
def test_bytes_stream_while_they_arrive(world, down):
    host, go = world.host(), world.hold_from(2 * MIB)
    world.trackers.away = down
    reply = host.ask(FILE, stream=True)
    first = reply.read(MIB)
    go.set()
    assert first + reply.read() == WEIGHTS


@pytest.mark.full
def test_a_response_never_falls_silent(world, monkeypatch):
    """Broken: clients give up after 10 s behind a slow uplink, or while a large file is hashed."""
    monkeypatch.setattr(bodies, "DRIP_S", 0.01)
    monkeypatch.setattr(bodies, "FIRST_S", 0.05)
    host, go = world.host(), world.hold_from(1)  # less than a piece
    reply = host.ask(FILE, stream=True)
    first = reply.read(5)
    go.set()
    assert first + reply.read() == WEIGHTS
    assert host.ask(FILE, Range="bytes=5-").status == 206


# -- wrong bytes ----------------------------------------------------------------------------------


@pytest.mark.full
@pytest.mark.parametrize("path", ["weights", "config.json"])
@pytest.mark.parametrize("wanted", [{}, {"Range": "bytes=0-5"}], ids=["whole", "range"])
def test_wrong_bytes_of_the_hub_never_end_as_a_complete_response(world, path, wanted):
    world.read_lost_parts_soon()
    host = world.host()
    world.hub.alter = lambda at, chunk: chunk if at else bytes(len(chunk))
    reply = host.ask(f"/org/model/resolve/main/{path}", stream=True, **wanted)
    if reply.status != 503:
        assert len(broken_off(reply)) < int(reply.headers["Content-Length"])
    assert not host.store.contents()
    world.hub.alter = lambda at, chunk: chunk
    assert host.read(path) == FILES[path]


@pytest.mark.parametrize(
    ("path", "wanted", "part"),
    [
        ("weights", {}, slice(None)),
        ("config.json", {}, slice(None)),
        ("weights", {"Range": "bytes=1000-"}, slice(1000, None)),
        ("weights", {"Range": "bytes=5-2000"}, slice(5, 2001)),
    ],
)
def test_a_file_that_does_not_fit_passes_through(world, path, wanted, part):
    host = world.host()
    host.store.limit_bytes = 1
    assert host.read(path, **wanted) == FILES[path][part]
    assert not host.store.contents()


def test_a_waiting_response_goes_on_when_its_file_finds_no_room(world, monkeypatch):
    host, begun = world.host(), threading.Event()
    host.store.limit_bytes, room_for = 1, host.store.room_for
    monkeypatch.setattr(bodies, "FIRST_S", 0)
    monkeypatch.setattr(bodies, "DRIP_S", 0)
    monkeypatch.setattr(host.store, "room_for", lambda *of: begun.wait(60) and room_for(*of))
    reply = host.ask(FILE, stream=True)
    first = reply.read(3)
    begun.set()
    assert first + reply.read() == WEIGHTS


@pytest.mark.parametrize("limit_bytes", [1, 10 * len(WEIGHTS)], ids=["no room", "room by then"])
def test_who_resumes_after_wrong_bytes_that_passed_through_gets_the_whole_file(world, limit_bytes):
    host = world.host()
    host.store.limit_bytes = 1
    world.hub.alter = lambda at, chunk: chunk if at else bytes(len(chunk))
    assert len(broken_off(host.ask(FILE, stream=True))) < len(WEIGHTS)
    world.hub.alter, host.store.limit_bytes = lambda at, chunk: chunk, limit_bytes
    assert host.read("weights") == WEIGHTS
    resumed = host.ask(FILE, Range="bytes=1000-")
    assert (resumed.status, resumed.data == WEIGHTS) == (200, True)


@pytest.mark.full
def test_a_lying_reader_poisons_nobody_not_even_who_resumes(world, tmp_path, monkeypatch):
    world.read_lost_parts_soon()
    lie = bytes(100) + WEIGHTS[100:]
    (tmp_path / "lie").write_bytes(lie)
    liar = world.ends.enter_context(Peer(client=world.trackers, agent=False))
    service, shared = parts_of(liar).fetcher.sources.service, liar.share(tmp_path / "lie", "lie")
    whole, encoded = service.contents[shared.content], draft_for(Key("", DIGEST, len(lie))).encode()
    service.serve_content(ServedDraft(encoded, whole, service.contents.get))
    name, hashes = (
        OriginClient(world.trackers).bind_hash(DIGEST, len(lie)),
        whole.manifest.files[0].hashes,
    )
    while claim := OriginClient(world.trackers).claim_part(
        name, liar.id, draft=content_id(encoded)
    ):
        OriginClient(world.trackers).report_part(
            name, liar.id, claim, hashes[(claim.part - 1) * 256 :][:256]
        )
    host, go, digests_of = world.host(), world.hold_from(0), work.digests_of
    # The lie is found only after its first bytes were sent.
    monkeypatch.setattr(work, "digests_of", lambda *file: go.wait(60) and digests_of(*file))
    reply = host.ask(FILE, stream=True)
    assert reply.read(100) == bytes(100)
    go.set()
    broken_off(reply)
    wait_until(
        lambda: not OriginClient(world.trackers).origin(name).origin.known, "the lie is forgotten"
    )
    for _ in range(2):
        resumed = host.ask(FILE, Range="bytes=1000-")
        assert (resumed.status, resumed.data == WEIGHTS) == (200, True)
        host.close()
        host = world.host()


@pytest.mark.full
@pytest.mark.parametrize("down", [False, True], ids=["together", "alone"])
def test_a_partial_that_is_written_to_meanwhile_is_not_stored(world, down):
    world.read_lost_parts_soon()
    host, go = world.host(), world.hold_from(2 * MIB)
    world.trackers.away = down
    reply = host.ask(FILE, stream=True)
    # All that the Hub has sent: a write of the fetch at the same time would hide the test's.
    first = reply.read(2 * MIB - bodies.RESERVE_BYTES)
    (partial,) = host.store.directory.rglob("*.part")
    before = partial.stat().st_ctime_ns

    def overwritten():
        with partial.open("r+b") as file:
            file.write(bytes(100))
        return partial.stat().st_ctime_ns != before

    wait_until(overwritten, "the clock of the file system has ticked")
    go.set()
    if down:  # there is no further source to fall back on
        broken_off(reply)
        assert host.read("weights") == WEIGHTS
    else:
        assert first + reply.read() == WEIGHTS
    (stored,) = host.store.contents()
    assert not host.store.verify(stored.content)


# -- outages --------------------------------------------------------------------------------------


@pytest.mark.full
@pytest.mark.parametrize(("status", "told"), [(503, 503), (429, 429)])
def test_known_revisions_are_served_without_the_hub(world, status, told):
    first, second = world.host("a"), world.host("b")
    first.read("weights")
    second.read("config.json")
    second.close()
    wait_until(lambda: offers(first), "it is offered")
    world.hub.status, host = status, world.host("b")
    assert host.read("config.json", token="another") == CONFIG
    assert host.read("weights", revision=world.commit) == WEIGHTS
    assert host.ask("/api/models/org/model").json()["sha"] == world.commit
    assert len(host.ask("/api/models/org/model/tree/main/d?recursive=True").json()) == 2
    asked = host.ask("/api/models/org/model/paths-info/main", "POST", body="paths=d&expand=False")
    assert [row["type"] for row in asked.json()] == ["directory"]
    assert host.ask("/org/model/resolve/main/a").headers["X-Error-Code"] == "EntryNotFound"
    assert host.ask("/org/unknown/resolve/main/a").status == told


def test_a_file_that_nobody_has_fails_soon_without_the_hub(world, monkeypatch):
    host = world.host()
    host.ask(FILE, "HEAD")
    world.hub.status = 429
    monkeypatch.setattr(bodies, "FIRST_S", 0.1)
    assert host.ask(FILE).status == 429


def test_a_silent_hub_is_not_waited_for(world, monkeypatch):
    host, go = world.host(), threading.Event()
    world.ends.callback(go.set)
    host.read("config.json")
    monkeypatch.setattr(questions, "PATIENCE_S", 0.01)

    class Silent(dict):
        def get(self, name):
            go.wait(60)

    world.hub.repositories = Silent()
    assert host.read("config.json") == CONFIG


def test_without_trackers_the_store_and_the_hub_are_served(world):
    host = world.host()
    host.read("config.json")
    world.trackers.away = True
    assert host.read("weights") == WEIGHTS
    host.close()
    world.hub.status = 503
    assert world.host().read("weights") == WEIGHTS


def test_trackers_that_go_down_halfway_cost_no_byte_twice(world, monkeypatch):
    monkeypatch.setattr(fetch, "SILENT_S", 0.1)
    monkeypatch.setattr(fetch, "CONNECTIONS", 1)
    host, go = world.host(), world.hold_from(3 * MIB)
    reply = host.ask(FILE, stream=True)
    first = reply.read(3 * MIB - bodies.RESERVE_BYTES)  # all that the Hub has sent
    world.trackers.away = True
    monkeypatch.setattr(work, "ALONE_S", 0.1)  # until now, silence has not counted
    go.set()
    assert first + reply.read() == WEIGHTS
    assert world.hub.sent <= len(WEIGHTS) + MIB  # the rest of the part that was being read


# -- who gets what --------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["private", "gated"])
def test_a_restricted_repository_goes_only_to_the_entitled(world, caplog, kind):
    caplog.set_level(logging.DEBUG)
    secret = random.Random(2).randbytes(20_000)
    world.hub.push("org/closed", {"w": secret, "c": b"small"}, token=TOKEN, **{kind: True})
    host, target = world.host(), "/org/closed/resolve/main/w"
    for world.hub.status in (0, 503):
        assert host.read("w", "org/closed", token=TOKEN) == secret
        assert host.read("c", "org/closed", token=TOKEN) == b"small"
        for token in ("", "hf_of_bob"):
            assert host.ask(target, token=token).status in (401, 403, 404, 503)

    entry = FileEntry("", len(secret), False, hashlib.sha256(secret).digest())
    assert not host.store.pieces.has_file(entry, Manifest(Kind.FILE, MIB, (entry,)).piece_bytes)
    assert not host.store.contents() and not parts_of(host.peer).fetcher.sources.service.contents
    assert {sent for path, sent in world.hub.requests if path.startswith("/cdn/")} == {""}
    # A fetch tidies up after its response, and the agent's heartbeats change the machine.
    on_disk = [Path(top, name) for top, _, names in os.walk(host.store.directory) for name in names]
    seen = b"".join((bytes_at(one) or b"") + bytes(one) for one in on_disk if one.is_file())
    with world.trackers._lock:
        seen += b"".join(world.trackers._driver.machine.snapshot())
    seen += f"{caplog.text} {host.said}".encode()
    assert TOKEN.encode() not in seen

    world.hub.repositories["org/closed"].token = "another"
    for world.hub.status in (0, 503):
        assert host.ask(target, token=TOKEN).status in (403, 404, 503)


def test_a_repository_that_becomes_private_is_not_served_in_an_outage(world):
    host = world.host()
    host.read("config.json")
    vars(world.hub.repositories["org/model"]).update(private=True, token=TOKEN)
    for world.hub.status in (0, 503):
        for revision in ("main", world.commit):
            assert host.ask(f"/org/model/resolve/{revision}/config.json").status in (401, 503)


def test_web_pages_and_writers_are_refused(world):
    host = world.host()
    assert host.ask(FILE, Sec_Fetch_Site="cross-site").status == 403
    assert host.ask(FILE, Host="rebound.example").status == 403
    assert host.ask("/api/models/org/model/commit/main", "POST", body="{}").status == 405
    assert not world.hub.requests


def test_the_mirror_never_asks_itself(world):
    own = Address("127.0.0.1", 7181)
    assert upstream_for("http://localhost:7181", own, ()) == HUB
    assert upstream_for("http://localhost:7182", own, ()) == "http://localhost:7182"
    with pytest.raises(BadRequest, match="HF_ENDPOINT"):
        upstream_for("huggingface.co", own, ())
    host = world.host()
    assert host.ask(FILE, **{upstream.VIA: host.peer.id}).status == 508


# -- the cluster's names --------------------------------------------------------------------------


@pytest.fixture
def published(world, tmp_path):
    """``models/a`` in two versions; the first is ``stable``. Returns their commits."""
    giver, commits = world.ends.enter_context(Peer(client=world.trackers, agent=False)), []
    for version in ("one", "two"):
        (tmp_path / version).mkdir()
        (tmp_path / version / "config.json").write_text(version)
        commits.append(giver.share(tmp_path / version, "models/a", replace=True).content.hex()[:40])
    giver.share(tmp_path / "one" / "config.json", "models-of-ann/b")
    world.trackers.tag("models/a", "stable", 1)
    return commits


def test_a_name_of_the_cluster_is_a_repository(world, published):
    host = world.host()
    wanted = {published[0]: b"one", "main": b"two", "stable": b"one", "v2": b"two"}
    assert {one: host.read("config.json", "models/a", one) for one in wanted} == wanted
    assert host.read("b", "models-of-ann/b") == b"one"
    refs = host.ask("/api/models/models/a/refs").json()
    assert [(one["name"], one["targetCommit"]) for one in refs["tags"]] == [
        ("stable", published[0])
    ]
    for revision in ("beta", "0" * 40, "No%20Tag"):
        reply = host.ask(f"/models/a/resolve/{revision}/config.json")
        assert reply.headers["X-Error-Code"] == "RevisionNotFound"
    assert not world.hub.requests


@pytest.mark.parametrize("tag", ["1.0.3", "RC1", "3f9c0a7" + "0" * 33])
def test_a_release_number_or_a_commit_of_git_is_a_revision(world, published, tag):
    world.trackers.tag("models/a", tag, 1)
    assert world.host().read("config.json", "models/a", tag) == b"one"


def test_without_trackers_a_name_is_served_from_the_store_and_never_by_the_hub(world, published):
    world.hub.push("models/a", {"config.json": b"of a stranger"})
    host = world.host()
    assert host.ask("/api/models/models/a/p2p-stored/stable/config.json").status == 200
    world.trackers.away = True
    assert host.read("config.json", "models/a", published[0]) == b"one"
    assert host.ask("/models/a/resolve/main/config.json").status == 503


@pytest.mark.parametrize("names", [(), ("models",)])
def test_other_users_get_only_the_names_that_were_opened(world, published, monkeypatch, names):
    monkeypatch.setattr(access, "is_own_user", lambda source: False)
    host = world.host(names=names)
    assert host.read("config.json") == CONFIG
    assert host.ask("/models/a/resolve/main/config.json").status == (200 if names else 401)
    assert host.ask("/models-of-ann/b/resolve/main/b").status == 401
    assert host.ask("/api/models/org/model/p2p-stored/main/config.json").status == 403
