"""Real ``node`` processes as an operator handles them, and the oracle that watches them.

The oracle believes no tracker about its history. Each write has the name of the history that
acknowledged it, and the test knows which directory has which history, wherever it is moved. Each
request goes to one tracker over a connection of its own, because a client would try others.
"""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from itertools import count, permutations
from pathlib import Path
from typing import Any

from ports import free_pair
from waiting import LIMIT_S

from peer.files.source.hash_cache import ENVIRONMENT
from tracker_raft import NotFound, TrackerClient
from tracker_raft.config import MIB, PROTOCOL_VERSION
from tracker_raft.errors import P2PError
from tracker_raft.identity.credentials import DIRECTORY, Credentials, Trust
from tracker_raft.protocol import wire
from tracker_raft.protocol.files import List, Publish
from tracker_raft.protocol.sessions import OpenSession
from tracker_raft.protocol.trackers import Status
from tracker_raft.settings import Settings

HOST = "127.0.0.1"
POLL_S = 0.05
ELECTION_TIMEOUT_MS = 500
"""Short, as a story has dozens of elections. An extra one is harmless: requests are repeated."""
KEPT = "P2P_PORTS", "P2P_AGENT", ENVIRONMENT
"""The variables of ``conftest.py``. Any other could select the cluster of who runs the tests."""

ENDED, REFUSED, SERVES = "ended", "is refused", "serves"


@dataclass(frozen=True)
class Program:
    """A ``p2p-cluster``."""

    name: str
    words: tuple[str, ...]
    environment: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Options:
    """What an operator edits. ``members`` are pairs of an id and a Raft address."""

    members: tuple[tuple[str, str], ...] = ()
    join: str = ""
    secure: bool = False
    secret: str = field(default="", repr=False)
    secret_in_file: bool = False
    found: bool = True


@dataclass(eq=False)
class History:
    name: str
    acknowledged: set[str] = field(default_factory=set)


@dataclass(eq=False)
class Disk:
    """What the test knows of the contents of a directory."""

    history: History | None = None
    is_copy: bool = False
    """A write through a copy would make a diverged clone, which only its state hash betrays."""


