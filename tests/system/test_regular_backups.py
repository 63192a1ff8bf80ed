"""``backup --every``: what stays in the directory, and what happens while the cluster is away."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from waiting import LIMIT_S, wait_until

from tracker_raft import Cluster, Damaged, LocalError, TrackerClient
from tracker_raft.admin.backup import regular
from tracker_raft.admin.backup.regular import BackupDirectory, take_regularly
from tracker_raft.admin.backup.restore import read_backup
from tracker_raft.admin.backup.take import Backup, take_backup

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("own_machine")]

Command = Callable[..., "subprocess.CompletedProcess[str]"]
HOUR_S = 3600.0


class Enough(Exception):
    """Ends the loop, as Ctrl-C does."""


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster.up(1) as made:
        yield made


class Days:
    """A clock that moves only while somebody sleeps. The headers of backups have the real time, so
    it begins there."""

    def __init__(self, until_s: float) -> None:
        self.now_s = 0.0
        self._until_s = until_s

    def read(self) -> float:
        return 2_000_000_000 + self.now_s

    def sleep(self, seconds: float) -> None:
        self.now_s += seconds
        if self.now_s > self._until_s:
            raise Enough


def names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.iterdir())


def test_it_goes_on_while_the_cluster_is_away(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: one failure ends the backups for good, or removes the ones there are."""
    days, place = Days(6 * HOUR_S), tmp_path / "backups"
    monkeypatch.setattr("tracker_raft.admin.backup.take.datetime", FakeTime(days))
    taken = list[Backup]()
    failures = list[tuple[str, float]]()

    def took(done: Backup) -> None:
        taken.append(done)
        if len(taken) == 3:
            cluster.kill("n1")
            directory._deadline_s = 0.1  # only while nobody can answer

    def failed(error: Exception, pause_s: float) -> None:
        failures.append((str(error), pause_s))
        assert names(place) == [".lock", *(one.path.name for one in taken[1:])]
        if len(failures) == 2:
            cluster.restart("n1")
            directory._deadline_s = LIMIT_S

    directory = BackupDirectory(place, keep=2, deadline_s=LIMIT_S, clock=days.read)
    with TrackerClient(cluster.endpoints) as client, pytest.raises(Enough), directory.owned():
        take_regularly(client, directory, HOUR_S, taken=took, failed=failed, sleep=days.sleep)
    assert [pause_s for _, pause_s in failures] == [60.0, 60.0]
    assert len(taken) == 6, "at hours 0, 1 and 2, then two minutes late from hour 3 on"
    assert names(place) == [".lock", *(one.path.name for one in taken[-2:])]
    for one in taken[-2:]:
        assert read_backup(one.path)[0] == one.head
    assert cluster.status()["last_backup_s"] == int(taken[-1].head.made_s)


class FakeTime:
    """In place of ``datetime`` where the header of a backup is made."""

    def __init__(self, days: Days) -> None:
        self._days = days

    def now(self, zone: Any) -> Any:
        return regular.datetime.fromtimestamp(self._days.read(), zone)


def test_what_the_disk_does_not_return_is_no_backup(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a backup that cannot be restored takes the place of one that can, and counts."""
    directory = BackupDirectory(tmp_path / "b", keep=1)

    def damage(path: Path) -> object:
        data = bytearray(path.read_bytes())
        data[-40] ^= 1
        path.write_bytes(data)
        return read_backup(path)

    with TrackerClient(cluster.endpoints) as client, directory.owned():
        good = directory.take(client)
        noted = cluster.status()["last_backup_s"]
        assert noted == int(good.head.made_s)
        with monkeypatch.context() as patch, pytest.raises(Damaged):
            patch.setattr(regular, "read_backup", damage)
            directory._clock = lambda: 2_000_000_000.0
            directory.take(client)
    assert names(tmp_path / "b") == [".lock", good.path.name]
    assert cluster.status()["last_backup_s"] == noted


def test_only_one_process_takes_backups_into_a_directory(tmp_path: Path) -> None:
    """Broken: two of them remove each other's backups."""
    (tmp_path / "b").mkdir()
    left = tmp_path / "b" / "p2p-20260101T000000Z.backup.part"
    left.write_bytes(b"of a process that was killed")
    with BackupDirectory(tmp_path / "b", keep=1).owned():
        assert not left.exists()
        with (
            pytest.raises(LocalError, match="this process takes backups"),
            BackupDirectory(tmp_path / "b", keep=1).owned(),
        ):
            pass


def test_the_command_runs_until_it_is_stopped(
    p2p: Command, cluster: Cluster, tmp_path: Path
) -> None:
    """Broken: the service of docs/trackers.md takes no backups, or fails when it is stopped."""
    arguments = ("backup", tmp_path / "b", "--every", "1d", "--data-dir", cluster.data_dir)
    for said in (": cluster ", " has a recent backup; the next one in 23h"):
        process = subprocess.Popen(
            [sys.executable, "-m", "tracker_raft", *map(str, arguments)],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        try:
            assert process.stdout is not None
            assert said in process.stdout.readline()
            assert "last backup: " in p2p("status", "--data-dir", cluster.data_dir).stdout
        finally:
            process.terminate()
            process.communicate(timeout=LIMIT_S)
        assert process.returncode == 0
        assert len(names(tmp_path / "b")) == 2
    for words in (("--keep", 3), ("--every", "1h", "--force"), ("--authorities-from", tmp_path)):
        assert p2p("backup", tmp_path / "c", *words).returncode == 2
    source = ("--authorities-from", tmp_path / "b")
    assert "has no authorities" in p2p(*arguments, *source).stderr


def test_a_single_backup_counts_too(cluster: Cluster, tmp_path: Path) -> None:
    """Broken: whoever takes backups from cron is told that there are none."""
    with TrackerClient(cluster.endpoints) as client:
        done = take_backup(client, tmp_path / "a")
    wait_until(lambda: cluster.status()["last_backup_s"] == int(done.head.made_s), "it is noted")
