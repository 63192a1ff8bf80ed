"""If a test here fails, a single file misses the folder that was named, or harms what is in it."""

import re

import pytest
from click.testing import CliRunner
from fake_client import FakeClient
from origins.origin_world import NAME, quick_world

from peer import Kind, Peer
from peer.assembly import fetching_peer
from peer.cli import group
from peer.fetching.destinations import kind_of
from peer.files.source.scan import scan
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system.native import shell


def texts(top):
    return {
        one.relative_to(top).as_posix(): one.read_text() for one in top.rglob("*") if one.is_file()
    }


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (made := tmp_path / "My Downloads").mkdir()
    (made / "photo").write_text("mine")
    return made


@pytest.fixture
def ann(tmp_path, monkeypatch):
    trackers = FakeClient()
    monkeypatch.setattr(fetching_peer, "_client_for", lambda *_: trackers)
    (tmp_path / "source").write_text("new")
    with Peer(client=trackers) as peer:
        peer.shared = peer.share(tmp_path / "source", "team/report")
        yield peer


def get(*words, status=0):
    done = CliRunner().invoke(group.main, ["get", *map(str, words), "--trackers", "127.0.0.1:1"])
    assert done.exit_code == status, done.output
    return done.stderr


def advised_output(text):
    return shell.split(re.search(r"-o ('[^']+'|\S+)", text)[0])


def test_a_file_goes_into_a_folder_and_replaces_only_its_namesake(ann, folder):
    (folder / "report").write_text("old")
    assert "--update" in get("team/report", "-o", folder, status=1)
    assert texts(folder) == {"photo": "mine", "report": "old"}
    get("team/report", "-o", folder, "--update")
    assert texts(folder) == {"photo": "mine", "report": "new"}


def test_a_link_to_a_folder_takes_a_file_and_needs_no_peer_once_it_has_it(ann, folder, tmp_path):
    (link := tmp_path / "link").symlink_to(folder)
    assert ann.fetch("team/report", link).path == link / "report"
    ann.shared.close()
    assert ann.fetch("team/report", link).already_there
    assert link.is_symlink() and texts(folder) == {"photo": "mine", "report": "new"}


def test_a_content_id_replaces_only_a_file_that_the_user_has_named(ann, folder):
    content = ann.shared.content
    get(content, "-o", folder, "--update")
    assert texts(folder) == {"photo": "mine", "report": "new"}
    (folder / "report").write_text("edited")
    refusal = get(content, "-o", folder, "--update", status=1)
    assert texts(folder)["report"] == "edited"
    get(content, *advised_output(refusal), "--update")
    assert texts(folder) == {"photo": "mine", "report": "new", "report.kept": "edited"}


def test_a_file_without_a_name_needs_one(ann, folder):
    ann.client.remove("team/report")
    with pytest.raises(BadRequest, match="no name") as refusal:
        ann.fetch(ann.shared.content, folder)
    get(ann.shared.content, *advised_output(str(refusal.value)))
    assert texts(folder) == {"photo": "mine", "NAME": "new"}


@pytest.mark.parametrize("words", [(), ("--update",), ("-o", ".")])
def test_a_folder_with_the_name_of_the_file_stays(ann, folder, words):
    folder = folder.rename(folder.with_name("report"))
    refusal = get("team/report", *words, status=1)
    assert "--update" not in refusal and "remove" not in refusal
    get("team/report", *advised_output(refusal))
    assert texts(folder) == {"photo": "mine", "report": "new"}


def test_a_directory_still_takes_the_place_of_a_folder(ann, folder, tmp_path):
    (tree := tmp_path / "tree").mkdir()
    (tree / "one").write_text("1")
    shared = ann.share(tree)
    with pytest.raises(LocalError, match="older copy, update it, which keeps your own files"):
        ann.fetch("tree", folder)
    assert "--update" not in get("tree", "-o", ".", status=1), "it would be refused"
    assert "--delete" not in get("tree", "-o", ".", "--update", status=1), "it would be refused"
    assert texts(ann.fetch("tree", folder, delete=True).path) == {"one": "1"}
    shared.close()
    ann.client.remove("tree")
    assert ann.fetch(shared.content, folder).already_there


def test_an_empty_file_goes_into_a_folder(ann, folder, tmp_path):
    (tmp_path / "empty").touch()
    ann.share(tmp_path / "empty")
    assert ann.fetch("empty", folder, update=True).path == folder / "empty"
    assert texts(folder) == {"photo": "mine", "empty": ""}


@pytest.mark.parametrize("size", [1, 127, 128, 16384, 16385, 70_000, 140_000])
def test_a_record_shows_whether_its_version_is_a_single_file(tmp_path, size):
    (tmp_path / "f").write_bytes(b"x" * size)
    for path, kind in ((tmp_path / "f", Kind.FILE), (tmp_path, Kind.TREE)):
        length = len(scan(path, piece_bytes=16384).manifest.encode())
        assert kind_of(FileRecord("n", 1, bytes(32), size, length, 16384)) is kind


@pytest.mark.full
def test_a_file_at_an_origin_goes_into_a_folder(folder, tmp_path, monkeypatch):
    with quick_world(tmp_path, b"new", monkeypatch) as world:
        world.client.bind_origin(NAME, world.server.url)
        assert world.fetch(world.peer(), folder.name, seed=False).path == folder / "a"
    assert texts(folder) == {"photo": "mine", "a": "new"}


def test_a_name_that_becomes_a_directory_does_not_replace_the_folder(ann, folder, tmp_path):
    get("team/report", "-o", folder, "--update")
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree/page").write_text("newer")
    ann.share(tmp_path / "tree", "team/report", replace=True)
    said = get("team/report", "-o", folder, "--update", status=1)
    assert texts(folder) == {"photo": "mine", "report": "new"}
    (folder / "report").rename(folder / "old")
    get("team/report", *advised_output(said), "--update")
    assert texts(folder) == {"photo": "mine", "old": "new", "report/page": "newer"}
    (folder / "report/stale").write_text("goes")
    get("team/report", "-o", folder / "report", "--update", "--delete")
    assert texts(folder / "report") == {"page": "newer"}


def test_a_path_with_a_slash_gets_no_advice_to_add_one(ann, folder, tmp_path):
    (folder / "tree").mkdir()
    (folder / "tree/page").write_text("old")
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree/page").write_text("newer")
    ann.share(tmp_path / "tree")
    said = get("tree", "-o", f"{folder}/", status=1)
    assert "--update" in said and "end the path" not in said
