"""Users find and get the files inside a shared folder: ``ls --inside``, and ``get NAME/PATH``."""

import json
import shlex
import threading
from pathlib import Path
from unicodedata import normalize

import pytest
from click.testing import CliRunner
from waiting import LIMIT_S

from peer import NoSource, Peer
from peer.cli.group import main
from peer.fetching import folder_search
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import NotFound
from tracker_raft.testing import placeholder

pytestmark = pytest.mark.full

MAC = normalize("NFD", "résumé.txt")
TWINS = [normalize(form, "twins/é") for form in ("NFC", "NFD")]
FILES = [
    *("q1.csv", "tables/q1.csv", "tables/Budget 2.csv", "old/tables/q1.csv", "-it's [1]*.txt"),
    *("-it's 1x.txt", "icon@2x.png", "me@home (1).txt", "tab\there", MAC, *TWINS),
]


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    top = tmp_path_factory.mktemp("docs")
    for path in FILES:
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_text(ascii(path))
    (top / "latest").symlink_to("tables/q1.csv")
    with Cluster.up(1) as cluster, Peer(cluster, agent=False) as owner:
        for name in ("team/docs", "-dash"):
            owner.share(top, name)
        owner.share(top / "q1.csv", "team/single")
        owner.client.tag("team/docs@v1", "stable")
        yield cluster


