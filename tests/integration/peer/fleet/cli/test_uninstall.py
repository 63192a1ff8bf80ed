"""``uninstall`` in a home directory of its own, without processes."""

from __future__ import annotations

import json
import os
import stat
from pathlib import Path

import pytest
from click.testing import CliRunner

from peer.cli.group import main
from peer.cli.uninstalling import command, survey
from peer.files import removal
from peer.fleet.agent.process import Unit, unit_of
from peer.fleet.store.disk import DISK
from peer.fleet.store.file_times import STORED_NS
from peer.fleet.store.local.directory import Readers, prepare
from peer.fleet.store.local.links import Links
from peer.fleet.store.local.places import Kind, record
from peer.fleet.store.store import ContentStore
from tracker_raft.identity import mounted

ID = "ab" * 32


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    for name in [*os.environ]:
        if name.startswith(("XDG_", "HF_", "HUGGINGFACE_", "P2P_", "ZDOTDIR")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(mounted, "TEMPORARY", tmp_path)
    monkeypatch.setattr(survey, "sockets_of", lambda named: [])
    monkeypatch.setattr(survey, "served_stores", lambda named: [])
    for module in (survey, command):
        monkeypatch.setattr(module, "user_runtime", lambda: ())
    return tmp_path.resolve()


def run(*arguments):
    return CliRunner().invoke(main, [*map(str, arguments)], catch_exceptions=False)


def write(path, text="x"):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def files(top):
    return sorted(os.path.relpath(one.path, top) for one in removal.files_below(str(top)))


def stocked(store, paths=None):
    """A store with one file, and a placed name whose read-only path links to it."""
    ContentStore(store)
    record(Kind.STORE, store)
    top = prepare(store, paths, Readers())
    file = write(store / "files" / "ab" / ID, "w" * 1000)
    file.chmod(0o444)
    os.utime(file, ns=(STORED_NS, STORED_NS))
    (version := top / "@versions" / ID).mkdir()
    (version / "w").hardlink_to(file)
    version.chmod(0o555)
    Links(top, DISK).set("m/a@", bytes.fromhex(ID))
    return file


def test_it_removes_our_files_and_none_of_the_users(home):
    """Broken: a directory that holds a store goes whole, or a link is followed."""
    file = stocked(home / "data", home / "paths")
    (home / "linked").hardlink_to(file)
    own = ["data/files/notes", "data/hub/x", "paths/m/notes", ".config/p2p-cluster/reload.sh"]
    own += [f"elsewhere/{ID}", ".local/state/p2p-cluster/logs/mine.log"]
    for name in own:
        write(home / name)
    (home / "data/files/cd").symlink_to(home / "elsewhere")
    (home / "data/incoming" / ID).symlink_to(home / "elsewhere")
    write(home / ".config/p2p-cluster/identity/key.pem")
    write(home / ".config/p2p-cluster/p2p.toml", "not toml")
    write(home / ".bashrc", "alias a=b\n")
    assert run("completion", "bash").exit_code == 0

    done = run("uninstall", "--yes")

    assert done.exit_code == 0, done.output
    assert files(home) == sorted([*own, "linked", ".bashrc", "data/files/cd"])
    assert stat.S_IMODE((home / "linked").stat().st_mode) == 0o444
    assert (home / ".bashrc").read_text() == "alias a=b\n"
    assert "private key" in done.stderr
    assert f"{home / 'data'}, which holds files" in done.stdout
    assert "uninstall tracker-raft" in done.stdout


@pytest.mark.parametrize(("flags", "status"), [((), 1), (("--json",), 1), (("--dry-run",), 0)])
def test_nothing_goes_without_consent(home, flags, status):
    stocked(home / "store")
    before = files(home)
    done = run("uninstall", *flags)
    assert (done.exit_code, files(home)) == (status, before)
    assert "nothing was removed" in done.output


def test_a_hard_link_counts_once(home):
    stocked(home / "store")
    listed = json.loads(run("uninstall", "--dry-run", "--json").stdout)
    (store,) = (one for one in listed["items"] if one["kind"] == "store")
    assert (store["path"], listed["removed"]) == (str(home / "store"), False)
    assert 1000 <= store["bytes"] < 2000


@pytest.mark.parametrize("place", [".cache/p2p-cluster/store", ".local/share/p2p-cluster-store"])
def test_it_removes_what_a_failed_rm_has_left(home, place):
    stocked(store := home / place)
    for one in store.iterdir():
        assert one.name == "paths" or removal.remove(one)
    assert run("uninstall", "--yes").exit_code == 0
    assert not [*home.rglob("p2p-cluster*")]


def test_a_failure_is_named_and_the_next_attempt_finds_the_store(home, monkeypatch):
    file = stocked(home / "store")
    with monkeypatch.context() as failing:
        failing.setattr(os.path, "ismount", lambda path: Path(path) == file)
        done = run("uninstall", "--yes")
    assert done.exit_code == 1
    assert f"not removed: {file}: it is a mount point" in done.stderr
    assert run("uninstall", "--yes").exit_code == 0
    assert files(home) == []


def test_only_a_store_of_this_format_is_removed(home):
    for name in ("format", "agent.txt", "contents.txt"):
        write(home / "other" / name, "1")
    assert run("uninstall", "--yes", "--store", home / "other").exit_code == 2
    stocked(home / "store")
    write(home / "store/format", "2\n")
    before = files(home / "store")
    assert "of a newer format" in run("uninstall", "--yes").stdout
    assert (files(home / "store"), len(files(home / "other"))) == (before, 3)


def test_the_hubs_own_downloads_stay(home):
    file, repository = stocked(home / "store"), home / "hf/models--a--b"
    record(Kind.HUB_CACHE, home / "hf")
    write(repository / "blobs/theirs")
    (repository / "blobs/ours").hardlink_to(file)
    for name in ("ours", "theirs"):
        write(repository / "refs" / name, f"of-{name}")
        (snapshot := repository / "snapshots" / f"of-{name}").mkdir(parents=True)
        (snapshot / "w").symlink_to(f"../../blobs/{name}")
    assert run("uninstall", "--yes").exit_code == 0
    assert files(repository) == ["blobs/theirs", "refs/theirs", "snapshots/of-theirs/w"]


@pytest.mark.parametrize(
    ("environment", "group", "parent", "unit"),
    [
        ({"SYSTEMD_EXEC_PID": "7"}, "system.slice/a.service", "systemd", Unit("a.service")),
        ({"INVOCATION_ID": "x"}, "user@1.service/a.service", "systemd", Unit("a.service", True)),
        ({"SYSTEMD_EXEC_PID": "6"}, "system.slice/cron.service", "systemd", None),
        ({"INVOCATION_ID": "x"}, "system.slice/cron.service", "bash", None),
        ({}, "system.slice/cron.service", "systemd", None),
    ],
)
def test_only_the_main_process_of_a_service_is_restarted(environment, group, parent, unit):
    assert unit_of(7, environment, f"0::/{group}\n", parent) == unit
