"""Draws what the users and operators of a small fleet do. Any command may be refused."""

import tempfile
from collections import namedtuple
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from random import Random

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule
from in_memory import MEMORY

from tests.sim.fleet.losses.world import BROKEN, World
from tests.sim.fleet.versions import SIZE
from tracker_raft.errors import Conflict, NotFound
from tracker_raft.versions import NEWEST

of = st.sampled_from
NAMES = of(["m", "m", "m", "d"])
TAGS = of(["stable", "2.0"])
TAG_LISTS = of([("stable",), ("stable",), ("stable", "2.0"), ()])
REFERENCES = of(["m@stable", "m@stable", "m", "d@stable"])
ANY = st.integers(0, 11)
"""Chooses one of the hosts, versions or files that exist by then."""
Push = namedtuple("Push", "name files tag keep copies on expect base end")
PUSHES = st.tuples(
    NAMES,
    of(["new", "new", "new", "broken", "same", "edited"]),
    TAG_LISTS,
    of([None, None, 1, 1, 2, 0]),
    of([None, 1]),
    of([None] * 6 + ["zone=h0", "zone=h1"]),
    of([None] * 11 + [1]),
    of([None] * 6 + [0, 1, -1]),
    of(["finish"] * 7 + ["stage", "copies", "commit_stage", "end_stage"]),
)
"""The fields of a :class:`Push`."""


def pick(things, number):
    things = [*things]
    return things[number % len(things)]


def has_versions(commands):
    return bool(commands.world.oracle.before.listed)


class Commands(RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        self._ends, self._numbers, self._last = ExitStack(), count(), {}

    def teardown(self):
        self._ends.close()

    @initialize(
        hosts=of([1, 2, 3]),
        places=of([2, 3, None]),
        version=of([NEWEST] * 3 + [7]),
        placed=of(["m@stable", "m@stable", "m", None]),
        past=st.lists(st.tuples(of(["new", "new", "broken"]), TAG_LISTS), min_size=2, max_size=3),
        keep=of([None, 1, 2]),
        push=PUSHES,
    )
    def set_up(self, hosts, places, version, placed, past, keep, push):
        """The fleet has had some releases, because an empty one has nothing to lose."""
        top = Path(tempfile.mkdtemp(dir=MEMORY))
        self.world = self._ends.enter_context(World(top, [places] * hosts, version))
        self.operator = self.world.operator
        if placed:
            self.operator.place(placed, at_once=1, ahead=True)
        for files, tag in past:
            self._start("m", files, None, "finish", tag=tag, keep=keep if version > 7 else None)
        self.push([push])

    @contextmanager
    def _command(self):
        with suppress(Conflict, NotFound):
            yield
        self.world.look()
        self.world.run(4)

    def _version(self, number):
        return pick(sorted(self.world.oracle.before.listed), number)

    def _reference(self, number):
        return "{}@v{}".format(*self._version(number))

    def _host(self, number):
        return pick(self.world.hosts.values(), number)

    def _files(self, name, kind):
        number, last = next(self._numbers), self._last.get(name)
        files = {"weights": Random(number).randbytes(SIZE - 1000), "notes": b"%d" % number}
        if last and kind in ("same", "edited"):
            files = last if kind == "same" else {**last, "notes": files["notes"]}
        self._last[name] = files | ({BROKEN: b"yes"} if kind == "broken" else {})
        return self._last[name]

    # -- publishers -------------------------------------------------------------------------------

    @rule(pushes=st.lists(PUSHES, min_size=1, max_size=4))
    def push(self, pushes):
        """Each push finishes, or is killed before it sends the operation ``end``."""
        for one in pushes:
            self._start(**Push(*one)._asdict()).kill()

    @rule(push=PUSHES)
    def begin_push(self, push):
        self._start(**Push(*push)._asdict())

    def _start(self, name, files, base, end, **options):
        files = self._files(name, files)
        if base is not None and has_versions(self):
            files, options["base"] = {"notes": files["notes"]}, self._reference(base)
        with self._command():
            self.world.start(files, name, stands_at=end, **options)
        return self.world.jobs[-1]

    @precondition(lambda self: self.world.running())
    @rule(job=ANY)
    def finish_push(self, job):
        with self._command():
            pick(self.world.running(), job).go_on()

    @rule(name=NAMES, host=ANY)
    def share(self, name, host):
        with self._command():
            self.world.share(self._files(name, "new"), name, self._host(host))

    @precondition(has_versions)
    @rule(version=ANY, tag=TAGS)
    def tag(self, version, tag):
        name, number = self._version(version)
        with self._command():
            self.operator.tag(name, tag, number)

    @precondition(has_versions)
    @rule(name=NAMES, tag=TAGS)
    def untag(self, name, tag):
        with self._command():
            self.operator.untag(name, tag)

    @precondition(has_versions)
    @rule(version=ANY)
    def remove(self, version):
        name, _ = self._version(version)
        if len(self.operator.versions(name)) > 1:  # else its numbers would begin again
            with self._command():
                self.operator.remove(self._reference(version))

    # -- operators --------------------------------------------------------------------------------

    @rule(versions=of([1, 2, 16]), unseeded_s=of([None, 8]))
    def retention(self, versions, unseeded_s):
        with self._command():
            self.operator.set_retention(versions_kept=versions, unseeded_after_s=unseeded_s)

    @rule(reference=REFERENCES, at_once=of([1, None]), copies=of([None, 1]))
    def place(self, reference, at_once, copies):
        for host in self.world.hosts.values() if copies else ():
            host.runs.pop(reference, None)
        with self._command():
            given = {"at_once": at_once, "copies": copies}
            self.operator.place(reference, **{key: given[key] for key in given if given[key]})

    @precondition(has_versions)
    @rule(reference=REFERENCES)
    def undo(self, reference):
        with self._command():
            self.operator.undo_rollout(reference)

    @precondition(has_versions)
    @rule(host=ANY, undo=st.booleans())
    def drain(self, host, undo):
        with self._command():
            self.operator.drain(self._host(host).peer, undo=undo)

    @precondition(has_versions)
    @rule(host=ANY)
    def gc(self, host):
        with self._command():
            self.world.collect(self._host(host))

    @precondition(has_versions)
    @rule()
    def back_up(self):
        self.world.back_up()

    @precondition(lambda self: self.world.saved)
    @rule()
    def restore(self):
        self.world.restore()
        self.upgrade()
        self.wait()

    @precondition(lambda self: self.world.trackers.machine.version < NEWEST)
    @rule()
    def upgrade(self):
        with self._command():
            self.world.trackers.upgrade()

    # -- what happens by itself -------------------------------------------------------------------

    @precondition(has_versions)
    @rule(host=ANY, version=ANY, path=of(["weights", "notes"]))
    def rot(self, host, version, path):
        if not self.world.running():  # no push can vouch for what rots after it was hashed
            self.world.rot(self._host(host), self._version(version), path)

    @precondition(has_versions)
    @rule(host=ANY)
    def restart(self, host):
        with self._command():
            self._host(host).crash(None)

    @precondition(has_versions)
    @rule()
    def wait(self):
        self.world.run(40)
