"""Draws a few command lines, and repeats them each night among faults.

An operator helps only if two changes are unproved, and then does what the error says.
"""

import random
import tempfile
from contextlib import suppress
from itertools import count
from pathlib import Path

from in_memory import MEMORY

from peer.fleet.pushing import NotRolledOut
from peer.fleet.pushing.request import NOTHING
from tests.sim.fleet.losses.due import Blocked, Due, Run, references
from tests.sim.fleet.losses.world import BROKEN, World
from tracker_raft.errors import Conflict, NotFound
from tracker_raft.versions import NEWEST

NIGHTS, DAY_S, WINDOW = 60, 86_400, 4
UNDOES = {"wait": True, "undo_on_failure": True}


class NightlyWorld(World):
    is_sick = False
    """While this is set, servers load only the files that they have loaded before."""

    def __init__(self, directory, cluster_version=NEWEST, hosts=1):
        super().__init__(directory, [None] * hosts, cluster_version)
        self._loaded = set()
        for host in self.hosts.values():
            host.commands.run = self._unless_sick(host.commands.run)

    def _unless_sick(self, load):
        def run(switch, cancel):
            content = self.versions[switch.name.partition("@")[0], switch.version].content
            if self.is_sick and content not in self._loaded:
                return "exit status 1"
            self._loaded.add(content)
            return load(switch, cancel)

        return run

    def _acknowledged(self, job):
        if job.error is None:  # retention may drop an undone version before its push has ended
            super()._acknowledged(job)

    def pass_day(self):
        """All leases end, so the agents come back as after an outage."""
        self.pass_time(DAY_S)
        self.trackers.open_session()
        self.run(5)

    def files_at(self, reference):
        with suppress(NotFound):
            return self.contents[self.operator.lookup(reference).content].files
        return None


