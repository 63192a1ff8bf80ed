"""The mirror answers as the Hub would, or fails clearly."""

import hashlib
import json
import random
from urllib.parse import urlencode

import pytest
from gateways.mirror_world import mirror_world

from bench.harness import hub as fake_hub
from peer import Peer
from peer.gateways.hub import digests, names, xet
from peer.gateways.hub.cache import link_snapshot
from peer.origins.hub import HubPath
from tracker_raft.config import Address
from tracker_raft.errors import LocalError

WEIGHTS = random.Random(1).randbytes(5_000_000)
SHA256 = hashlib.sha256(WEIGHTS).hexdigest()
FILES = {"config.json": b"{}", "d/weights": WEIGHTS, "empty": b""}
BOTH = pytest.mark.parametrize("repo", ["org/model", "team/a"])
HUB, OWN = "/api/models/org/model", "/api/models/team/a"
JSON, FORM = "application/json", "application/x-www-form-urlencoded"

EXPIRED = "Invalid credentials in Authorization header"


@pytest.fixture
def world(tmp_path, monkeypatch):
    """The same files as ``org/model`` at the Hub and as ``team/a`` in the cluster."""
    with mirror_world(tmp_path, monkeypatch) as world:
        world.commit = world.hub.push("org/model", FILES)
        world.top = tmp_path / "files"
        (world.top / "d").mkdir(parents=True)
        for path, data in FILES.items():
            (world.top / path).write_bytes(data)
        world.giver = world.ends.enter_context(Peer(client=world.trackers, agent=False))
        world.giver.share(world.top, "team/a")
        yield world


def paths_info(host, repo, body, kind=JSON):
    body = json.dumps(body) if isinstance(body, dict) else body
    return host.ask(f"/api/models/{repo}/paths-info/main", "POST", body=body, Content_Type=kind)


def files_of(host, api):
    rows = host.ask(f"{api}/tree/main?recursive=true").json()
    return {row["path"]: row for row in rows if row["type"] == "file"}


@pytest.mark.full
@BOTH
@pytest.mark.parametrize("expand", [False, True])
def test_paths_info_takes_2000_paths_as_json_or_form(world, repo, expand):
    host, paths = world.host(), ["config.json", *(f"{'é' * 40}/{n}" for n in range(1999))]
    asked = {"paths": paths, "expand": expand}
    for body, kind in ((asked, f"{JSON}; charset=utf-8"), (urlencode(asked, doseq=True), FORM)):
        (row,) = paths_info(host, repo, body, kind).json()
        assert (row["path"], "lastCommit" in row) == ("config.json", expand)
    assert paths_info(host, repo, {"paths": "d", "expand": expand}).json()[0]["type"] == "directory"
    assert paths_info(host, repo, {"paths": [], "expand": expand}).json() == []


@BOTH
def test_a_malformed_body_is_not_an_empty_list(world, repo):
    host = world.host()
    for body, kind, status in [
        ({"paths": ["a"] * 2001}, JSON, 400),
        ({"paths": [1]}, JSON, 400),
        ({"paths": ["\ud800"]}, JSON, 400),
        ({"path": ["empty"]}, JSON, 400),
        ({"paths": ["empty"], "expand": "perhaps"}, JSON, 400),
        ("[" * 100_000, JSON, 400),
        ({"paths": ["empty"]}, FORM, 400),
        ("", FORM, 400),
        ("paths=empty", "text/plain", 415),
    ]:
        reply = paths_info(host, repo, body, kind)
        assert (reply.status, reply.json()["error"]) == (status, reply.headers["X-Error-Message"])
    assert host.ask(f"/api/models/{repo}/paths-info/main").status == 405


@BOTH
def test_raw_head_and_auth_check(world, repo):
    host = world.host()
    assert host.ask(f"/{repo}/raw/HEAD/config.json").data == b"{}"
    assert host.ask(f"/{repo}/raw/main/d/weights", "HEAD").status == 200
    assert host.ask(f"/{repo}/raw/main/a", "HEAD").headers["X-Error-Code"] == "EntryNotFound"
    commit = host.ask(f"/api/models/{repo}").json()["sha"]
    assert host.ask(f"/api/models/{repo}/revision/HEAD?expand=sha").json()["sha"] == commit
    assert host.ask(f"/api/models/{repo}/auth-check").status == 200
    assert host.ask(f"/{repo}/blob/main/config.json").status == 501


