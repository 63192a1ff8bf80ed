"""A destination that is a symlink stands for its folder, and stays a symlink."""

import os
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest
from fake_client import FakeClient
from fleet.content_store_driver import put
from following_fixtures import own_shelves, publisher
from services import logged
from waiting import LIMIT_S, bytes_at, wait_until

import peer
from peer import Peer
from peer.files.source.scan import scan
from peer.fleet.following import loaded_copy
from peer.fleet.store.local import directory
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError, P2PError

__all__ = ["own_shelves", "publisher"]

DOCS = {"a": "one", "sub/b": "two"}
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root gives symlinks away")
cluster = pytest.mark.tracker_cluster(nodes=1, fresh=True)
both_subscribers = pytest.mark.parametrize("how", [{}, {"load": str}], ids=["in place", "load"])


def texts(top):
    return {str(one.relative_to(top)): one.read_text() for one in top.rglob("*") if one.is_file()}


def point(link, target):
    link.unlink(missing_ok=True)
    link.symlink_to(target)
    return link


@pytest.fixture
def folder(tmp_path):
    (made := tmp_path / "disk/folder").mkdir(parents=True)
    return made


@pytest.fixture
def link(tmp_path, folder, monkeypatch):
    (home := tmp_path / "my home").mkdir()
    monkeypatch.chdir(home)
    return point(home / "docs", "../disk/folder")


@pytest.fixture
def ann(tmp_path):
    (tmp_path / "source/sub").mkdir(parents=True)
    for path, text in DOCS.items():
        (tmp_path / "source" / path).write_text(text)
    with Peer(client=FakeClient()) as own:
        own.shared = own.share(tmp_path / "source", "team/docs")
        yield own


@pytest.mark.parametrize("dest", ["docs", "./", None])
def test_a_fetch_fills_and_updates_the_folder_behind_a_symlink(ann, link, folder, dest):
    assert ann.fetch("team/docs", dest).path == folder
    assert ann.fetch("team/docs", dest).already_there
    (folder / "a").write_text("edited")
    with pytest.raises(LocalError, match="--update"):
        ann.fetch("team/docs", dest)
    ann.fetch("team/docs", dest, update=True)
    assert texts(folder) == DOCS | {"a.kept": "edited"} and link.is_symlink()
    assert [*link.parent.iterdir(), *folder.parent.iterdir()] == [link, folder]


def test_a_part_of_a_version_goes_behind_a_chain_of_symlinks(ann, link, folder, tmp_path):
    point(tmp_path / "deep", folder)
    first = point(tmp_path / "first", "deep/../../my home/docs/")
    ann.fetch("team/docs", first, include="a")
    (folder / "mine").write_text("stays")
    ann.fetch("team/docs", first, include="sub/*", update=True)
    assert texts(folder) == {**DOCS, "mine": "stays"} and first.is_symlink() and link.is_symlink()


@pytest.mark.parametrize("dest", ["./", None])
def test_a_publisher_chooses_no_symlink_for_a_content_id(ann, link, folder, dest):
    with pytest.raises(LocalError, match="only a symlink that you have named") as refusal:
        ann.fetch(ann.shared.content.hex(), dest)
    assert texts(folder) == {}
    advised = shlex.split(str(refusal.value).partition(" -o ")[2])[0]
    assert ann.fetch(ann.shared.content.hex(), advised).path == folder


@pytest.mark.parametrize("dest", ["docs", "docs/", "docs/below", "docs/further/below/"])
def test_a_dangling_symlink_is_neither_replaced_nor_filled(ann, link, folder, dest):
    folder.rmdir()
    with pytest.raises(LocalError, match=r"docs is a symlink .* Mount its disk"):
        ann.fetch("team/docs", dest, update=True)
    assert link.is_symlink() and not folder.exists()


@pytest.mark.parametrize(("target", "why"), [("docs", "be reached"), ("../source/a", "a folder")])
def test_a_symlink_to_itself_or_to_a_file_is_refused(ann, link, target, why):
    with pytest.raises(LocalError, match=why):
        ann.fetch("team/docs", point(link, target), update=True)
    assert link.is_symlink()


