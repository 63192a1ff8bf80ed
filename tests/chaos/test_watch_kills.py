"""Watches while leaders are killed under publishes: no gap, no repeat, the order of the log."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import threading
from itertools import pairwise
from pathlib import Path

import pytest
from waiting import LIMIT_S, wait_until

from tracker_raft import Change, TrackerClient
from tracker_raft.protocol.changes import PUBLISHED, REPLACED
from tracker_raft.testing import ChaosCluster, Workload, kill, placeholder

pytestmark = pytest.mark.full

LEADER_KILLS = 3
WATCHERS = 3


class Watcher(threading.Thread):
    """Takes changes until it has seen the name that ends it."""

    def __init__(self, endpoints: list[str], last: str) -> None:
        super().__init__(name="watcher")
        self.client = TrackerClient(endpoints)
        self.watch = self.client.watch(from_index=1, deadline_s=LIMIT_S)
        self.last = last
        self.seen: list[Change] = []
        self.error: Exception | None = None

    def run(self) -> None:
        try:
            for change in self.watch:
                self.seen.append(change)
                if change.file.name == self.last:
                    return
        except Exception as error:  # noqa: BLE001 - told in the test's thread
            self.error = error


@pytest.mark.tracker_cluster(fresh=True)
@pytest.mark.seconds(20)
def test_watchers_see_each_change_once_while_leaders_are_killed(
    tracker_cluster: ChaosCluster, tmp_path: Path
) -> None:
    """Broken: a watcher misses or repeats a change when the tracker it talks to dies."""
    endpoints = tracker_cluster.endpoints
    watchers = [Watcher(endpoints[n:] + endpoints, "end") for n in range(WATCHERS)]
    command = [sys.executable, "-m", "tracker_raft", "watch", "--from", "1", "--json"]
    output, errors = tmp_path / "watch.out", tmp_path / "watch.err"
    with output.open("wb") as out, errors.open("wb") as err:
        shown = subprocess.Popen(
            [*command, "--trackers", ",".join(endpoints)],
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=err,
        )
    for watcher in watchers:
        watcher.start()
    try:
        with Workload(tracker_cluster, operations_s=100) as load:
            for _ in range(LEADER_KILLS):
                load.wait_for(50)
                with kill(tracker_cluster):
                    load.wait_for(50)
        with TrackerClient(endpoints) as client:
            end = client.publish("end", **placeholder("end"))
        for watcher in watchers:
            watcher.join(LIMIT_S)
        wait_until(lambda: '"name": "end"' in output.read_text(), "the command has shown all")
    finally:
        for watcher in watchers:
            watcher.client.close()
            watcher.watch.close()
            watcher.join(LIMIT_S)
        shown.send_signal(signal.SIGTERM)
    shown.wait(LIMIT_S)
    with (
        TrackerClient(endpoints) as client,
        client.watch(from_index=1, idle_s=LIMIT_S) as again,
    ):
        whole = []
        for change in again:
            whole.append(change)
            if change.file.name == "end":
                break
        every = list(client.files())
    load.check()

    assert [watcher.error for watcher in watchers] == [None] * WATCHERS
    assert whole[-1].place == end.at
    for watcher in watchers:
        assert watcher.seen == whole
    assert all(one.place < other.place for one, other in pairwise(whole))
    made = [change.file for change in whole if change.kind in (PUBLISHED, REPLACED)]
    told = {(file.versioned, file.content) for file in made}
    assert len(told) == len(made)
    assert {(file.versioned, file.content) for file in every} <= told
    assert shown.returncode == 0
    assert errors.read_text() == ""
    lines = output.read_text().splitlines()
    assert lines[0] == '{"event": "watching", "index": 1, "position": 0}'
    *shown_places, end_place = [
        (line["index"], line["position"]) for line in map(json.loads, lines[1:])
    ]
    assert json.loads(lines[-1])["event"] == "stopped"
    assert shown_places
    assert shown_places[-1] < end_place
    assert shown_places == [change.place for change in whole]
