"""What the revision ``main`` of a cluster's name means while no tracker answers."""

import pytest
from gateways import Failed, Mirror, site_in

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
