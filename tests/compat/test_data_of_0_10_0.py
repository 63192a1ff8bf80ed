"""What 0.10.0 stored for the first time opens whole, and its copies are known as copies.

The release itself writes the data. All are real processes.
"""

import json

import pytest
from releases import RELEASES, ROOT, Release, own_base_port
from text_files import texts_in, write
from waiting import succeeding

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(15)]

RELEASED = "38bdd5b1"
FOLLOW = """
import sys, peer

with peer.follow(*sys.argv[1:]) as versions:
    print(*next(versions).edited)
"""
FOUND = """
import json, sys
from tracker_raft import TrackerClient, TrackerNode
from tracker_raft.testing import placeholder

secret, name, port = sys.argv[1:]
members = {"a": f"127.0.0.1:{int(port) + 1}"}
listen = f"127.0.0.1:{port}"
with TrackerNode("a", data_dir="a", listen=listen, members=members, secret=secret) as a:
    a.wait_ready()
    with TrackerClient(a) as client:
        client.publish(name, **placeholder(name))
        print(json.dumps([client.status()["history"], [one.name for one in client.files()]]))
"""
ONE = {"config": "1", "old": "old", "same": "same"}
TWO = {"config": "2", "new": "new", "same": "same"}


@pytest.fixture
def old(tmp_path):
    return Release.of(RELEASED, tmp_path)


@pytest.fixture
def new(tmp_path):
    return Release(ROOT, tmp_path)


def test_a_cluster_with_a_secret_keeps_its_history(old, new):
    secret, port = old.run("new-secret").strip(), own_base_port(1)
    history, _ = json.loads(old.python("-c", FOUND, secret, "first", port))
    assert history
    assert json.loads(new.python("-c", FOUND, secret, "second", port)) == [
        history,
        ["first", "second"],
    ]


def test_copies_and_live_shares_go_on(old, new, tmp_path):
    write(tmp_path / "docs", ONE)
    live = "share", "docs", "--name", "ann/docs", "--live"
    with old.cluster("data", trackers=1):
        old.wait_for_version(RELEASES[RELEASED].cluster_version)
        with old.serving(*live):
            old.python("-c", FOLLOW, "ann/docs", "followed/")
            old.run("get", "ann/docs", "-o", "fetched", "--update")
    for copy in "followed/docs", "fetched":
        write(tmp_path / copy, {"same": "edit", "mine": "m"})
    (tmp_path / "docs/old").unlink()
    write(tmp_path / "docs", TWO)

    with new.cluster("data", trackers=1):
        new.wait_for_version(NEWEST)
        write(tmp_path / "other", {"draft": "d"})
        refused = pytest.raises(AssertionError, match="is a copy of ann/docs")
        with new.serving("share", "other", "--name", "eve/docs"), refused:
            new.run("get", "eve/docs", "-o", "followed/", "--update")
        with new.serving(*live):  # its record spares it --replace
            succeeding(lambda: new.run("get", "ann/docs@v2", "-o", "fetched", "--update"))
            assert new.python("-c", FOLLOW, "ann/docs", "followed/").split() == ["same"]
    assert texts_in(tmp_path / "fetched") == TWO | {"same.kept": "edit", "mine": "m"}
    assert texts_in(tmp_path / "followed/docs") == TWO | {"same": "edit", "mine": "m"}


def test_the_folder_of_a_watched_share_stays_its_owners(old, new, tmp_path):
    write(tmp_path / "docs", ONE)
    write(tmp_path / "other", TWO)
    with old.cluster("data", trackers=1):
        with old.serving("share", "docs", "--name", "docs", "--watch"):
            pass
        with new.serving("share", "other", "--name", "docs", "--replace"):
            new.python("-c", FOLLOW, "docs", "docs")
    assert texts_in(tmp_path / "docs") == TWO | {"config.kept": "1", "old": "old"}