@BOTH
def test_the_first_byte_of_an_empty_file_tells_its_size(world, repo):
    reply = world.host().ask(f"/{repo}/resolve/main/empty", Range="bytes=0-0")
    assert (reply.status, reply.data, reply.headers["Content-Range"]) == (200, b"", "bytes */0")


def test_raw_gives_the_pointer_of_a_large_file(world):
    lines = world.host().ask("/org/model/raw/main/d/weights").data.decode().splitlines()
    assert lines[1:] == [f"oid sha256:{SHA256}", f"size {len(WEIGHTS)}"]
    assert world.hub.sent == 0


def test_auth_check_refuses_who_may_not_read_or_write(world):
    world.hub.push("org/gated", FILES, gated=True, token="ann")
    host, check = world.host(), "/api/models/org/gated/auth-check"
    assert host.ask(check, token="ann").status == 200
    assert host.ask(check, token="bob").headers["X-Error-Code"] == "GatedRepo"
    assert host.ask(f"{OWN}/auth-check/write").status == 403
    assert host.ask("/api/models/org/gated", token="bob").status == 200
    world.hub.status = 503
    assert [host.ask(check, token=one).status for one in ("ann", "bob")] == [200, 503]


def refuse_with(world, patch, status, text):
    """The Hub answers every request with this status and text, and without a code."""
    reply, said = fake_hub._Handler._reply, {"X-Error-Message": text}
    patch.setattr(fake_hub._Handler, "_reply", lambda self, code, _: reply(self, code, said))
    world.hub.status = status


@pytest.mark.parametrize(
    ("status", "text", "code"),
    [
        (401, EXPIRED, None),
        (401, "Invalid username or password.", "RepoNotFound"),
        (403, "Access to this resource is disabled.", None),
    ],
)
def test_an_error_has_the_text_that_clients_compare(world, monkeypatch, status, text, code):
    host = world.host()
    refuse_with(world, monkeypatch, status, text)
    codes = dict.fromkeys(("/org/model/resolve/main/empty", HUB, f"{HUB}/refs"), code)
    for target, expected in {**codes, "/api/whoami-v2": None}.items():
        reply = host.ask(target, "HEAD", token="ann")
        assert (reply.status, reply.headers["X-Error-Message"]) == (status, text)
        assert reply.headers.get("X-Error-Code") == expected


def test_an_expired_token_gets_nothing_when_the_hub_goes_down(world, monkeypatch):
    commit = world.hub.push("org/closed", FILES, private=True, token="ann")
    host = world.host()
    host.read("config.json", "org/closed", token="ann")
    refuse_with(world, monkeypatch, 401, EXPIRED)
    assert "expired" in host.ask("/api/models/org/closed", token="ann").json()["error"]
    world.hub.status = 503
    assert host.ask(f"/org/closed/resolve/{commit}/config.json", token="ann").status == 503


def test_the_cache_writer_does_not_call_an_expired_token_a_missing_file(
    world, monkeypatch, tmp_path
):
    mirror = Address("127.0.0.1", int(world.host().url.rpartition(":")[2]))
    refuse_with(world, monkeypatch, 401, EXPIRED)
    with pytest.raises(LocalError, match="has expired"):
        link_snapshot(HubPath.parse("hf://org/model"), tmp_path / "cache", mirror, {})


def test_an_unknown_parameter_is_passed_on_or_refused(world):
    host = world.host()
    for call in ("/tree/main?sort=size", "/revision/main?expand=gguf", "/refs?a=1", "?a=1"):
        assert host.ask(OWN + call).status == 400
        assert host.ask(HUB + call).status == 200
        assert HUB + call in dict(world.hub.requests)
    for target in ("/org/model/resolve/main/empty?a=1", f"{OWN}/tree/main?limit=0"):
        assert host.ask(target).status == 400
    attached = host.ask("/org/model/resolve/main/config.json?download=true")
    assert attached.headers["Content-Disposition"].endswith("''config.json")
    assert host.ask(f"{OWN}?expand[]=likes").json() == {"id": "team/a", "likes": 0}


def test_a_name_is_paged_within_one_version(world):
    host = world.host()
    first = host.ask(f"{OWN}/tree/main?recursive=true&limit=3")
    (world.top.parent / "new").write_text("new")
    world.giver.share(world.top.parent / "new", "team/a", replace=True)
    second = host.ask(first.headers["Link"].partition(">")[0].removeprefix(f"<{host.url}"))
    assert "Link" not in second.headers
    assert sorted(row["path"] for row in first.json() + second.json()) == sorted([*FILES, "d"])