@needs_root
@pytest.mark.parametrize("foreign", ["my home/docs", "second", "above"])
def test_each_symlink_on_the_way_must_be_the_users_own(ann, link, folder, tmp_path, foreign):
    (folder / "mine").write_text("stays")
    point(link, point(tmp_path / "second", point(tmp_path / "above", "disk") / "folder"))
    os.lchown(tmp_path / foreign, 4321, -1)
    with pytest.raises(LocalError, match="belongs to user 4321"):
        ann.fetch("team/docs", link, update=True)
    assert texts(folder) == {"mine": "stays"}


@pytest.mark.parametrize("inside", ["store", "store/files", "store/paths", "paths/@versions"])
def test_a_symlink_into_a_store_is_refused(ann, link, tmp_path, inside):
    put(ContentStore(tmp_path / "store"), scan(tmp_path / "source"))
    directory.prepare(tmp_path / "store", tmp_path / "paths", directory.Readers())
    before = {*(tmp_path / inside).rglob("*")}
    with pytest.raises(LocalError, match=r"leads into the (store|paths) of an agent"):
        ann.fetch("team/docs", point(link, tmp_path / inside), update=True)
    assert {*(tmp_path / inside).rglob("*")} == before


@cluster
@pytest.mark.full
def test_a_symlink_to_a_loaded_version_is_refused(publisher, link):
    publisher.share("one")
    with peer.follow("m", load=str) as versions:
        point(link, next(versions).path)
        (link.parent / "other").mkdir()
        (link.parent / "other/file").touch()
        with peer.share(link.parent / "other"), pytest.raises(LocalError, match="has loaded"):
            peer.fetch("other", link, update=True)
        assert texts(link) == {"weights": "one"}


@cluster
@pytest.mark.full
@both_subscribers
def test_a_subscriber_keeps_its_records_over_a_restart(publisher, link, folder, how):
    (folder / "mine").write_text("stays")
    for text in "one", "two":
        publisher.share(text)
        with peer.follow("m", link, **how) as versions:
            next(versions)
        assert (folder / "weights").read_text() == text
    with peer.follow("m", link, offline=True, **how) as versions:
        assert (next(versions).path / "weights").read_text() == "two"
    assert {one.name for one in folder.iterdir()} - {".versions"} == {"mine", "weights"}


@cluster
@pytest.mark.full
@both_subscribers
def test_a_subscriber_waits_for_a_missing_folder_and_goes_to_the_new_target(
    publisher, link, folder, monkeypatch, caplog, how
):
    monkeypatch.setattr(loaded_copy, "RETRY_S", 0.01)
    publisher.share("one")
    with ThreadPoolExecutor() as pool, peer.follow("m", link, **how) as versions:
        next(versions)
        moved = folder.rename(folder.with_name("moved"))
        second = pool.submit(next, versions)
        publisher.share("two")
        logged(caplog, "keeps trying")
        point(link.with_name("new"), moved).replace(link)
        assert second.result(LIMIT_S).version == 2
        wait_until(lambda: bytes_at(moved / "weights") == b"two", "the copy")
    assert link.is_symlink() and not folder.exists()


@cluster
@pytest.mark.full
def test_a_restart_does_not_begin_with_the_former_target(publisher, link, folder, caplog):
    publisher.share("one")
    with peer.follow("m", link) as versions:
        next(versions)
    (other := folder.with_name("other")).mkdir()
    with pytest.raises(P2PError), peer.follow("m", point(link, other), offline=True) as again:
        next(again)
    assert "cannot begin with v1" in caplog.text


@cluster
@pytest.mark.full
def test_a_followed_file_keeps_its_path_in_a_linked_folder(publisher, link, tmp_path):
    (tmp_path / "report").write_text("one")
    with peer.share(tmp_path / "report"), peer.follow("report", link) as versions:
        assert next(versions).path == link / "report"
    with peer.follow("report", link, offline=True) as versions:
        assert next(versions).path == link / "report"
