"""The mirror gives no plausible wrong answer about a name of the cluster."""

import json
from urllib.parse import quote

import pytest
from gateways.adapters import Failed, Mirror, Missing, site_in

from peer.gateways.hub.namespaces import follow_namespaces
from peer.gateways.pull_through.answers import Answers

NAME = "team/llm"


@pytest.fixture
def site(tmp_path, monkeypatch):
    with site_in(tmp_path, monkeypatch) as site:
        yield site


@pytest.fixture
def mirror(site):
    """It has served the tag ``main``, and stores only a newer version."""
    mirror = Mirror(site)
    site.publish(NAME, {"f": b"tagged"}, "main")
    site.publish(NAME, {"f": b"newest"})
    site.keep(NAME)
    assert mirror.read(NAME, "f") == b"tagged"
    return mirror


def test_the_newest_version_does_not_stand_in_for_the_tag(site, mirror):
    site.trackers.away = True
    for reference in (NAME, f"{NAME}@HEAD"):
        with pytest.raises(Failed):
            mirror.read(reference, "f")


def test_it_is_the_newest_version_once_the_tag_is_removed(site, mirror):
    site.trackers.untag(NAME, "main")
    assert mirror.read(NAME, "f") == b"newest"
    site.trackers.away = True
    assert mirror.read(NAME, "f") == b"newest"


def test_each_listed_ref_is_a_revision(mirror):
    refs = json.loads(mirror.document(f"/api/models/{NAME}/refs"))
    for one in (refs["branches"][0], refs["tags"][0]):
        info = mirror.document(f"/api/models/{NAME}/revision/{quote(one['ref'], '')}")
        assert json.loads(info)["sha"] == one["targetCommit"]


def test_a_folder_may_end_with_a_slash(site, mirror):
    site.publish("m", {"sub/f": b"1"})
    rows = json.loads(mirror.document("/api/models/m/tree/main/sub%2F"))
    assert [row["path"] for row in rows] == ["sub/f"]


@pytest.mark.parametrize("name", ["m", "team/m"])
def test_the_hub_is_not_asked_for_the_commits_of_a_name(site, mirror, name):
    site.publish(name, b"1")
    with pytest.raises(Missing, match="is a name of the cluster"):
        mirror.document(f"/api/models/{name}/commits/main")


def test_a_name_may_end_like_a_call(site, mirror):
    for name in ("team/tree", "team/commits", "team/revision"):
        site.publish(name, b"1")
        assert json.loads(mirror.document(f"/api/models/{name}"))["id"] == name


def test_an_outage_sends_no_unserved_name_of_the_cluster_to_the_hub(site, mirror):
    site.publish("fresh/m", {"f": b"ours"})
    follow_namespaces(
        site.trackers, Answers(site.store.directory / "hub/answers", site.store.disk), 0
    )
    site.trackers.away = True
    with pytest.raises(Failed, match="tracker"):
        mirror.read("fresh/m", "f")
