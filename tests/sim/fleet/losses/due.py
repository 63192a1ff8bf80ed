"""When a push must succeed, and what its references then hold: docs/fleet/reference/data-sets.md.

A reference is ``NAME`` or ``NAME@TAG``. Files are a dict from path to bytes.
"""

from collections import namedtuple

from tests.sim.fleet.losses.serial import applied, require

Run = namedtuple("Run", "name files remove base tags options")
"""One command line with its files. ``base`` is a reference, or None to replace all files."""


class Blocked(AssertionError):
    pass


def references(run):
    return [f"{run.name}@{tag}" for tag in run.tags] or [run.name]


class Due:
    def __init__(self):
        self.files = {}  # by reference
        self.changes = []  # (run, the files before, the files after)

    def result(self, run):
        return applied(run, self.files.get(run.base, {}))

    def published(self, run):
        """``run`` has committed, and has not undone that."""
        result = self.result(run)
        moved = references(run) + [run.name] * (run.base == run.name)
        before = self.files.get(moved[0], {})
        if run.base is None or before != result:
            self.changes.append((run, before, result))
        self.files |= dict.fromkeys(moved, result)

    def may_conflict(self, run, since):
        """Whether another run has changed what ``run`` writes, after the first ``since``
        changes."""
        for other, before, after in self.changes[since:]:
            if other is not run and other.name == run.name:
                changed = {path: b"" for path, _ in before.items() ^ after.items()}
                if run.base is None or not changed.items() <= applied(run, changed).items():
                    return True
        return False

    def failed(self, run, since, error):
        """A good run has failed, whose first try began after ``since`` changes."""
        if not self.may_conflict(run, since):
            raise Blocked(f"a good run needs an operator: {error}")

    def look(self, reference, files):
        wanted = self.files.get(reference)
        require(files == wanted, "not what the successful runs have made", reference, files, wanted)
