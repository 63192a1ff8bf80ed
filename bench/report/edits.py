"""What a small edit costs two hosts, until the second one has it in its copy of the folder.

``follow`` stands beside Syncthing, and ``get --update`` beside rsync. Each contender has its own
two hosts, with the same files and the same edits.
"""

from __future__ import annotations

import os
import random
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.harness.hosts import PROGRAM, Host, bare_hosts
from bench.harness.meters import Meter, Usage
from bench.harness.waiting import wait_quiet, wait_until
from bench.report.figure import Figure
from bench.report.transfers import Scale
from bench.rivals import commands, syncthing

FOLDER = "folder"
FILES_OF_A_DIRECTORY, FILE_BYTES = 100, (200, 4000)
SMALL_EDIT, LARGE_EDIT = 40, 4096
AFTERMATH_S = 2.0
"""A measurement ends when the hosts have been quiet for this long, so that late work counts."""
FIRST_COPY_S = 3600.0
RSYNC_PORT = 873
WRITTEN_BUDGET_MB = 1.0


class Change(NamedTuple):
    """New bytes that overwrite a part of a file."""

    path: str
    offset: int
    data: bytes

    def make(self, top: Path) -> None:
        with (top / self.path).open("r+b") as file:
            os.pwrite(file.fileno(), self.data, self.offset)

    def is_in(self, top: Path) -> bool:
        with suppress(FileNotFoundError), (top / self.path).open("rb") as file:
            return os.pread(file.fileno(), len(self.data), self.offset) == self.data
        return False


class Sample(NamedTuple):
    usage: Usage
    delay_s: float
    command_s: float
    """The part of the delay in which the receiver's command ran."""
    new_dates: int


class Sides:
    """The host on which the folder is edited, and the one that has its copy."""

    def __init__(self, giver: Host, taker: Host) -> None:
        self.giver, self.taker, self.meter = giver, taker, Meter((giver, taker))
        self.source, self.copy = giver.home / FOLDER, taker.home / FOLDER
        for host in giver, taker:  # IPv6 would look for routers, which counts on the wire
            host.space.ip("addr flush dev eth0 scope link")

    def command_s(self, *command: object) -> float:
        begun_s = time.perf_counter()
        self.meter.run(self.taker, *command)
        return time.perf_counter() - begun_s

    def wait_for_first_copy(self, paths: Sequence[str]) -> None:
        for path in paths:
            wait_until((self.copy / path).exists, f"{path} arrives", limit_s=FIRST_COPY_S)
        wait_quiet(self.meter.cpu_s, AFTERMATH_S, FIRST_COPY_S)

    def sample(self, changes: Sequence[Change], update: Update) -> Sample:
        dates = _dates(self.copy)
        os.sync()
        wait_quiet(self.meter.cpu_s)
        before, begun_s = self.meter.so_far(), time.perf_counter()
        for change in changes:
            change.make(self.source)
        command_s = update()
        wait_until(lambda: all(one.is_in(self.copy) for one in changes), "the edit arrives")
        delay_s = time.perf_counter() - begun_s
        wait_quiet(self.meter.cpu_s, AFTERMATH_S)
        usage = self.meter.so_far().since(before)
        subprocess.run(["diff", "-rq", "-x", syncthing.MARKER, self.source, self.copy], check=True)
        return Sample(usage, delay_s, command_s, len(_dates(self.copy) - dates))


def _dates(top: Path) -> set[tuple[Path, int]]:
    return {(one, one.stat().st_mtime_ns) for one in top.rglob("*") if one.is_file()}


# -- the contenders -------------------------------------------------------------------------------

Update = Callable[[], float]
"""Does what the receiver must do after an edit, and returns the seconds of its command."""
Contender = Callable[[Sides], AbstractContextManager[Update]]
"""Begins the first copy."""


def _by_itself() -> float:
    return 0.0


@contextmanager
def _watched(sides: Sides, how: str = "--watch") -> Iterator[subprocess.Popen[bytes]]:
    """Start three trackers and a watched share, as the guide to sharing does."""
    giver, data = sides.giver, ("--data-dir", sides.giver.home / "trackers")
    giver.p2p("up", 3, "--detach", "--listen", giver.address, *data)
    try:
        sides.taker.p2p("join", giver.p2p("invite", "--as", "reader").strip())
        yield giver.serve("share", FOLDER, how)
    finally:
        giver.p2p("down", *data)


@contextmanager
def _follow(sides: Sides, how: str = "--watch") -> Iterator[Update]:
    with _watched(sides, how):
        sides.taker.start(*PROGRAM, "follow", FOLDER, "-o", FOLDER)
        yield _by_itself


@contextmanager
def _get(sides: Sides) -> Iterator[Update]:
    get, edits = (*PROGRAM, "get", FOLDER, "-o", FOLDER), 0

    def update() -> float:
        nonlocal edits
        edits += 1
        line = f"published {FOLDER}@v{1 + edits},"
        wait_until(lambda: line in sides.giver.output(share), "the edit is published")
        return sides.command_s(*get, "--update")

    with _watched(sides) as share:
        sides.taker.run(*get)
        yield update


@contextmanager
def _syncthing(sides: Sides) -> Iterator[Update]:
    with syncthing.syncing(sides.giver, sides.taker, FOLDER):
        yield _by_itself


@contextmanager
def _rsync(sides: Sides) -> Iterator[Update]:
    giver = sides.giver
    giver.start(*commands.rsyncd(giver.home, sides.source, RSYNC_PORT, giver.address))
    giver.wait_listening(RSYNC_PORT)
    rsync = "rsync", "-a", "--delete", f"rsync://{giver.address}/d/", FOLDER
    sides.taker.run(*rsync)
    yield lambda: sides.command_s(*rsync)


