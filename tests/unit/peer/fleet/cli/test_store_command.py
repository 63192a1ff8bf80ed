"""If a test here fails, a user cannot see, keep or free what the store of a host has."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from fleet.content_store_driver import put, random_file, stored_files

from peer.cli.group import main
from peer.files.source.scan import scan
from peer.fleet.store.local.bindings import Bindings
from peer.fleet.store.local.versions import VersionPaths
from peer.fleet.store.store import ContentStore
from tracker_raft.protocol.records import FileRecord

Run = Callable[..., Result]


@pytest.fixture
def store(tmp_path: Path) -> ContentStore:
    return ContentStore(tmp_path / "store")


@pytest.fixture
def run(store: ContentStore) -> Run:
    return lambda *words: CliRunner().invoke(
        main, ["store", *words, "--store", str(store.directory)]
    )


def test_contents_are_listed_pinned_and_removed(
    run: Run, store: ContentStore, tmp_path: Path
) -> None:
    """Broken if what a user pinned by its name leaves, or cannot be removed."""
    one = put(store, random_file(tmp_path / "one", 3000), "models/a@stable").hex()
    two = put(store, random_file(tmp_path / "two", 2000), "models/b").hex()
    assert run("pin", "models/a@stable").stdout == f"pinned {one[:16]}  models/a@stable\n"
    lines = run("ls").stdout.splitlines()
    assert lines[1].split() == [two[:16], "2.0", "kB", "0s", "ago", "models/b"]
    assert lines[2].split()[5:] == ["pinned", "models/a@stable"]
    assert lines[3].startswith("5.0 kB in ")
    assert run("gc", "--limit", "4k").exit_code == 0
    told = json.loads(run("ls", "--json").stdout)
    assert [(each["content"], each["pinned"]) for each in told["contents"]] == [(one, True)]
    assert json.loads(run("unpin", one[:8], "--json").stdout) == [one]
    assert run("rm", one).exit_code == 0
    assert store.contents() == []


def test_a_name_of_two_contents_is_asked_back(
    run: Run, store: ContentStore, tmp_path: Path
) -> None:
    """Broken if an old version is pinned or removed instead of the new one."""
    ids = [put(store, random_file(tmp_path / name), "models/a").hex() for name in "ab"]
    refused = run("rm", "models/a")
    assert refused.exit_code != 0
    assert all(one[:16] in refused.stderr for one in ids)
    assert "'models/c' is not in the store" in run("pin", "models/c").stderr
    assert len(store.contents()) == 2


def test_pin_keeps_the_present_version_of_a_name(
    run: Run, store: ContentStore, tmp_path: Path
) -> None:
    """Broken if a name that had a second version cannot be pinned, or keeps the old one."""
    first, second = (put(store, random_file(tmp_path / name), "models/a@stable") for name in "ab")
    assert run("pin", "models/a@stable").stdout.startswith(f"pinned {second.hex()[:16]}")
    store.place({first})  # the tag was moved back
    assert run("pin", "models/a@stable").stdout.startswith(f"pinned {first.hex()[:16]}")
    assert run("verify", "models/a@stable").stdout.startswith("2 versions")
    assert run("unpin", "models/a@stable").exit_code == 0
    assert not any(one.pinned for one in store.contents())


def test_damage_is_reported_and_removed(run: Run, store: ContentStore, tmp_path: Path) -> None:
    """Broken if a script takes a damaged store for a sound one."""
    content = put(store, random_file(tmp_path / "one"), "models/a").hex()
    assert "1 version, 16.4 kB: all files are intact" in run("verify").stdout
    path = stored_files(store)[0]
    path.chmod(0o600)
    path.write_bytes(bytes(path.stat().st_size))
    found = run("verify", "models/a")
    assert found.exit_code == 1
    assert f"{content[:16]}: its file was damaged and set aside" in found.stderr
    assert "incomplete damaged" in run("ls").stdout
    again = run("verify")
    assert again.exit_code == 1 and "awaits its repair" in again.stderr


def test_a_mistyped_directory_is_not_created(tmp_path: Path) -> None:
    """Broken if a typing error shows an empty store."""
    result = CliRunner().invoke(main, ["store", "ls", "--store", str(tmp_path / "stroe")])
    assert result.exit_code == 1
    assert "there is no store in" in result.stderr
    assert not (tmp_path / "stroe").exists()


def test_another_directory_is_not_made_a_store(tmp_path: Path) -> None:
    result = CliRunner().invoke(main, ["store", "gc", "--store", str(tmp_path)])
    assert "there is no store in" in result.stderr
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("limit", ["100", " 100 ", "1.5", "999999", "0", "", "-1", "G", "1,5G"])
def test_a_limit_without_its_unit_removes_nothing(
    run: Run, store: ContentStore, tmp_path: Path, limit: str
) -> None:
    put(store, random_file(tmp_path / "one"))
    assert run("gc", "--limit", limit).exit_code == 2
    assert len(store.contents()) == 1
    agent = CliRunner().invoke(main, ["agent", "--limit", limit, "--store", str(tmp_path / "new")])
    assert (agent.exit_code, "--limit" in agent.stderr) == (2, True)


@pytest.mark.parametrize(("limit", "left"), [("1", 0), ("100B", 0), ("1k", 0), ("1000000", 1)])
def test_a_limit_that_was_meant_holds(
    run: Run, store: ContentStore, tmp_path: Path, limit: str, left: int
) -> None:
    put(store, random_file(tmp_path / "one"))
    assert run("gc", "--limit", limit).exit_code == 0
    assert len(store.contents()) == left


def test_versions_and_tags_are_known(run: Run, store: ContentStore, tmp_path: Path) -> None:
    """Broken if a tag that was moved back still means the version that was used last."""
    one, two = (put(store, random_file(tmp_path / name), "m@stable") for name in "ab")
    for version, content in ((1, one), (2, two), (1, one)):
        record = FileRecord("m", version, content, 1, 1, 524288)
        Bindings(store.directory).remember("m@stable", record, ["cluster"])
    rows = run("ls").stdout.splitlines()[1:3]
    assert sorted(row.split()[5:] for row in rows) == [["m@v1", "m@stable"], ["m@v2"]]
    assert json.loads(run("pin", "m@stable", "--json").stdout) == [one.hex()]
    assert "matches 2 stored versions" in run("rm", "m").stderr
    assert run("rm", "m@v2").exit_code == 0
    (left,) = json.loads(run("ls", "--json").stdout)["contents"]
    assert (left["versions"], left["current"]) == (["m@v1"], ["m@stable"])


@pytest.mark.parametrize("command", ["pin", "unpin", "rm"])
def test_a_tag_means_what_ls_shows(run, store, tmp_path, command):
    old, new = (put(store, random_file(tmp_path / name), "m@stable") for name in "ab")
    for version, content in enumerate((old, new), 1):
        record = FileRecord("m", version, content, 1, 1, 524288)
        Bindings(store.directory).remember("m@stable", record, ["cluster"])
    store.pin(old)
    assert run("verify", "m@stable").stdout.startswith("1 version,")
    done = run(command, "m@stable", "--json")
    assert json.loads(done.stdout) == [new.hex()]
    assert (old.hex()[:16] in done.stderr) == (command == "unpin")
    assert store.snapshot().stored[old].pinned


def test_gc_frees_what_may_go_and_explains_the_rest(run, store, tmp_path):
    pinned, placed, read, _ = (put(store, random_file(tmp_path / name), name) for name in "abcd")
    store.pin(pinned)
    store.place([placed])
    with store.hold(read):
        done = run("gc", "--limit", "1")
        staying = json.loads(run("gc", "--json").stdout)["staying"]
    assert done.exit_code == 1
    assert done.stderr.startswith("evicted 1 version: d\n")
    assert f"1 version stays: pinned; see 'store unpin'\n  {pinned.hex()[:16]}" in done.stdout
    assert staying == {pinned.hex(): "pinned", placed.hex(): "placed", read.hex(): "in_use"}


def test_verify_mends_and_reports_a_changed_path(run, store, tmp_path):
    (tmp_path / "tree").mkdir()
    for name in ("kept", "removed"):
        random_file(tmp_path / "tree" / name)
    path = VersionPaths(store).use(put(store, scan(tmp_path / "tree")))
    path.chmod(0o700)
    (path / "removed").rename(path / "added")
    found = run("verify")
    assert found.exit_code == 1
    assert "'removed' was removed" in found.stderr
    assert "'added' was added" in found.stderr
    assert sorted(one.name for one in path.iterdir()) == ["kept", "removed"]
    assert run("verify").exit_code == 0


def test_a_base_is_listed_as_such_and_collected(
    run: Run, store: ContentStore, tmp_path: Path
) -> None:
    assert ContentStore(store.directory, reserve=0).bases.add(random_file(tmp_path / "one"), "m")
    assert run("ls").stdout.splitlines()[1].split()[5:] == ["base", "m"]
    assert json.loads(run("ls", "--json").stdout)["contents"][0]["base"] is True
    assert run("gc").exit_code == 0
    assert not stored_files(store)
