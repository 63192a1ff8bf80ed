"""Runs the tasks of scopes in one thread, on a clock that only the test moves."""

import math


class Pending:
    def __init__(self, name, work):
        self.name, self.work = name, work

    def is_alive(self):
        return self.work is not None

    def join(self, timeout=None):
        work, self.work = self.work, None
        if work is not None:
            work()


class Repeated:
    def __init__(self, loop):
        self.loop = loop

    def is_alive(self):
        return not self.loop.cancel.is_set()

    def join(self):
        """No step is running: the caller is the only thread."""


class VirtualRunner:
    """A :class:`peer.tasks.Runner`. Tasks must not block."""

    def __init__(self):
        self.time_s = 0.0
        self.pending, self.loops = [], []

    def now_s(self):
        return self.time_s

    def once(self, name, work):
        self.pending.append(Pending(name, work))
        return self.pending[-1]

    def repeat(self, loop):
        self.loops.append(loop)
        return Repeated(loop)

    def advance(self, seconds=0.0):
        """Run all that is due until then, in the order of time."""
        until_s = self.time_s + seconds
        while True:
            while self.pending:
                self.pending.pop(0).join()
            self.loops = [loop for loop in self.loops if not loop.cancel.is_set()]
            due_s = min((loop.due_s for loop in self.loops), default=math.inf)
            if due_s > until_s:
                self.time_s = max(self.time_s, until_s)  # a task may have advanced it too
                return
            self.time_s = max(self.time_s, due_s)
            next(loop for loop in self.loops if loop.due_s == due_s).run_once()
