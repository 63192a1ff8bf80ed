"""Metadata, releases, bound names, followed directories and images of 0.6.0 open whole.

The release itself writes the data. All are real processes.
"""

import hashlib
import json
import random
import re
from copy import replace

import pytest
import urllib3
from origins.origin_server import OriginServer
from origins.registries import ARCHITECTURE, Registry
from releases import LIMIT_S, ROOT, Release
from text_files import texts_in, write
from waiting import succeeding

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(15)]

RELEASED, RELEASED_VERSION = "8542967a", 7
TAGGED, NOTE = "m@stable", "größe = 模型"
WAIT = ("--wait", "--timeout", "60s")
COMMAND = """
echo "$P2P_SWITCH_VERSION $P2P_SWITCH_META_STEP" >>"$HOME/commands"
if grep -q broken "$P2P_SWITCH_PATH"; then echo "cannot load these weights"; exit 1; fi
"""
RECORDS = """
import json, tracker_raft
with tracker_raft.TrackerClient(deadline_s=60) as client:
    found = client.versions("m"), client.releases("m")["m@stable"]
    print(json.dumps([[one.to_dict() for one in rows] for rows in found]))
"""
OFFLINE = """
import json, peer
fetched = peer.fetch("m@stable", "offline", offline=True)
print(json.dumps([fetched.path.read_text(), fetched.version, dict(fetched.meta)]))
"""
ORIGIN = """
import json, sys, tracker_raft
from tracker_raft.origins.reading_client import OriginClient
with tracker_raft.TrackerClient(deadline_s=60) as client:
    one = OriginClient(client).origin(sys.argv[1]).origin
    print(json.dumps([one.url, one.sha256.hex(), one.readers, dict(one.meta)]))
"""
FOLLOW = """
import peer, sys
with peer.share(sys.argv[1], "m", replace=True), peer.follow("m", "followed") as versions:
    print(next(versions).version)
"""


@pytest.fixture
def old(tmp_path):
    return replace(Release.of(RELEASED, tmp_path), host="a")


@pytest.fixture
def new(tmp_path):
    return Release(ROOT, tmp_path, host="a")


def allow_origin(home, prefix):
    """In the settings file, below the ``XDG_CONFIG_HOME`` of a :class:`Release`."""
    write(home / "con", {"p2p-cluster/p2p.toml": f'origins = ["{prefix}"]\n'})


def test_metadata_and_the_history_of_releases_open_whole(old, new, tmp_path):
    agent = "agent", "--store", "store", "--on-switch", COMMAND

    def push(release, text, step):
        (tmp_path / "weights").write_text(text)
        meta = "--meta", f"step={step}", "--meta", f"note={NOTE}"
        release.run("push", "weights", "--name", "m", "--tag", "stable", *meta, *WAIT)

    def records(release):
        return json.loads(release.python("-c", RECORDS))

    def states(history):
        return [(one["number"], one["version"], one["state"], one["back"]) for one in history]

    def assert_whole():
        for before, now in zip((versions, history), records(new), strict=True):
            assert [{key: one[key] for key in before[0]} for one in now] == before

    with old.cluster("data", trackers=1):
        old.wait_for_version(RELEASED_VERSION)
        with old.serving(*agent):
            old.run("place", TAGGED, "--at-once", 1)
            push(old, "good", 10)
            with pytest.raises(AssertionError, match="cannot load these weights"):
                push(old, "broken", 20)
            old.run("snapshot")  # the rest is in the log alone
            old.run("rollout", TAGGED, "--undo", *WAIT)
            push(old, "repaired", 30)
        versions, history = records(old)
        old.run("backup", "saved")
    assert [one["meta"] for one in versions] == [{"step": f"{n}0", "note": NOTE} for n in "123"]
    assert all(one["publisher"] and one["published_at"] for one in versions)
    assert all(one["by"] and one["time_ms"] for one in history)
    assert states(history) == [
        (4, 3, "complete", False),
        (3, 1, "complete", True),
        (2, 2, "undone", False),
        (1, 1, "complete", False),
    ]
    assert history[2]["host"] == "a"
    assert "cannot load these weights" in history[2]["message"]
    (tmp_path / "commands").unlink()

    assert json.loads(new.python("-c", OFFLINE)) == ["repaired", 3, {"step": "30", "note": NOTE}]
    with new.cluster("data", trackers=1):
        new.wait_for_version(NEWEST)
        assert_whole()
        with new.serving(*agent):
            new.run("tag", "m@v1", "stable")
            new.run("rollout", TAGGED, *WAIT)
        assert states(records(new)[1])[0] == (5, 1, "complete", True)
    assert (tmp_path / "commands").read_text() == "1 10\n"

    with new.cluster("restored", "--restore", "saved", trackers=1):
        assert_whole()