# -- the folders ----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Workload:
    """A folder and its edits. The same seed gives each contender the same ones."""

    sizes: dict[str, int]
    """The size of each file, by its path."""
    edits: dict[str, int]
    """The words for each kind of edit, and the number of files that it changes."""
    edit_bytes: int

    def write(self, top: Path) -> None:
        chance = random.Random(0)
        for path, size in self.sizes.items():
            (top / path).parent.mkdir(parents=True, exist_ok=True)
            (top / path).write_bytes(chance.randbytes(size))

    def changes(self, files: int, chance: random.Random) -> list[Change]:
        """Return ``files`` random changes, each in a different top-level directory."""
        by_directory: dict[str, Change] = {}
        while len(by_directory) < files:
            path = chance.choice([*self.sizes])
            offset = chance.randint(0, self.sizes[path] - self.edit_bytes)
            change = Change(path, offset, chance.randbytes(self.edit_bytes))
            by_directory[path.partition("/")[0]] = change
        return [*by_directory.values()]


def small_files(count: int) -> Workload:
    count, chance = max(2, count), random.Random(0)
    directories = max(2, count // FILES_OF_A_DIRECTORY)
    sizes = {f"part-{n % directories}/file-{n}": chance.randint(*FILE_BYTES) for n in range(count)}
    return Workload(sizes, {f"{n} of {count:,} files": n for n in (1, 2)}, SMALL_EDIT)


def large_file(megabytes: int) -> Workload:
    words = f"{LARGE_EDIT // 1024} KiB in {megabytes} MB"
    return Workload({"large": megabytes * 10**6}, {words: 1}, LARGE_EDIT)


# -- the cases ------------------------------------------------------------------------------------


def _measured(
    folder: Path, work: Workload, rounds: int, contenders: Sequence[Contender]
) -> dict[str, list[list[Sample]]]:
    """Return the samples of each contender, for each kind of edit."""
    chance, running = random.Random(1), []
    samples = {words: [list[Sample]() for _ in contenders] for words in work.edits}
    with ExitStack() as ends:
        for number, contender in enumerate(contenders):
            sides = Sides(*ends.enter_context(bare_hosts(2, folder / str(number))))
            work.write(sides.source)
            running.append((sides, ends.enter_context(contender(sides))))
            sides.wait_for_first_copy([*work.sizes])
        for _ in range(rounds):
            for words, files in work.edits.items():
                changes = work.changes(files, chance)
                for own, (sides, update) in zip(samples[words], running, strict=True):
                    own.append(sides.sample(changes, update))
    return samples


COSTS: tuple[tuple[str, str, Callable[[Sample], float]], ...] = (
    ("on the wire", "kB", lambda one: one.usage.wire / 1e3),
    ("written", "MB", lambda one: one.usage.written / 1e6),
    ("read", "MB", lambda one: one.usage.read / 1e6),
    ("CPU time", "s", lambda one: one.usage.cpu_s),
    ("delay", "s", lambda one: one.delay_s),
)


def figures(
    case: str, rival: str, ours: Sequence[Sample], theirs: Sequence[Sample]
) -> Iterator[Figure]:
    dates = [max(one.new_dates for one in own) for own in (ours, theirs)]
    notes = {"written": f"files with a new date: ours {dates[0]:,}, theirs {dates[1]:,}"}
    if command_s := statistics.median(one.command_s for one in ours):
        notes["delay"] = f"the command took {command_s:.2f} s, after the share had published"
    for cost, unit, value in COSTS:
        values = [*map(value, ours)], [*map(value, theirs)]
        yield Figure(f"{case}: {cost}", rival, unit, *values, notes.get(cost, ""))


def _followed(folder: Path, work: Workload, rounds: int) -> Iterator[Figure]:
    rival = f"Syncthing {syncthing.release()}"
    for words, samples in _measured(folder, work, rounds, (_follow, _syncthing)).items():
        yield from figures(f"`follow`, an edit of {words}", rival, *samples)


def edit(folder: Path, scale: Scale) -> Iterator[Figure]:
    return _followed(folder, small_files(scale.of(10_000)), scale.rounds)


def edit_100000(folder: Path, scale: Scale) -> Iterator[Figure]:
    """Compare our costs among 100,000 and 10,000 files. Syncthing would copy for an hour."""
    many, few = (
        _measured(folder / str(count), small_files(scale.of(count)), scale.rounds, (_follow,))
        for count in (100_000, 10_000)
    )
    for (words, (ours,)), (fewer, (theirs,)) in zip(many.items(), few.items(), strict=True):
        yield from figures(f"`follow`, an edit of {words}", f"ours with {fewer}", ours, theirs)


def edit_live(folder: Path, scale: Scale) -> Iterator[Figure]:
    work, live = small_files(scale.of(100_000)), partial(_follow, how="--live")
    words = max(work.edits, key=work.edits.__getitem__)
    work = replace(work, edits={words: work.edits[words]})
    (samples,) = _measured(folder, work, scale.rounds, (live,))[words]
    written = [one.usage.written / 1e6 for one in samples]
    case = f"`follow` of a live share, an edit of {words}: written"
    yield Figure(case, "our budget", "MB", written, [WRITTEN_BUDGET_MB] * len(written))


def edit_large(folder: Path, scale: Scale) -> Iterator[Figure]:
    return _followed(folder, large_file(scale.of(200)), scale.rounds)


def edit_update(folder: Path, scale: Scale) -> Iterator[Figure]:
    if why := commands.RSYNC.absent():
        raise RuntimeError(why)
    work = small_files(scale.of(10_000))
    for words, samples in _measured(folder, work, scale.rounds, (_get, _rsync)).items():
        yield from figures(f"`get --update`, an edit of {words}", "rsync, unencrypted", *samples)
