"""What the mirror and ``hf://`` origins ask of the Hub, and what they do if it is odd or silent."""

import hashlib
import random
import threading
from contextlib import closing

import pytest
from gateways.mirror_world import mirror_world
from urllib3.connection import HTTPConnection
from waiting import LIMIT_S, wait_until

from peer import Peer
from peer.gateways.hub import upstream
from peer.gateways.hub.cache import link_snapshot
from peer.gateways.pull_through import bodies, opening, questions
from peer.origins.files import Interrupted
from peer.origins.hub import HubPath, ask_json
from peer.origins.session import Session
from peer.tasks import Cancel, interrupted_by
from tracker_raft.config import MIB, Address
from tracker_raft.origins.protocol.placed_repos import BOUND_TO, repo_name
from tracker_raft.origins.reading_client import OriginClient

WEIGHTS = random.Random(1).randbytes(13 * MIB)
SMALL = {f"d/{number}.json": b"%d" % number for number in range(5)}
FILES = {**SMALL, "weights": WEIGHTS}
TOKEN = "hf_secret_of_ann"


@pytest.fixture
def world(tmp_path, monkeypatch):
    with mirror_world(tmp_path, monkeypatch) as world:
        monkeypatch.setattr(upstream, "BRANCH_S", LIMIT_S)
        world.commit = world.hub.push("org/model", FILES)
        yield world


def counted(world):
    """The requests to the API and for files since the last call."""
    paths = [path for path, _ in world.hub.requests]
    world.hub.requests.clear()
    api = sum(path.startswith("/api/models/") for path in paths)
    return api, sum(path.startswith("/org/") for path in paths)


def fall_silent(world, monkeypatch):
    go = threading.Event()
    world.ends.callback(go.set)
    world.hub.before = lambda path: go.wait(2 * LIMIT_S)
    monkeypatch.setattr(questions, "PATIENCE_S", 0.01)
    monkeypatch.setattr(questions, "BRIEF_S", 0.01)


def fetched_as_origin(world, monkeypatch, url):
    monkeypatch.setenv("P2P_ORIGINS", "hf://org/")
    with Peer(client=world.trackers, agent=False) as peer:
        world.trackers.bind_origin("m", url)
        peer.fetch("m", world.directory / "got")
    return {path: (world.directory / "got" / path).read_bytes() for path in FILES}


@pytest.mark.full
def test_a_branch_is_asked_for_once_for_each_token(world):
    host = world.host()
    assert {path: host.read(path) for path in SMALL} == SMALL
    counted(world)
    for token, cost in (("", 0), (TOKEN, 1), (TOKEN, 0)):
        assert {path: host.read(path, token=token) for path in SMALL} == SMALL
        assert counted(world) == (cost, 0)


def test_what_one_token_has_just_seen_stays_hidden_from_others(world):
    world.hub.push("org/closed", SMALL, private=True, token=TOKEN)
    host, target = world.host(), "/org/closed/resolve/main/d/1.json"
    statuses = [host.ask(target, "HEAD", token).status for token in (TOKEN, "", "hf_of_bob")]
    assert statuses == [307, 401, 404]


@pytest.mark.full
def test_a_large_file_costs_one_request(world):
    assert world.host().read("weights") == WEIGHTS
    assert counted(world)[1] == 1


@pytest.mark.full
def test_a_large_file_of_an_origin_costs_one_request(world, monkeypatch):
    assert fetched_as_origin(world, monkeypatch, "hf://org/model") == FILES
    assert counted(world)[1] == len(FILES)


@pytest.mark.full
def test_a_gated_file_costs_what_a_client_pays_and_its_token_stays_at_the_hub(world):
    commit = world.hub.push("org/closed", FILES, gated=True, token=TOKEN)
    host = world.host()
    for revision in ("main", commit):
        host.ask(f"/org/closed/resolve/{revision}/weights", "HEAD", TOKEN)
    assert host.read("weights", "org/closed", commit, token=TOKEN) == WEIGHTS
    assert {token for path, token in world.hub.requests if path.startswith("/cdn/")} == {""}
    assert counted(world) == (1, 2)


@pytest.mark.full
def test_without_a_cdn_one_request_covers_several_parts(world):
    data, world.hub.signature = WEIGHTS * 8, ""  # 26 parts
    world.hub.push("org/model", {"weights": data})
    assert world.host().read("weights") == data
    assert counted(world)[1] <= 13
    assert world.hub.sent == len(data)


def test_a_signed_address_is_used_until_it_ends(world, monkeypatch):
    monkeypatch.setattr(opening, "LARGE_BYTES", MIB)
    host = world.host()
    for world.hub.signature in ("first", "second"):
        for at in range(3):
            assert host.read("weights", Range=f"bytes={at}-9") == WEIGHTS[at:10]
        assert counted(world)[1] == 1


