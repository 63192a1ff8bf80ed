"""Draws jobs that change one data set, and interleaves their steps."""

import tempfile
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule
from in_memory import MEMORY

from peer.fleet.pushing.request import NOTHING
from tests.sim.fleet.losses.commands import ANY, of, pick
from tests.sim.fleet.losses.serial import Serial, Work
from tests.sim.fleet.losses.world import BROKEN, World
from tracker_raft.errors import Conflict, NotFound
from tracker_raft.versions import NEWEST

NAME = "d"
FIRST = {"p1/a": b"first", "p2/a": b"first"}
STEPS = of(["stage", "commit_stage", "commit_stage", "end_stage"])
PATHS = of(["p1/a", "p1/b", "p1/c", "p2/a", "p3/a"])
JOBS = st.fixed_dictionaries(
    {
        "files": st.dictionaries(PATHS, st.booleans(), max_size=2),
        "remove": of([(), (), ("p1",), ("p1",), ("*/a",)]),
        "base": of(["latest"] * 5 + ["stable", 0, 0, -1, None]),
        "tags": of(
            [("latest",)] * 5
            + [("run", "latest"), ("latest", "run"), ("latest", "stable"), ("stable", "latest")]
            + [("stable",)]
        ),
    }
)  # fmt: skip
"""A file has new bytes, or else those of the first version. A number as base picks a version."""


class DataSetWorld(World):
    """A world that also shows the tags of the data set to a :class:`Serial`."""

    def __init__(self, directory, cluster_version=NEWEST):
        super().__init__(directory, [None, None], cluster_version)
        self.serial = Serial()

    def begin(self, work, retry_of=None, **options):
        self.serial.began(len(self.jobs), work, retry_of)
        if work.base is not None:
            base = f"v{work.base}" if isinstance(work.base, int) else work.base
            options |= {"base": f"{NAME}@{base}", "remove": work.remove}
        files = NOTHING if work.base is not None and work.remove and not work.files else work.files
        return self.start(files, NAME, tag=work.tags, **options)

    def advance(self, job):
        super().advance(job)
        for number in self.serial.works:
            one = self.jobs[number]
            if one.pushed is not None:
                self.serial.acknowledged(number)
            elif isinstance(one.error, Conflict):
                self.serial.refused(number)
        return job

    def _after_write(self, sent, reply):
        super()._after_write(sent, reply)
        if sent.op not in ("tag", "commit_stage") or not reply.get("committed", True):
            return
        serial, versions = self.serial, self.operator.versions(NAME)
        serial.files |= {one.version: self.contents[one.content].files for one in versions}
        tags = dict(self.operator.lookup(NAME).tags)
        job = next((one for one in self.running() if one.last_sent is sent), None)
        if job is None or self.jobs.index(job) not in serial.works:
            serial.moved_by_hand(tags)
        elif job.pushed and sent.op == "commit_stage":
            failed = {
                at
                for at, one in enumerate(self.jobs)
                if one.request.undo_on_failure and (one.error or not one.has_ended)
            }
            serial.repaired_by(self.jobs.index(job), job.pushed.version, tags, failed)
        else:
            (serial.undone_by if job.pushed else serial.moved_by)(self.jobs.index(job), tags)

    def files_of(self, tag):
        return self.serial.files[self.serial.tags[tag]]


class DataSetJobs(RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        self._ends, self._numbers, self._unfinished = ExitStack(), count(), []

    def teardown(self):
        self._ends.close()

    @initialize()
    def set_up(self):
        self.world = self._ends.enter_context(DataSetWorld(Path(tempfile.mkdtemp(dir=MEMORY))))
        self.world.operator.place(f"{NAME}@latest", at_once=1, ahead=True)
        self.world.begin(Work(FIRST, (), None, ("latest", "stable")))
        self.world.run(4)

    def _version(self, number):
        return pick((one.version for one in self.world.operator.versions(NAME)), number)

    def _work(self, files, remove, base, tags):
        own = b"%d" % next(self._numbers)
        files = {path: own if is_new else b"first" for path, is_new in files.items()}
        tags = tuple(f"run{own.decode()}" if one == "run" else one for one in tags)
        base = self._version(base) if isinstance(base, int) else base
        return Work(files or {f"own/{own.decode()}": own}, remove, base, tags)

    def _ended(self, job):
        if job.has_ended and job.pushed is None:
            self._unfinished.append(self.world.jobs.index(job))

    @rule(job=JOBS)
    def run_job(self, job):
        self._ended(self.world.begin(self._work(**job)))

    @rule(job=JOBS, step=STEPS, others=st.lists(JOBS, min_size=1, max_size=2))
    def overtake(self, job, step, others):
        slow = self.world.begin(self._work(**job), stands_at=step)
        for one in others:
            self.run_job(one)
        slow.go_on()
        self._ended(slow)

    @rule(job=JOBS, step=STEPS)
    def begin_job(self, job, step):
        self._ended(self.world.begin(self._work(**job), stands_at=step))

    @precondition(lambda self: self.world.running())
    @rule(job=ANY, step=st.none() | STEPS)
    def go_on(self, job, step):
        (job := pick(self.world.running(), job)).go_on(step)
        self._ended(job)

    @rule(job=JOBS, step=of(["commit_stage", "end_stage"]))
    def kill_job(self, job, step):
        (job := self.world.begin(self._work(**job), stands_at=step)).kill()
        self._ended(job)

    @precondition(lambda self: self._unfinished)
    @rule(job=ANY)
    def retry(self, job):
        self._unfinished.remove(first := pick(self._unfinished, job))
        self._ended(self.world.begin(self.world.serial.works[first], retry_of=first))

    @rule(version=ANY, tag=of(["latest", "latest", "stable"]))
    def tag(self, version, tag):
        with suppress(Conflict, NotFound):
            self.world.operator.tag(NAME, tag, self._version(version))

    @rule(job=JOBS, before=st.lists(JOBS, max_size=1))
    def release_broken_files(self, job, before):
        """The hosts are still loading the version before when the release begins."""
        self.world.is_loading = True
        for one in before:
            self.run_job(one)
        work = self._work(**job | {"base": "latest", "tags": ("latest",)})
        work = work._replace(files=work.files | {BROKEN: b"%d" % next(self._numbers)})
        job = self.world.begin(work, wait=True, undo_on_failure=True, stands_at="end_stage")
        self.world.is_loading = False
        job.go_on()

    @rule()
    def wait(self):
        self.world.run(35)