class Nights:
    def __init__(self, world, seed):
        self.world, self.due, self.story = world, Due(), []
        self._random, self._numbers = random.Random(seed), count()
        self._night, self._succeeded = 0, {}
        choice = self._random.choice
        self._extra = choice([(), ("month{month}",), ("month{month}",), ("run{night}",)])
        self._options = choice([{}, UNDOES, UNDOES, UNDOES]) | choice([{}, {"keep": 1}])
        self._bare_tags = choice([(), ("latest",)])
        others = [self.weekly, self.clean, self.rebuild, self.derive, self.release, self.append]
        self.lines = [self.daily, *self._random.sample(others, 2)]

    # -- the command lines ------------------------------------------------------------------------

    def _new(self):
        return b"%d" % next(self._numbers)

    def _day(self, name, base, tags, folder="day"):
        """Add a file to a rolling window."""
        files = {f"{folder}{self._night % WINDOW}/{self._night}": self._new()}
        remove = (f"{folder}{(self._night + 1) % WINDOW}",)
        return Run(name, files, remove, base, tags, self._options)

    def daily(self):
        extra = (one.format(night=self._night, month=self._night // 30) for one in self._extra)
        return self._day("d", "d@latest", ("latest", *extra))

    def weekly(self):
        return self._day("d", "d@latest", ("latest", "weekly"), "week")

    def append(self):
        return self._day("b", "b", self._bare_tags)

    def clean(self):
        return Run("d", {}, ("tmp",), "d@latest", ("latest",), {})

    def rebuild(self):
        return Run("d", {"all": self._new()}, (), None, self.daily().tags, self._options)

    def derive(self):
        return Run("e", {"labels": b"fixed"}, (), "d@latest", ("latest",), {"replace": True})

    def release(self):
        return Run("m", {"weights": self._new()}, (), None, ("latest",), UNDOES)

    # -- one run ----------------------------------------------------------------------------------

    def _start(self, run, stands_at=None):
        terms = {"base": run.base, "remove": run.remove, "tag": run.tags, **run.options}
        return self.world.start(run.files or NOTHING, run.name, stands_at=stands_at, **terms)

    def _judge(self, run, job, since):
        if job.error is None:
            self.due.published(run)
            for reference in references(run):
                self.due.look(reference, self.world.files_at(reference))
        else:
            self.due.failed(run, since, job.error)
            assert isinstance(job.error, Conflict), job.error

    def _run(self, run):
        self._judge(run, self._start(run), len(self.due.changes))

    def _fail(self, run):
        """The release fails, and the push undoes it."""
        error = self._start(run).error
        if not (isinstance(error, NotRolledOut) and error.is_restored):
            raise Blocked(f"a failed release needs an operator: {error}")
        self.due.look(placed := references(run)[0], self.world.files_at(placed))

    def _broken(self, run):
        return run._replace(files=run.files | {BROKEN: self._new()})

    # -- what happens to a run --------------------------------------------------------------------

    def good(self, line):
        self._run(run := line())
        self._succeeded[line] = run

    def unchanged(self, line):
        self._run(self._succeeded.get(line) or line())

    def killed(self, line):
        job = self._start(run := line(), self._random.choice(["commit_stage", "end_stage"]))
        if job.has_ended:
            raise Blocked(f"a good run needs an operator: {job.error}")
        job.kill()
        if job.has_committed:
            self.due.published(run)
        if self._random.random() < 0.5:
            self._run(run)

    def overlapped(self, line):
        since = len(self.due.changes)
        slow = self._start(run := line(), self._random.choice(["stage", "commit_stage"]))
        inputs = self.due.files.get(run.base)
        self.world.run(1)
        self.good(self._random.choice([one for one in self.lines if one != line]))
        slow.go_on()
        if run.base and not run.base.startswith(run.name):  # it has read another name at its start
            run = run._replace(base=None, files=inputs | run.files)
        self._judge(run, slow, since)

    def broken(self, line):
        self._fail(self._broken(line()))

    def killed_in_its_undo(self, line):
        """The placed reference has gone back, and nothing else has."""
        run = self._broken(line())
        job, sent = self._start(run, "end_stage"), set()

        def stand_after_the_first(operation, before=job.client.before):
            job.stands_at = operation.op if sent & {"tag", "publish"} else None
            sent.add(operation.op)
            before(operation)

        job.client.before = stand_after_the_first
        job.go_on()
        job.kill()

    def broken_and_killed(self, line):
        """Nobody undoes the release. The next run may be broken too."""
        self._start(self._broken(line()), "end_stage").kill()
        line = self.daily if line == self.rebuild else line
        self.world.run(self._random.choice([5, 40]))
        self._random.choice([self.good, self.good, self.broken])(line)

    def broken_and_built_on(self, line):
        """A job that does not wait adds a file, before or after a server has tried the release."""
        if (run := line()).base is None:
            return
        job = self._start(self._broken(run), "end_stage")
        self.world.run(self._random.choice([0, 5]))
        other = run._replace(files={"note": self._new()}, remove=(), options={})
        assert self._start(other).error is None
        self.due.published(other)
        job.go_on()
        self.world.run(5)
        if BROKEN in self.world.files_at(run.base):
            self._correct(line)
        self._random.choice([self.good, self.good, self.broken])(line)

    def _correct(self, line):
        """The next job must not guess, so it fails. Its files stay unless it can undo itself."""
        error = self._start(run := line()).error
        assert isinstance(error, NotRolledOut) and "a correction" in str(error), error
        if not error.undone:
            self.due.published(run)
        self._run(run._replace(files={}, remove=(BROKEN,)))

    def repeated_after_a_sick_server(self, line):
        run, self.world.is_sick = line(), True
        for _ in range(self._random.choice([1, 2])):
            self._fail(run)
        self.world.is_sick = False
        self._run(run)

    def late(self, line):
        """The wait runs out, and the rollout completes. A later night may revert to a release."""
        self.world.is_loading = True
        job = self._start(run := line())
        self.world.is_loading = False
        if job.pushed is None:
            raise Blocked(f"a good run needs an operator: {job.error}")
        self.due.published(run)
        if run.base is None:
            self.world.run(10)
            self.good(line)
            self._run(run)

    # -- the nights -------------------------------------------------------------------------------

    def _set_up(self):
        names = {line().name for line in self.lines}
        for name, tags in (("d", ("latest",)), ("m", ("latest",)), ("b", self._bare_tags)):
            if name in names:
                first = Run(name, {"first": self._new()}, (), None, tags, {"wait": True})
                self.world.operator.place(references(first)[0], at_once=1, ahead=True)
                self._run(first)
                self.due.files[name] = first.files

    def _draw(self, line):
        faults = [self.unchanged, self.killed, self.overlapped, self.overlapped]
        if line().options.get("undo_on_failure"):
            faults += [self.broken, self.broken, self.killed_in_its_undo, self.late]
            faults += [self.repeated_after_a_sick_server]
            faults += [self.broken_and_killed, self.broken_and_built_on]
        return self._random.choice(faults) if self._random.random() < 0.4 else self.good

    def run(self, nights):
        world = self.world
        self._set_up()
        by_day = [world.back_up, world.trackers.load_snapshot, world.hosts["h0"].stop]
        for night in range(nights):
            self._night = night
            for line in self.lines:
                if line == self.daily or self._random.random() < 0.5:
                    fate = self._draw(line)
                    self.story.append(f"night {night}: {line.__name__}, {fate.__name__}")
                    fate(line)
                    world.run(3)
            if self._random.random() < 0.3:
                (event := self._random.choice(by_day))()
                self.story.append(f"day {night}: {event.__name__}")
            world.pass_day()


def run_nights(seed, nights=NIGHTS, cluster_version=NEWEST):
    """Raises an ``AssertionError`` whose notes tell the last runs."""
    with NightlyWorld(Path(tempfile.mkdtemp(dir=MEMORY)), cluster_version) as world:
        search = Nights(world, seed)
        try:
            search.run(nights)
        except AssertionError as error:
            for line in search.story[-8:]:
                error.add_note(line)
            raise
