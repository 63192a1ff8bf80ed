"""Repeats one release command for many nights, among faults, and never calls an operator.

The stores have the room that docs/fleet/retention.md asks for. :mod:`oracle` says what must stay,
which runs must succeed, and which space must be free again.
"""

import tempfile
from collections import namedtuple
from contextlib import suppress
from pathlib import Path
from random import Random

from in_memory import MEMORY

from tests.sim.fleet.losses.oracle import Progress
from tests.sim.fleet.losses.world import BROKEN, World
from tests.sim.fleet.versions import SIZE
from tracker_raft.errors import NotFound
from tracker_raft.versions import NEWEST

NIGHTS = 60
RUNS = ["good"] * 5 + ["broken", "broken", "killed", "unchanged"]
DAYS = ["quiet"] * 5 + ["backup", "restart", "restart", "share", "get", "get"]
STEPS = "stage", "copies", "commit_stage", "end_stage"

FIELDS = "hosts is_small keep repeats_keep copies is_placed undoes has_own_tag base loses_hosts"
Line = namedtuple("Line", FIELDS, defaults=(None, False))
"""A fleet and its command line. With ``has_own_tag``, each run also makes a tag of its own, and the
script removes that of the run before. With ``loses_hosts``, hosts go away, and some return."""


def drawn(chance):
    either = False, True
    choices = (1, 1, 2, 3), either, (1, 1, 2), either, (None, 1), (*either, True), either, either
    return Line(*map(chance.choice, choices))


def varied(line, chance):
    """Draw jobs and gone hosts. They matter where small stores hold a placed tag."""
    base, loses_hosts = chance.choice([None, "m@stable", "m"]), chance.random() < 0.5
    line = line._replace(base=base, loses_hosts=loses_hosts, hosts=max(line.hosts, 1 + loses_hosts))
    return line._replace(is_small=True, is_placed=True, undoes=line.undoes or bool(base))


class Nights:
    def __init__(self, world, line, chance):
        self.world, self.line, self.chance = world, line, chance
        self.progress, self._files, self._tag = Progress(), None, "stable"
        self._answers = {}  # what each host has last fetched as m@stable
        self._gone = []
        if line.is_placed:
            world.operator.place("m@stable", at_once=1, ahead=True)

    def _new_files(self):
        return {"weights": self.chance.randbytes(SIZE - 1000)}

    def night(self, number, run):
        world, line = self.world, self.line
        files = self._files if run == "unchanged" else self._new_files()
        if self._tag != "stable":
            with suppress(NotFound):
                world.operator.untag("m", self._tag)
        self._tag = f"r{number}" if line.has_own_tag else "stable"
        job = world.start(
            files | {BROKEN: b"yes"} if run == "broken" else files,
            "m",
            tag=sorted({"stable", self._tag}),
            keep=line.keep if line.repeats_keep or not number else None,
            copies=line.copies,
            base=line.base if number else None,
            wait=line.is_placed,
            undo_on_failure=line.is_placed and line.undoes,
            stands_at=self.chance.choice(STEPS) if run == "killed" else None,
        )
        job.kill()
        if run in ("good", "unchanged"):
            self.progress.ran(job.error)
            self._files = files
        world.run(40)
        if run == "good" and line.is_placed:
            running = {host.runs.get("m@stable") for host in world.hosts.values()}
            self.progress.rolled_out(world.tags["m", "stable"], running)

    def day(self, event):
        world = self.world
        host = self.chance.choice([*world.hosts.values()])
        if event == "backup":
            world.back_up()
            newest = max(one for one in world.oracle.before.listed if one[0] == "m")
            self.progress.backed_up = self._contents([newest, *world.tags.values()])
        elif event == "share":
            world.share(self._new_files(), f"scratch{len(world.names)}", host)
        elif event == "get" and (version := world.tags.get(("m", self._tag))):
            world.get(host, version, f"m@{self._tag}")
            if self._tag == "stable" and world.versions[version].content in host.listed():
                self._answers[host] = version
        elif event == "loss" and len(world.hosts) > 1:
            world.take_away(host)
            self._gone.append(host)
        elif event == "return" and self._gone:
            world.bring_back(self._gone.pop(0))
        world.pass_day()
        if event == "restart":
            host.crash(None)
        world.run(40)
        stored = [one for host in world.hosts.values() for one in self._older_on(host)]
        listed = world.oracle.before.listed
        self.progress.day_ended(self._contents(listed), self._contents(stored))

    def _older_on(self, host):
        stored, versions = host.listed(), self.world.versions
        here = sorted(one for one in versions if one[0] == "m" and versions[one].content in stored)
        latest = self._contents(filter(None, [*here[-1:], self._answers.get(host)]))
        return [one for one in here if versions[one].content not in latest]

    def _contents(self, versions):
        return {self.world.versions[one].content for one in versions}


def run_nights(seed, nights=NIGHTS, version=NEWEST):
    line, story = drawn(chance := Random(seed)), []
    if Random(f"varied {seed}").random() < 0.5:
        line = varied(line, chance)
    days = DAYS + ["loss", "loss", "return"] * line.loses_hosts
    places = [line.keep + 2 if line.is_small else None] * line.hosts
    with World(Path(tempfile.mkdtemp(dir=MEMORY)), places, version) as world:
        script = Nights(world, line, chance)
        try:
            for number in range(nights):
                story += chance.choice(RUNS) if number else "good", chance.choice(days)
                script.night(number, story[-2])
                script.day(story[-1])
        except AssertionError as error:
            error.add_note(f"{line}: {' '.join(story)}")
            raise