def test_without_the_hub_an_answer_is_whole_or_fails(world):
    host = world.host()
    host.read("config.json")
    expanded = host.ask(f"{HUB}/tree/main/d?expand=true").json()
    world.hub.status = 503
    assert host.ask(f"{HUB}/tree/main/d?expand=true").json() == expanded
    assert host.ask(f"{HUB}?expand=sha").json() == {"id": "org/model", "sha": world.commit}
    assert host.ask(f"{HUB}/auth-check").status == 200
    for call in (
        "/refs?include_prs=1",
        "?securityStatus=true",
        "?expand=gguf",
        "/tree/main?expand=1&sort=size",
        "/auth-check/write",
    ):
        assert host.ask(HUB + call).status == 503, call


def test_without_the_hub_expanded_rows_lack_their_history_and_say_so(world):
    host = world.host()
    plain = host.ask(f"{HUB}/tree/main")
    world.hub.status = 503
    tree = host.ask(f"{HUB}/tree/main?expand=true")
    paths = paths_info(host, "org/model", {"paths": ["d"], "expand": True})
    assert tree.json() == plain.json()
    assert paths.json() == [row for row in plain.json() if row["path"] == "d"]
    for reply in tree, paths:
        assert "without their last commits" in reply.headers["X-HF-Warning"]
    assert "X-HF-Warning" not in host.ask(f"{HUB}/tree/main").headers


def test_without_the_hub_refs_and_sizes_follow_from_the_commit(world):
    host = world.host()
    rows = files_of(host, HUB)
    host.close()
    world.hub.status, host = 503, world.host()
    refs = host.ask(f"{HUB}/refs")
    main = {"name": "main", "ref": "refs/heads/main", "targetCommit": world.commit}
    assert refs.json() == {"branches": [main], "tags": [], "converts": []}
    assert "only the branch main" in refs.headers["X-HF-Warning"]
    info = host.ask(f"{HUB}/revision/{world.commit}?blobs=True").json()
    siblings = {one.pop("rfilename"): one for one in info["siblings"]}
    lfs = {"sha256": SHA256, "size": len(WEIGHTS), "pointerSize": 130}
    assert siblings["d/weights"].pop("lfs") == lfs
    assert siblings == {
        path: {"blobId": rows[path]["oid"], "size": len(data)} for path, data in FILES.items()
    }
    assert host.ask(f"{HUB}/tree/main/no?expand=true").headers["X-Error-Code"] == "EntryNotFound"
    assert paths_info(host, "org/model", {"paths": ["no"], "expand": True}).json() == []


def test_without_the_hub_its_own_refs_are_preferred_and_sizes_need_the_tree(world):
    world.hub.push("org/model", FILES, "other")
    host = world.host()
    refs = host.ask(f"{HUB}/refs").json()
    assert host.ask(HUB).status == 200
    world.hub.status = 503
    assert host.ask(f"{HUB}/refs").json() == refs
    assert host.ask(f"{HUB}?blobs=true").status == 503


def test_without_the_hub_a_branch_has_one_commit_in_all_answers(world):
    def answers():
        (row,) = paths_info(host, "org/model", {"paths": ["config.json"], "expand": True}).json()
        rows = host.ask(f"{HUB}/tree/main?expand=true").json()
        sizes = {row["size"], *(one["size"] for one in rows if one["path"] == "config.json")}
        (main,) = host.ask(f"{HUB}/refs").json()["branches"]
        return sizes, {main["targetCommit"], host.ask(f"{HUB}?blobs=true").json()["sha"]}

    host, longer = world.host(), b'{"layers": 2}'
    assert answers() == ({2}, {world.commit})
    commit = world.hub.push("org/model", {**FILES, "config.json": longer})
    host.read("config.json")
    world.hub.status = 503
    assert host.ask("/org/model/resolve/main/config.json").data == longer
    assert answers() == ({len(longer)}, {commit})


@pytest.mark.parametrize("closed", ["private", "gated"])
def test_without_the_hub_nothing_is_derived_for_another_token(world, closed):
    world.hub.push("org/closed", FILES, token="ann", **{closed: True})
    host, api = world.host(), "/api/models/org/closed"
    assert host.ask(f"{api}/tree/main", token="ann").status == 200
    world.hub.status = 503
    for call, status in {"/refs": 200, "?blobs=true": 200, "/tree/main/no?expand=1": 404}.items():
        statuses = [host.ask(api + call, token=one).status for one in ("ann", "bob", "")]
        assert statuses == [status, 503, 503], call