@pytest.mark.full
def test_ranges_of_a_file_that_peers_have_come_from_them(world, monkeypatch):
    monkeypatch.setattr(opening, "LARGE_BYTES", MIB)
    monkeypatch.setattr(opening, "OFFERED_BYTES", 10)
    first, second = world.host("a"), world.host("b")
    first.read("weights")
    name = OriginClient(world.trackers).bind_hash(hashlib.sha256(WEIGHTS).digest(), len(WEIGHTS))
    wait_until(lambda: OriginClient(world.trackers).origin(name).peers, "it is offered")
    assert second.read("weights", Range="bytes=0-999") == WEIGHTS[:1000]
    assert world.hub.sent == len(WEIGHTS)


@pytest.mark.parametrize("down", [False, True], ids=["together", "alone"])
def test_a_repository_may_use_sha256(world, down):
    lookalike = b"blob 9999\0" + bytes(9999)  # its SHA-256 is the id of the other one's blob
    files = {"small": bytes(9999), "large": lookalike}
    commit = world.hub.push("org/new", files, git_hash="sha256")
    host, world.trackers.away = world.host(), down
    for path, data in files.items():
        assert host.read(path, "org/new", commit) == data


@pytest.mark.full
def test_an_origin_may_use_sha256(world, monkeypatch):
    world.hub.push("org/new", FILES, git_hash="sha256")
    assert fetched_as_origin(world, monkeypatch, "hf://org/new") == FILES


@pytest.mark.full
@pytest.mark.parametrize(("path", "count"), [("", 5), ("/d", 5), ("/d/4.json", 1)])
@pytest.mark.parametrize("siblings", [0, 2])
def test_short_siblings_give_a_whole_snapshot(world, tmp_path, siblings, path, count):
    world.hub.push("org/cut", SMALL, siblings_max=siblings)
    mirror = Address("127.0.0.1", int(world.host().url.rpartition(":")[2]))
    top = link_snapshot(HubPath.parse(f"hf://org/cut{path}"), tmp_path / "cache", mirror, {})
    linked = {f"d/{one.name}": one.read_bytes() for one in (top / "d").iterdir()}
    assert linked == dict([*SMALL.items()][-count:])


def test_without_the_hub_only_a_file_that_is_known_to_be_absent_is_reported_so(world):
    world.hub.push("org/cut", SMALL, siblings_max=2, gated=True, token=TOKEN)
    host, folder = world.host(), "/org/cut/resolve/main/d"
    assert host.ask(f"{folder}/absent", token=TOKEN).status == 404
    world.hub.status = 503
    assert host.ask(f"{folder}/absent", token=TOKEN).status == 404
    assert host.ask(f"{folder}/4.json", token=TOKEN).status == 503


@pytest.mark.parametrize(
    "target",
    ["/api/models/org/model/tree/main?sort=size", "/api/models?search=a", "/api/whoami-v2"],
)
def test_a_question_to_a_silent_hub_fails_soon(world, monkeypatch, target):
    host = world.host()
    host.read("d/1.json")
    fall_silent(world, monkeypatch)
    reply = host.ask(target)
    assert (reply.status, b"in time" in reply.data) == (503, True)


def test_a_file_that_nobody_has_fails_soon_if_the_hub_is_silent(world, monkeypatch):
    """Broken: the client gets 200, and then no byte."""
    host = world.host()
    host.read("d/1.json")
    fall_silent(world, monkeypatch)
    for limit in ("FIRST_S", "LEAD_S", "ANSWER_S"):
        monkeypatch.setattr(bodies, limit, 0.01)
    assert host.ask("/org/model/resolve/main/weights").status == 503


@pytest.mark.full
def test_a_placed_repository_has_the_files_that_its_siblings_lack(world):
    world.hub.push("org/cut", SMALL, siblings_max=2)
    host = world.host()
    world.trackers.bind_origin(name := repo_name("hf://org/cut"), BOUND_TO)
    world.trackers.place(name)
    wait_until(lambda: len(host.store.contents()) == len(SMALL), "all files are here")


@pytest.mark.full
def test_a_range_comes_from_peers_if_the_hub_is_silent(world, monkeypatch):
    monkeypatch.setattr(opening, "LARGE_BYTES", MIB)
    first, second = world.host("a"), world.host("b")
    first.read("weights")
    second.read("d/1.json")
    fall_silent(world, monkeypatch)
    assert second.read("weights", Range="bytes=-8") == WEIGHTS[-8:]


def test_a_reply_that_arrives_as_its_reader_stops_is_closed(world, monkeypatch):
    """Broken: its socket stays open until the garbage collector finds it."""
    cancel, replies, get = Cancel(), [], HTTPConnection.getresponse

    def get_and_stop(connection):
        replies.append(get(connection))
        cancel.set()
        return replies[-1]

    monkeypatch.setattr(HTTPConnection, "getresponse", get_and_stop)
    with (
        closing(Session(guarded=False)) as session,
        interrupted_by(cancel),
        pytest.raises(Interrupted),
    ):
        ask_json(session, f"{world.hub.url}/api/models/org/model", None)
    assert [one.isclosed() for one in replies] == [True]
