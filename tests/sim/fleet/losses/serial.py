"""What jobs may and must do to the tags of a data set, from docs/fleet/reference/data-sets.md.

Files are a dict from path to bytes, and ``tags`` a dict from tag to version number.
"""

from collections import defaultdict, namedtuple
from fnmatch import fnmatchcase

Work = namedtuple("Work", "files remove base tags")
"""What a user asks for. ``base`` is a tag, a number, or None to replace all files."""


class NotSerial(AssertionError):
    pass


def require(holds, promise, *details):
    if not holds:
        raise NotSerial(f"{promise}: {details}")


def applied(work, files):
    """Return the files after ``work``. A pattern is a top directory, or matches whole paths."""
    if work.base is None:
        return work.files

    def goes(path):
        return any(path.split("/")[0] == one or fnmatchcase(path, one) for one in work.remove)

    return {path: data for path, data in files.items() if not goes(path)} | work.files


class Serial:
    def __init__(self):
        self.tags = {}
        self.files = {}  # by version
        self.jobs_in = defaultdict(set)  # by version: the jobs that have led to its files
        self.rolled_back = defaultdict(set)  # by tag
        self.works, self.first_saw, self.replaced = {}, {}, {}  # by job
        self.has_held = set()  # the jobs whose tags have had their result since they began
        self.contested = set()  # the jobs that another's change gives a reason to fail

    def began(self, job, work, retry_of=None):
        tries = {one for one, other in self.works.items() if other[:3] == work[:3]}
        if tries & self.contested:
            self.contested.add(job)
        self.works[job] = work
        self.first_saw[job] = self.first_saw.get(retry_of) or {**self.tags}
        self._note_results()

    def _note_results(self):
        for job, work in self.works.items():
            present = [self.files.get(self.tags.get(tag)) for tag in work.tags]
            if all(one is not None and applied(work, one) == one for one in present):
                self.has_held.add(job)

    def _note_change(self, tags, by=None):
        """The tags are about to become ``tags``, through the job ``by`` or by hand."""
        is_revert = by is not None and self.works[by].base is None
        for job, work in self.works.items():
            old, new = (self.files.get(one.get(work.base), {}) for one in (self.tags, tags))
            changed = {path: None for path, _ in old.items() ^ new.items()}
            if work.base is None:
                is_hit = is_revert or tags != self.tags
            else:
                is_hit = not changed.items() <= applied(work, changed).items()
            if is_hit and job != by:
                self.contested.add(job)

    def moved_by_hand(self, tags, by=None):
        self._note_change(tags, by)
        for tag, version in tags.items():
            before = self.jobs_in[self.tags.get(tag)]
            if version < self.tags.get(tag, 0):
                self.rolled_back[tag] |= before - self.jobs_in[version]
            self.rolled_back[tag] -= self.jobs_in[version]
        self.tags = tags
        self._note_results()

    def moved_by(self, job, tags):
        """One log entry of ``job`` has changed the tags to ``tags``."""
        work = self.works[job]
        versions = {tags.get(tag) for tag in work.tags}
        require(len(versions) == 1, "moved only some of its tags", work, tags)
        before = {tag: self.tags[tag] for tag in work.tags if tag in self.tags}
        result, sources = self.files[version := versions.pop()], {*before.values()}
        require(work.files.items() <= result.items(), "lacks a pushed file", work, result)
        require(applied(work, result) == result, "kept a file that must go", work, result)
        if work.base is not None:
            base = self.tags.get(work.base, work.base)
            named = {base} | (sources if base == work.base else set())
            sources = {one for one in named if applied(work, self.files[one]) == result}
            require(sources, "not the result of the job", work, result)
            for tag, old in before.items():
                self._check_tag(job, tag, old, sources, result)
        self.jobs_in[version] |= {job}.union(*(self.jobs_in[one] for one in sources))
        self._note_change(tags, job)
        self.replaced[job], self.tags = before, tags
        self._note_results()

    def _check_tag(self, job, tag, old, sources, result):
        work, had = self.works[job], self.files[old]
        if applied(work, had) != result:  # the tag advances, and takes other jobs along
            gained = [
                self.jobs_in[one] for one in sources if self.jobs_in[one] >= self.jobs_in[old]
            ]
            require(gained, "a tag has lost the work of a job", tag, work, had, result)
            is_back = all((one - self.jobs_in[old]) & self.rolled_back[tag] for one in gained)
            require(not is_back, "brought back what was rolled back", tag, work, had, result)
        elif tag == work.base:
            saw = self.files.get(self.first_saw[job].get(tag), {})
            lost = {path for path in had if had[path] not in (result.get(path), saw.get(path))}
            require(not lost, "overwrote what came after its first try began", work, lost)

    def undone_by(self, job, tags):
        for tag, version in tags.items():
            if version != self.tags[tag] and self.works[job].base is not None:
                former = self.files.get(self.replaced[job].get(tag))
                require(self.files[version] == former, "undid the work of another job", tag, former)
        self.moved_by_hand(tags, job)

    def repaired_by(self, job, own, tags, failed):
        """``job`` has followed its version ``own`` with another. That may only take back changes of
        the ``failed`` jobs, which have asked for an undo and have not succeeded."""
        tag = self.works[job].tags[0]
        had, result, ways_back = self.files[own], self.files[tags[tag]], set()
        for one in failed & self.replaced.keys():
            for before in map(self.files.get, self.replaced[one].values()):
                changed = before.items() ^ applied(self.works[one], before).items()
                ways_back |= {(path, before.get(path)) for path, _ in changed}
        taken = {(path, result.get(path)) for path, _ in had.items() ^ result.items()}
        require(taken <= ways_back, "undid the work of another job", tag, taken - ways_back)
        self.jobs_in[tags[tag]] |= self.jobs_in[own]
        self.moved_by_hand(tags, job)

    def acknowledged(self, job):
        require(job in self.has_held, "acknowledged, but not applied", self.works[job])

    def refused(self, job):
        require(job not in self.replaced, "refused, but applied", self.works[job])
        work = self.works[job]
        has_other_tags = work.base is not None and (self.tags.keys() & work.tags) - {work.base}
        require(job in self.contested or has_other_tags, "refused without a conflict", work)
