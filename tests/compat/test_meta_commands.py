"""``--meta`` on ``share`` and ``publish``, and the undo of a bare name. All are real processes."""

import json

import pytest
from releases import ROOT, Release

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(30)]

WAIT = ("--wait", "--timeout", "60s")


@pytest.fixture
def p2p(tmp_path):
    release = Release(ROOT, tmp_path)
    (tmp_path / "files").mkdir()
    (tmp_path / "files/a").write_text("unchanged")
    with release.cluster("data", trackers=1):
        release.wait_for_version(NEWEST)
        yield release


def described(p2p, name):
    return [one["meta"] for one in json.loads(p2p.run("ls", name, "--versions", "--json"))]


def test_share_takes_metadata_and_a_tag(p2p):
    with p2p.serving("share", "files/a", "--meta", "step=1", "--tag", "stable"):
        p2p.run("get", "a@stable", "-o", "copy")
    with pytest.raises(AssertionError, match="with other metadata"):
        p2p.run("share", "files/a", "--meta", "step=2")
    with p2p.serving("share", "files", "--each", "--replace", "--meta", "step=2"):
        assert described(p2p, "a") == [{"step": "1"}, {"step": "2"}]


def test_the_reader_of_an_origin_publishes_its_metadata(p2p):
    url = (p2p.home / "files").as_uri()
    (p2p.home / "p2p.toml").write_text(f'origins = ["{url}/"]')
    p2p.run("publish", "m", "--origin", f"{url}/a", "--meta", "step=1")
    with p2p.serving("get", "m", "--config", "p2p.toml", "-o", "copy", "--seed"):
        (record,) = json.loads(p2p.run("ls", "m", "--json"))
    assert (record["version"], record["meta"]) == (1, {"step": "1"})


@pytest.mark.parametrize("good", [{}, {"step": "1"}])
def test_an_undo_publishes_the_good_metadata_again(p2p, good):
    push = "push", "files/a", "--name", "m", *WAIT
    with p2p.serving("agent", "--on-switch", '[ "$P2P_SWITCH_META_STEP" != broken ]'):
        p2p.run("place", "m", "--at-once", 1)
        p2p.run(*push, *(f"--meta={key}={value}" for key, value in good.items()))
        with pytest.raises(AssertionError, match="exit status 1"):
            p2p.run(*push, "--meta", "step=broken")
        p2p.run("rollout", "m", "--undo", *WAIT)
    assert described(p2p, "m") == [good, {"step": "broken"}, good]