@dataclass(eq=False)
class Tracker:
    """A machine: its id, ports and path stay, while options and the disk at that path change."""

    name: str
    node: str
    path: Path
    program: Program
    usual: Options = field(default_factory=Options)
    """The options that are right for it."""
    disk: Disk = field(default_factory=Disk)
    port: int = field(default_factory=free_pair)
    process: subprocess.Popen | None = None
    log_from: int = 0

    def __repr__(self) -> str:
        return self.name

    @property
    def endpoint(self) -> str:
        return f"{HOST}:{self.port}"

    @property
    def entry(self) -> tuple[str, str]:
        """Its entry in a list of members."""
        return self.node, f"{HOST}:{self.port + 1}"

    @property
    def log(self) -> Path:
        return self.path.with_suffix(".log")

    @property
    def runs(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def said(self) -> str:
        """Its output since its last start."""
        return self.log.read_bytes()[self.log_from :].decode(errors="replace")

    def ask(self, *requests: dict[str, Any]) -> list[dict[str, Any] | None]:
        """The body of each reply, or None for an error or a broken connection."""
        replies: dict[int, dict[str, Any]] = {}
        with suppress(OSError, P2PError), ExitStack() as stack:
            connection = stack.enter_context(socket.create_connection((HOST, self.port), LIMIT_S))
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if (own := Credentials.found(self.path / DIRECTORY)) is not None:
                connection = stack.enter_context(own.client(Trust.TRACKERS).wrap_socket(connection))
            messages = enumerate([{"op": "hello", "protocol": PROTOCOL_VERSION}, *requests])
            connection.sendall(b"".join(wire.encode({"id": n, **m}, MIB) for n, m in messages))
            decoder = wire.FrameDecoder(MIB)
            while len(replies) <= len(requests) and (data := connection.recv(65536)):
                replies.update((one["id"], one) for one in decoder.feed(data) if "id" in one)
        return [replies.get(number + 1, {}).get("ok") for number in range(len(requests))]

    def publishes(self, name: str) -> bool:
        """Try it once. A repeat does no harm, as the name gets the same content."""
        (opened,) = self.ask(OpenSession().to_wire())
        if opened is None:
            return False
        request = Publish(name, name.encode().ljust(32), 1, 100, 16384).to_wire()
        return self.ask({**request, "session": opened["session"], "seq": 1, "low": 1}) != [None]


class RunningClient:
    """A program that has used a cluster, and keeps running whatever happens to the trackers. It has
    a copy of a tracker's key, so only its own memory protects it."""

    def __init__(self, trackers: list[Tracker], place: Path) -> None:
        self.history = trackers[0].disk.history
        identity = "none"
        if (trackers[0].path / DIRECTORY).exists():
            left_out = shutil.ignore_patterns("founding.txt", ".*")
            identity = shutil.copytree(trackers[0].path / DIRECTORY, place, ignore=left_out)
        endpoints = [one.endpoint for one in trackers]
        self.client = TrackerClient(endpoints, identity=identity, settings=Settings())

    def is_served(self, deadline_s: float = LIMIT_S) -> bool:
        """Whether it gets an answer. That must be from its own history."""
        try:
            self.client.lookup(min(self.history.acknowledged), deadline_s=deadline_s)
        except NotFound as error:
            raise AssertionError(f"another founding has answered a client: {error}") from error
        except P2PError:
            return False
        return True


def listing(level: str) -> dict[str, Any]:
    return {**List(limit=1000).to_wire(), "level": level}


class Site:
    """Trackers below ``home``. :attr:`story` has all that was done to them."""

    def __init__(self, home: Path, program: Program) -> None:
        self.home, self.program = home, program
        self.trackers: list[Tracker] = []
        self.histories: dict[str, History] = {}
        self.status: dict[Tracker, dict[str, Any]] = {}
        """Of the trackers that answered at the last look."""
        self.story: list[str] = []
        self.complaints: list[str] = []
        """Faults in the wording of a refusal. The story goes on, as it may find worse."""
        self._numbers = count(1)
        self._clients: list[RunningClient] = []

    def client_of(self, trackers: list[Tracker]) -> RunningClient:
        """Start a client of this working cluster."""
        self._clients.append(
            made := RunningClient(trackers, self.home / f"key-{next(self._numbers)}")
        )
        assert made.is_served(), "a client of a working cluster gets no answer"
        return made

    def close(self) -> None:
        for one in self._clients:
            one.client.close()
        for tracker in self.trackers:
            if tracker.process is not None:
                tracker.process.kill()
                tracker.process.wait()

    # -- what an operator does -------------------------------------------------------------------

    def note(self, text: str) -> None:
        text = re.sub(r"p2p\S*://\S+", "TOKEN", text).replace(f"{self.home}/", "")
        for one in self.trackers:
            text = text.replace(one.endpoint, f"<{one}>").replace(one.entry[1], f"<{one}>")
        self.story.append(text)

    def new_tracker(self, cluster: str, node: str, program: Program | None = None) -> Tracker:
        name = f"{cluster}-{node}"
        self.trackers.append(Tracker(name, node, self.home / name, program or self.program))
        return self.trackers[-1]

    def _launch(self, program: Program, words, variables=(), **streams) -> subprocess.Popen:
        own = {key: value for key, value in os.environ.items() if not key.startswith("P2P_")}
        own |= {key: os.environ[key] for key in KEPT if key in os.environ}
        own |= {"HOME": str(self.home)}
        for kind in ("DATA", "CONFIG", "CACHE", "STATE"):
            own[f"XDG_{kind}_HOME"] = str(self.home / kind.lower())
        return subprocess.Popen(
            [*program.words, *map(str, words)],
            cwd=self.home,
            env={**own, **program.environment, **dict(variables)},
            stdin=subprocess.DEVNULL,
            text=True,
            **streams,
        )

    def run(self, *words: object) -> str:
        """The output of a command, which must succeed."""
        self.note(f"p2p-cluster {' '.join(map(str, words))}")
        pipe = subprocess.PIPE
        with self._launch(self.program, words, stdout=pipe, stderr=pipe) as process:
            try:
                output, errors = process.communicate(timeout=3 * LIMIT_S)
            finally:
                process.kill()
        assert process.returncode == 0, f"a command fails: {output}{errors}"
        return output.strip()

    def start(self, tracker: Tracker, options: Options | None = None) -> None:
        """Returns once it answers or has ended, so that the order of starts is the drawn one."""
        assert not tracker.runs
        options, words, variables = options or tracker.usual, [], {}
        for node, address in options.members:
            words += "--member", f"{node}={address}"
        words += ["--join", options.join] * bool(options.join) + ["--secure"] * options.secure
        words += ["--no-found"] * (not options.found)
        if options.secret and options.secret_in_file:
            file = self.home / f"secret-{next(self._numbers)}"
            file.touch(mode=0o600)
            file.write_text(f"{options.secret}\n")
            words += "--secret-file", str(file)
        elif options.secret:
            variables["P2P_NODE_SECRET"] = options.secret
        self.note(" ".join([f"start {tracker} ({tracker.program.name})", *words, *variables]))
        words += "--id", tracker.node, "--data-dir", tracker.path, "--listen", tracker.endpoint
        words += "--http", "off", "--election-timeout", ELECTION_TIMEOUT_MS
        with tracker.log.open("ab") as log:
            tracker.log_from = log.tell()
            tracker.process = self._launch(
                tracker.program, ["node", *words], variables, stdout=log, stderr=log
            )
        self.until(lambda: tracker in self.status or not tracker.runs, f"{tracker} answers or ends")

    def stop(self, *trackers: Tracker, kill: bool = False) -> None:
        for tracker in trackers:
            if tracker.runs:
                self.note(f"{'kill' if kill else 'stop'} {tracker}")
                tracker.process.kill() if kill else tracker.process.terminate()
        for tracker in trackers:
            if tracker.process is not None:
                tracker.process.wait(LIMIT_S)
        # Else the oracle could take a connection with the dead for one with a successor.
        self.until(lambda: not self._unexplained_links(), "the others notice the stop")

    def take_disk(self, tracker: Tracker) -> tuple[Path, Disk]:
        """Move its directory aside. It is left with an empty one."""
        assert not tracker.runs
        aside, disk = self.home / f"aside-{next(self._numbers)}", tracker.disk
        self.note(f"move {tracker.path} to {aside}")
        tracker.path.mkdir(exist_ok=True)
        tracker.path.rename(aside)
        tracker.disk = Disk()
        return aside, disk

    def copy_disk(self, tracker: Tracker) -> tuple[Path, Disk]:
        assert not tracker.runs
        copy = self.home / f"copy-{next(self._numbers)}"
        self.note(f"copy {tracker.path} to {copy}")
        shutil.copytree(tracker.path, copy, symlinks=True)
        return copy, Disk(tracker.disk.history, is_copy=True)

    def put_disk(self, tracker: Tracker, taken: tuple[Path, Disk]) -> None:
        """Put a directory in the place of the present one, which is deleted."""
        assert not tracker.runs
        self.note(f"move {taken[0]} to {tracker.path}")
        shutil.rmtree(tracker.path, ignore_errors=True)
        taken[0].rename(tracker.path)
        tracker.disk = taken[1]

    def write(self, tracker: Tracker) -> None:
        """Wait until it serves, and publish a name through it. If it has no names, that begins a
        new history."""
        self.until_serving([tracker])
        if tracker.disk.is_copy:
            return
        if tracker.disk.history is None:
            tracker.disk.history = History(f"history{len(self.histories) + 1}")
            self.histories[tracker.disk.history.name] = tracker.disk.history
        name = f"{tracker.disk.history.name}/{next(self._numbers)}"
        self.note(f"publish {name} through {tracker}")
        self.until(lambda: tracker.publishes(name), f"{tracker} acknowledges a write")
        tracker.disk.history.acknowledged.add(name)

    # -- the oracle's first half: histories stay apart, and whole --------------------------------

    def look(self) -> None:
        """Ask every tracker for its status and its own state, and judge them."""
        self.status = {}
        for tracker in self.trackers:
            if tracker.runs:
                status, own = tracker.ask(Status().to_wire(), listing("local"))
                if status is not None:
                    self.status[tracker] = status
                if own is not None:
                    self._judge_names(tracker, own)
        unexplained = self._unexplained_links()
        for one, other in permutations(self.status, 2):
            assert not {(one, other.node), (other, one.node)} <= unexplained, (
                f"two histories act as one cluster: {one} with {one.disk.history} and {other} "
                f"with {other.disk.history} are connected"
            )

    def _unexplained_links(self) -> set[tuple[Tracker, str]]:
        """Connections to an id, under which no tracker of the same history runs. Two clusters can
        have the same ids."""

        def may_meet(one: Tracker, other: Tracker) -> bool:
            return len({one.disk.history, other.disk.history} - {None}) < 2

        return {
            (one, node)
            for one, status in self.status.items()
            for node in status["links"]
            if not any(
                other.node == node and other.runs and may_meet(one, other)
                for other in self.trackers
            )
        }

    def _judge_names(self, tracker: Tracker, reply: dict[str, Any]) -> set[str]:
        names = {row["name"] for row in reply["files"]}
        found = {self.histories[name.partition("/")[0]] for name in names}
        if found and tracker.disk.history is None:
            tracker.disk.history = min(found, key=lambda one: one.name)
        assert found <= {tracker.disk.history}, (
            f"a directory has a stranger's writes: {tracker} had {tracker.disk.history}, and "
            f"lists {sorted(names)}"
        )
        return names

    def serves(self, tracker: Tracker) -> bool:
        """Whether it answers a linearizable read. That must have every acknowledged write."""
        if not self.status.get(tracker, {}).get("leader"):
            return False
        (reply,) = tracker.ask(listing("linearizable"))
        if reply is None or reply["more"]:
            return False
        names, history = self._judge_names(tracker, reply), tracker.disk.history
        lost = sorted(history.acknowledged - names) if history else []
        assert not lost, f"acknowledged writes are lost: {tracker} serves without {lost}"
        return True

    def until(self, condition: Callable[[], object], what: str) -> None:
        if not self._comes_true(condition):
            raise AssertionError(f"not within {LIMIT_S} s: {what}")

    def _comes_true(self, condition: Callable[[], object]) -> bool:
        until_s = time.monotonic() + LIMIT_S
        while True:
            self.look()
            if condition():
                return True
            if time.monotonic() > until_s:
                return False
            time.sleep(POLL_S)

    # -- the second half: what has one history works, and a refusal names its remedy -------------

    def until_serving(self, trackers: Iterable[Tracker]) -> None:
        for tracker in trackers:
            self.until(lambda one=tracker: self.serves(one) or not one.runs, f"{tracker} serves")
            assert tracker.runs, f"{tracker} must serve, and has ended: {tracker.said()[-1000:]}"

    def _reasons(self, tracker: Tracker) -> list[str]:
        """The refusals in its status. A tracker may dial none of the running ones, and only refuse
        their calls. So their status counts too, if it has data or its listed members are gone."""
        status = self.status.get(tracker, {})
        own = [*status.get("refused", {}).values()]
        listed = {row["raft"] for row in status.get("members", ())} - {tracker.entry[1]}
        are_gone = listed and listed.isdisjoint(one.entry[1] for one in self.status)
        if tracker.disk.history is None and not are_gone:
            return own
        return own + [
            said["refused"][row["node"]]
            for said in self.status.values()
            for row in said["members"]
            if row["raft"] == tracker.entry[1] and row["node"] in said["refused"]
        ]

    def outcome(self, tracker: Tracker) -> str:
        """Wait until a tracker with a doubtful set-up has ended, serves, or knows of a refusal."""
        found = []

        def is_decided() -> bool:
            if not tracker.runs:
                found.append(ENDED)
            elif self.serves(tracker):
                found.append(SERVES)
            elif self._reasons(tracker):
                found.append(REFUSED)
            return bool(found)

        self.until(is_decided, f"{tracker} serves, ends, or says why it is refused")
        self.note(f"  {tracker} {found[0]}")
        if found == [ENDED]:
            assert tracker.process.returncode > 0, f"{tracker} ends without an error"
            assert "Traceback" not in tracker.said(), tracker.said()
        return found[0]

    def expect_remedy(self, tracker: Tracker, remedy: str) -> None:
        """Its output or its status must come to match the pattern, unless it serves after all."""

        def words() -> str:
            return " ".join([tracker.said(), *self._reasons(tracker)])

        def is_named() -> bool:
            return re.search(remedy, words(), re.IGNORECASE) is not None

        self._comes_true(lambda: is_named() or not tracker.runs or self.serves(tracker))
        if not is_named() and not self.serves(tracker):
            self.complaints.append(f"{tracker} names no remedy like /{remedy}/: {words()[-700:]}")
            self.note(f"  {tracker} names no remedy")

    def report(self) -> str:
        keys = "role", "leader", "votes", "joining", "applied", "links", "history", "refused"
        last = [f"{one}: { {k: said.get(k) for k in keys} }" for one, said in self.status.items()]
        return "\n".join([*self.story, "-- the last look", *last, *self.complaints])