def test_a_name_lists_the_hashes_of_its_files(world):
    host = world.host()
    assert host.ask(f"{OWN}/p2p-stored/main/config.json").status == 200  # stores the whole name
    rows = files_of(host, OWN)
    assert rows["d/weights"]["lfs"]["oid"] == SHA256
    assert rows["config.json"]["lfs"]["oid"] == hashlib.sha256(b"{}").hexdigest()
    assert rows["empty"]["oid"] == hashlib.sha1(b"blob 0\0").hexdigest()
    siblings = host.ask(f"{OWN}?blobs=true").json()["siblings"]
    assert (siblings[1]["lfs"]["sha256"], siblings[1]["blobId"]) == (
        SHA256,
        rows["d/weights"]["oid"],
    )


@pytest.mark.full
def test_a_large_file_is_hashed_when_it_is_sent_whole(world):
    host = world.host()
    host.read("d/weights", "team/a", Range="bytes=-8")
    row = files_of(host, OWN)["d/weights"]
    assert "lfs" not in row and row["oid"].startswith("0" * 16)
    host.read("d/weights", "team/a")
    host.close()
    assert files_of(world.host(), OWN)["d/weights"]["lfs"]["oid"] == SHA256


def test_a_resumed_download_can_be_verified(world):
    host = world.host()
    host.read("d/weights", "team/a", Range="bytes=1000000-")
    assert files_of(host, OWN)["d/weights"]["lfs"]["oid"] == SHA256


def test_a_list_hashes_only_so_much_and_a_link_any_file(world, monkeypatch):
    monkeypatch.setattr(digests, "LISTED_BYTES_MAX", len(WEIGHTS) - 1)
    monkeypatch.setattr(digests.Digests, "_hash_all_stored", lambda *_: None)  # in the background
    host = world.host()
    for path, is_hashed in {"config.json": False, "d/weights": True}.items():
        assert host.ask(f"{OWN}/p2p-stored/main/{path}").status == 200
        assert ("lfs" in files_of(host, OWN)["d/weights"]) is is_hashed


@pytest.mark.full
def test_links_stand_for_their_targets(world, monkeypatch):
    for link, target in {"l": "d/weights", "e": "d", "d/up": "..", "gone": "nowhere"}.items():
        (world.top / link).symlink_to(target)
    world.giver.share(world.top, "team/links")
    host = world.host()
    with monkeypatch.context() as patch:
        patch.setattr(names, "LINKED_MAX", 0)
        assert host.ask("/api/models/team/links").status == 501
    assert files_of(host, "/api/models/team/links").keys() == {*FILES, "l", "e/weights"}
    assert host.read("l", "team/links") == host.read("e/weights", "team/links") == WEIGHTS
    stored = host.ask("/api/models/team/links/p2p-stored/main/l").json()["file"]
    with open(stored, "rb") as file:
        assert file.read() == WEIGHTS


def test_xet_is_for_the_entitled_and_its_errors_name_the_cure(world):
    world.hub.push("org/gated", FILES, gated=True, token="ann")
    world.hub.push("org/plain", {"a": b"a"})
    host, token = world.host(), "/api/models/org/gated/xet-read-token/main"
    assert host.ask(token, token="bob").headers["X-Error-Code"] == "GatedRepo"
    service = host.ask(token, token="ann").headers["X-Xet-Cas-Url"].removeprefix(host.url)
    plan = f"{service}/v1/reconstructions/{SHA256[::-1]}"
    ((place,),) = host.ask(plan, Range="bytes=5-7").json()["fetch_info"].values()
    assert host.ask(place["url"].removeprefix(host.url)).data == b"\0\3\0\0" * 2 + WEIGHTS[5:8]
    assert host.ask(plan, Range=f"bytes={len(WEIGHTS)}-").status == 416
    for target in (
        "/api/models/org/plain/xet-read-token/main",
        plan.replace(service, f"{xet.PREFIX}other"),
        f"{service}/v1/reconstructions/{'0' * 64}",
        f"{service}/xorbs/{SHA256[::-1]}/0-{len(WEIGHTS) + 1}",
    ):
        assert "HF_HUB_DISABLE_XET=1" in host.ask(target).headers["X-Error-Message"]
    world.hub.repositories["org/gated"].token = "another"
    assert host.ask(place["url"].removeprefix(host.url)).status == 403
