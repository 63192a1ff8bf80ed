"""The instances of a service that embeds its trackers, each with a directory and two ports."""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path

from ports import free_port
from waiting import LIMIT_S, wait_until

from tracker_raft import NoLeader, P2PError, TrackerNode
from tracker_raft.testing import placeholder


class Instances:
    """Starts trackers by id. ``common`` has the settings that all of them get."""

    def __init__(self, directory: Path, **common) -> None:
        self.directory = directory
        self.common = common
        self.running: dict[str, TrackerNode] = {}
        self._ports: dict[str, tuple[int, int]] = {}

    def listen(self, node: str) -> str:
        return f"127.0.0.1:{self._ports_of(node)[0]}"

    def raft(self, node: str) -> str:
        return f"127.0.0.1:{self._ports_of(node)[1]}"

    def _ports_of(self, node: str) -> tuple[int, int]:
        if node not in self._ports:
            self._ports[node] = free_port(), free_port()
        return self._ports[node]

    def start(self, node: str, members: str = "", **settings) -> TrackerNode:
        """Start or restart ``node``. Ids are single letters, and ``members`` lists them."""
        self.stop(node)
        tracker = TrackerNode(
            node,
            **{
                "data_dir": self.directory / node,
                "listen": self.listen(node),
                "raft_listen": self.raft(node),
                "members": {one: self.raft(one) for one in members},
                "http": "off",
                "election_timeout_s": 1,
                **self.common,
                **settings,
            },
        )
        self.running[node] = tracker.start()
        return tracker

    def found(self, members: str, **settings) -> list[TrackerNode]:
        """Start these trackers with one list, and wait until all are ready."""
        started = [self.start(node, members, **settings) for node in members]
        for tracker in started:
            tracker.wait_ready(LIMIT_S)
        return started

    def stop(self, nodes: str) -> None:
        for node in nodes:
            if (tracker := self.running.pop(node, None)) is not None:
                with suppress(P2PError):
                    tracker.close()

    def lose_disk(self, nodes: str) -> None:
        self.stop(nodes)
        for node in nodes:
            shutil.rmtree(self.directory / node)

    def close(self) -> None:
        self.stop("".join(self.running))


def publish(tracker: TrackerNode, name: str) -> None:
    tracker.client.publish(name, **placeholder(name), deadline_s=LIMIT_S)


def names(tracker: TrackerNode) -> list[str]:
    tracker.wait_ready(LIMIT_S)
    return [file.name for file in tracker.client.files()]


def voters(tracker: TrackerNode) -> str:
    return "".join(one.node for one in tracker.client.members(deadline_s=LIMIT_S) if one.votes)


def waits_because(tracker: TrackerNode, words: str) -> str:
    """Wait until the time-out of ``wait_ready`` has these words, and return its message."""
    said = [""]

    def says_so() -> bool:
        try:
            tracker.wait_ready(0.05)
        except NoLeader as error:
            said[0] = str(error)
            return words in said[0]
        raise AssertionError(f"{tracker} is ready")

    try:
        wait_until(says_so, f"it says {words!r}")
    except AssertionError as error:
        error.add_note(said[0])
        raise
    return said[0]