def test_a_name_stays_bound_to_its_url(old, new, tmp_path):
    data = random.Random(1).randbytes(700_000)
    sha256 = hashlib.sha256(data).hexdigest()
    with OriginServer(data) as origin:
        allow_origin(tmp_path, origin.url)
        binding = "--origin", origin.url, "--sha256", sha256, "--readers", 3, "--meta", "step=7"
        with old.cluster("data", trackers=1):
            old.wait_for_version(RELEASED_VERSION)
            old.run("publish", "in-snapshot", *binding)
            old.run("snapshot")
            old.run("publish", "in-log", *binding)
        assert origin.sent == 0

        with new.cluster("data", trackers=1), new.serving("agent", "--store", "store"):
            new.wait_for_version(NEWEST)
            for name in ("in-snapshot", "in-log"):
                bound = json.loads(new.python("-c", ORIGIN, name))
                assert bound == [origin.url, sha256, 3, {"step": "7"}]
                new.run("place", name)
                new.run("rollout", name, *WAIT)
                new.run("get", f"{name}@v1", "-o", name)
                assert (tmp_path / name).read_bytes() == data
                (version,) = json.loads(new.run("ls", name, "--versions", "--json"))
                assert version["meta"] == {"step": "7"}


def test_a_follower_removes_only_the_files_that_the_released_one_wrote(old, new, tmp_path):
    """Nobody serves the first version afterwards, so only the follower's record lists its files."""
    followed = tmp_path / "followed"
    paths = "same", "changed", "edited", "dropped", "shards/dropped", "edited-and-dropped"
    first = {path: f"{path} 1" for path in paths}
    second = {"same": "same 1", "changed": "changed 2", "edited": "edited 2", "added": "added 2"}
    own = {"notes": "mine", "shards/notes": "mine too", "edited-and-dropped": "now mine"}
    write(tmp_path / "first", first)
    write(tmp_path / "second", second)

    with old.cluster("data", trackers=1):
        old.wait_for_version(RELEASED_VERSION)
        assert old.python("-c", FOLLOW, "first") == "1\n"
    assert texts_in(followed) == first
    write(followed, own | {"edited": "my edit"})

    with new.cluster("data", trackers=1):
        assert new.python("-c", FOLLOW, "second") == "2\n"
    assert texts_in(followed) == second | own | {"edited.kept": "my edit"}


def test_pulled_and_placed_images_are_served_without_their_registry(old, new, tmp_path):
    agent = "agent", "--store", "store", "--oci", "127.0.0.1:0"

    def assert_served(log, repository):
        mirror = re.search(r"^images +(\S+),", log.read_text(), re.MULTILINE)[1]
        with urllib3.PoolManager(retries=False, timeout=LIMIT_S) as pool:

            def get(path):
                reply = pool.request("GET", f"{mirror}/v2/{repository}/{path}?ns={registry.host}")
                assert reply.status == 200, (path, reply.data)
                return reply

            for (owner, reference), image in registry.manifests.items():
                if owner == repository:
                    reply = get(f"manifests/{reference}")
                    assert reply.data == image.manifest
                    assert reply.headers["Content-Type"] == image.media_type
                    assert reply.headers["Docker-Content-Digest"] == image.digest
            for (owner, digest), data in registry.blobs.items():
                if owner == repository:
                    assert get(f"blobs/{digest}").data == data

    def assert_stored(release):
        listed = json.loads(release.run("store", "ls", "--store", "store", "--json"))["contents"]
        is_placed = {one["size"]: one["placed"] for one in listed if one["complete"]}
        assert [is_placed.get(size) for size in sizes["team/pulled"]] == [False, False], listed
        assert [is_placed.get(size) for size in sizes["team/placed"]] == [True, True], listed

    sizes = {"team/pulled": (2_100_000, 300_000), "team/placed": (2_200_000, 400_000)}
    with Registry() as registry:
        for repository, of_layers in sizes.items():
            layers = [random.Random(size).randbytes(size) for size in of_layers]
            image = registry.add_image(repository, None, layers)
            registry.add_index(repository, "v1", {f"linux/{ARCHITECTURE}": image})
        placed = f"oci://{registry.host}/team/placed:v1"
        allow_origin(tmp_path, f"oci+http://{registry.host}/")

        with old.cluster("data", trackers=1):
            old.wait_for_version(RELEASED_VERSION)
            with old.serving(*agent) as log:
                assert_served(log, "team/pulled")
                old.run("place", placed)
                old.run("rollout", placed, *WAIT)
                succeeding(lambda: assert_stored(old))

        registry.down = True  # it keeps its port, which another test could take
        with new.cluster("data", trackers=1), new.serving(*agent) as log:
            new.wait_for_version(NEWEST)
            for repository in sizes:
                assert_served(log, repository)
            new.run("rollout", placed, *WAIT)
            assert_stored(new)