@pytest.fixture
def run(shared, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for limit in ("fetching.inner_paths.ASK_S", "fetching.folder_search.STALL_S"):
        monkeypatch.setattr(f"peer.{limit}", LIMIT_S)
    monkeypatch.setattr("peer.cli.path_hints.MANIFEST_S", LIMIT_S)
    monkeypatch.setattr("click.testing._NamedTextIOWrapper.fileno", lambda _: 1, raising=False)
    trackers = ",".join(shared.endpoints)
    return lambda verb, *words: CliRunner().invoke(main, [verb, "--trackers", trackers, *words])


def paste(said):
    """Run the last ``get`` command in ``said`` as a shell would, and return its output."""
    words = shlex.split(said[said.rindex("p2p-cluster get ") :])[1:]
    assert "--trackers" in words
    words, target = (words[:-2], words[-1]) if words[-2] == ">" else (words, None)
    with pytest.MonkeyPatch.context() as patch:
        sent = bytearray()
        patch.setattr("peer.cli.piping._write", lambda _, data: sent.extend(data))
        result = CliRunner().invoke(main, words)
    assert result.exit_code == 0, result.output
    if target is not None:
        Path(target).write_bytes(sent)
    return sent.decode()


def here():
    return {str(path): path.read_text() for path in Path().rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("typed", "status", "paths"),
    [
        ("team/docs/q1.csv", 1, ["q1.csv"]),
        ("team/docs/tables", 1, ["tables/q1.csv", "tables/Budget 2.csv"]),
        ("team/docs/tables/", 2, ["tables/q1.csv", "tables/Budget 2.csv"]),
        ("team/docs/-it's [1]*.txt", 1, ["-it's [1]*.txt"]),
        ("team/docs/icon@2x.png", 1, ["icon@2x.png"]),
        ("team/docs/me@home (1).txt", 2, ["me@home (1).txt"]),
        ("team/docs/tab\there", 2, ["tab\there"]),
        ("team/docs@stable/tables/q1.csv", 2, ["tables/q1.csv"]),
        ("team/docs/./tables//q1.csv@v1", 2, ["tables/q1.csv"]),
        ("team/docs/latest", 1, ["tables/q1.csv"]),
        ("team/docs/résumé.txt", 1, [MAC]),
    ],
)
def test_the_command_in_the_error_gets_exactly_that_path(run, typed, status, paths):
    result = run("get", typed)
    assert result.exit_code == status
    paste(result.stderr)
    assert here() == {f"docs/{path}": ascii(path) for path in paths}


@pytest.mark.parametrize(
    ("words", "place"),
    [
        (["team/docs/tables/q1.csv", "-o", "my copy.csv"], "my copy.csv"),
        (["team/docs/tables/q1.csv", "-o", "new/"], "new/docs/tables/q1.csv"),
        (["team/docs/tables/q1.csv", "-o", "docs"], "docs/tables/q1.csv"),
        (["team/docs/tables/q1.csv", "-o", "."], "docs/tables/q1.csv"),
        (["team/docs/tables/q1.csv", "-o", "docs/mine", "--update"], "docs/tables/q1.csv"),
        (["--seed", "--", "-dash/tables/q1.csv"], "-dash/tables/q1.csv"),
    ],
)
def test_the_command_respects_the_destination_and_loses_no_file(run, words, place):
    Path("docs").mkdir()
    Path("docs/mine").write_text("mine")
    said = run("get", "--signed-by", "any", "--no-agent", *words).stderr
    assert f"writes it to {place}:" in said and "--signed-by any --no-agent" in said
    paste(said)
    assert here() == {"docs/mine": "mine", place: "'tables/q1.csv'"}


def test_the_command_replaces_a_file_only_for_a_user_who_asked_for_that(run):
    Path("docs").mkdir()
    Path("docs/q1.csv").write_text("mine")
    *said, command = run("get", "team/docs/q1.csv").stderr.splitlines()
    assert "--update" not in command and "if it is an older copy, add --update" in said[-1]
    paste(run("get", "team/docs/q1.csv", "--delete").stderr)
    assert here() == {"docs/q1.csv": "'q1.csv'"}


@pytest.mark.parametrize("path", TWINS, ids=["composed", "decomposed"])
def test_twins_can_be_read_one_by_one(run, shared, path):
    assert paste(run("get", f"team/docs/{path}", "-o", "-").stderr) == ascii(path)
    with Peer(shared, agent=False) as peer, peer.open("team/docs", path) as file:
        assert file.read().decode() == ascii(path)


@pytest.mark.parametrize(
    "typed", ["team/docs/nothing", "team/single/a", "team/docs@old", "no/such"]
)
def test_no_command_is_suggested_that_would_fail(run, typed):
    result = run("get", typed)
    assert result.exit_code == 1
    assert "include" not in result.stderr


@pytest.mark.parametrize("verb", ["ls", "peers"])
def test_other_commands_show_it_too(run, verb):
    paste(run(verb, "team/docs/q1.csv").stderr)
    assert [*here()] == ["docs/q1.csv"]


def test_the_errors_of_the_library_name_the_call(run, shared):
    with Peer(shared, agent=False) as peer:
        with pytest.raises(NotFound, match=r"use fetch\('team/docs', include='/q1.csv'\)$"):
            peer.fetch("team/docs/q1.csv")
        with pytest.raises(NotFound, match=r"use open\('team/docs', 'q1.csv'\)$"):
            peer.open("team/docs/q1.csv")
        with pytest.raises(NotFound, match=r"use list_files\('team/docs'\)$"):
            peer.list_files("team/docs/tables")


@pytest.mark.parametrize(
    ("match", "paths"),
    [
        ("BUDGET", ["tables/Budget 2.csv"]),
        ("budget*", ["tables/Budget 2.csv"]),
        ("docs/old", ["old/tables/q1.csv"]),
        ("résumé", [MAC]),
        ("latest", ["latest"]),
        ("team", []),
    ],
)
def test_a_search_finds_paths_inside_folders(run, shared, match, paths):
    result = run("ls", "team/", "--match", match, "--inside", "--json")
    found = json.loads(result.stdout)
    assert (result.exit_code, found["unread"]) == (0, [])
    assert [one["path"] for one in found["files"]] == paths
    assert len(found["names"]) == (2 if match == "team" else 0)
    with Peer(shared, agent=False) as peer:
        assert [one.path for one in peer.find_files("team/", match=match).files] == paths


def test_a_search_shows_how_to_get_a_file_and_names_the_folders_that_it_missed(run, shared):
    with TrackerClient(shared) as client:
        client.publish("gone", **placeholder("gone") | {"manifest_bytes": 5000})
        result = run("ls", "--match", "budget", "--inside")
        client.remove("gone")
    assert result.exit_code == 1
    assert "team/docs  v1" in result.stdout and "tables/Budget 2.csv" in result.stdout
    assert "gone@v1: nobody serves it" in result.stderr
    paste(result.stderr.splitlines()[0])
    assert [*here()] == ["-dash/tables/Budget 2.csv"]


def test_silent_folders_are_awaited_together(run, monkeypatch):
    both = threading.Barrier(2, timeout=LIMIT_S)

    def silent(sources, record, stall_s):
        both.wait()
        raise NoSource(f"silent for {stall_s:g} s")

    monkeypatch.setattr(folder_search, "read_manifest", silent)
    result = run("ls", "--match", "budget", "--inside", "--timeout", "90s", "--json")
    assert result.exit_code == 1
    assert json.loads(result.stdout)["unread"] == [
        {"name": name, "version": 1, "reason": "silent for 90 s"} for name in ("-dash", "team/docs")
    ]
