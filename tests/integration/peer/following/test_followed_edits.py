"""If a test here fails, a follower does more for a small edit than to bring the changed files."""

import pytest
from edited_trees import EDITS, OLD, age, changed_by, described, edited, published, with_new_date
from waiting import wait_until

import peer

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1, fresh=True)]


@pytest.fixture
def share(publisher, tmp_path_factory):
    def run(entries):
        published(source := tmp_path_factory.mktemp("source"), entries)
        publisher.host.share(source, "m", replace=True)

    return run


@pytest.mark.parametrize("options", [{}, {"seed": True}, {"load": str}], ids=str)
def test_unchanged_files_keep_their_dates(share, tmp_path, options):
    share(OLD)
    with peer.follow("m", copy := tmp_path / "copy", **options) as versions:
        next(versions)
        age(copy)
        share(new := edited(OLD, edit := EDITS["two far apart"]))
        next(versions)
    assert (described(copy), with_new_date(copy)) == (new, changed_by(edit))
    assert (copy / "large").stat().st_nlink == 1


def test_a_seed_ends_before_the_next_version_links_its_files(share, tmp_path):
    """Its monitor would hash each of them, because a link sets the change time."""
    share(OLD)
    with peer.follow("m", tmp_path / "copy", seed=True) as versions:
        first = next(versions)
        share(edited(OLD, {"a/new": "1", "b/new": "2"}))
        assert (next(versions).is_serving, first.is_serving) == (True, False)


def test_a_restart_ends_the_hard_links_to_a_loaded_version(share, tmp_path):
    share(OLD)
    with peer.follow("m", copy := tmp_path / "copy", load=str) as versions:
        loaded = next(versions).path
    (copy / "large").unlink()
    (copy / "large").hardlink_to(loaded / "large")
    with peer.follow("m", copy, load=str) as versions:
        next(versions)
        wait_until(lambda: (copy / "large").stat().st_nlink == 1, "the file is a copy")


@pytest.mark.parametrize("name", ["m", "other"])
def test_a_follower_takes_over_the_copy_of_a_fetch(share, publisher, tmp_path, monkeypatch, name):
    """The trackers have forgotten that version."""
    monkeypatch.setenv("P2P_HASH_CACHE", str(tmp_path / "hashes"))
    published(tmp_path / "first", {"top": "t", "one": "1"})
    with publisher.host.share(tmp_path / "first", name):
        peer.fetch(name, copy := tmp_path / "copy", update=True)
    publisher.host.client.remove(name)
    share(new := {"one": "1", "two": "2"})
    with peer.follow("m", copy) as versions:
        next(versions)
    assert described(copy) == new
