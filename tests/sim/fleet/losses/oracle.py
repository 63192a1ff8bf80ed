"""What must not be lost, and what must go on, written from docs/fleet/reference/deletion.md.

A version is a pair (name, number).
"""

from collections import namedtuple

Seen = namedtuple("Seen", "listed stored tagged serving")
"""Sets of versions. ``stored`` ones are on some disk. ``serving`` ones are placed, are run by a
host, or are where an undo would lead."""


class Lost(AssertionError):
    pass


def require(holds, promise, versions):
    if not holds:
        raise Lost(f"{promise}: {sorted(versions)}")


class Oracle:
    def __init__(self):
        self.before = Seen(set(), set(), set(), set())
        self.keep = {None: 16}  # by name; None is the number of the cluster
        self.removed = set()  # a user has removed these
        self.outdated = set()  # a publication or a new number has pushed these out
        self.cached = set()  # nobody has asked for copies of these
        self.undone = set()
        self.rotten = set()
        self.backed_up = set()

    def retention_applies(self, name, listed):
        versions = sorted(one for one in listed | self.before.listed if one[0] == name)
        self.outdated -= {*versions}
        self.outdated.update(versions[: -(self.keep.get(name) or self.keep[None])])

    def expendable(self, name, keep):
        """Return the versions that may give way to a running push with this ``keep``."""
        versions = sorted(one for one in self.before.listed if one[0] == name)[::-1]
        stored = self.keep.get(name) or self.keep[None]
        later = stored if keep is None else max(stored, keep or self.keep[None])
        return {*versions[later - 1 :]} & {*versions[stored:], *self.undone}

    def look(self, now, *, has_room, may_empty_caches, is_upgraded, expendable):
        before, self.before = self.before, now
        dropped = before.listed - now.listed - self.removed
        expendable = set() if has_room else expendable  # only a full store gives way
        unasked = dropped - self.outdated - expendable
        require(not unasked, "dropped, though nobody asked", unasked)
        if not is_upgraded:
            return
        # A version that is dropped is no way back afterwards, so this looks at the time before.
        taken = dropped & expendable & before.serving if now.listed < before.listed else set()
        is_quiet = now.serving <= before.serving | {(name, 0) for name, _ in taken}
        require(not (taken and is_quiet), "a push has taken a served version or way back", taken)
        needed = dropped & (now.tagged | now.serving)
        require(not needed, "dropped, though it is needed", needed)
        gone = before.stored - now.stored - self.rotten - self.removed
        saved = gone & self.backed_up
        require(not (saved and has_room), "freed, though the backup needs it", saved)
        gone &= now.listed
        require(not gone & now.tagged, "a tagged version has lost its last copy", gone)
        require(not gone & now.serving, "a served version or way back has lost its last copy", gone)
        if may_empty_caches and not has_room:
            gone -= self.cached
        require(not gone, "a listed version has lost its last copy", gone)

    def pushed(self, version, supplied, on_holders):
        """``on_holders`` has the files as each holder has them on its disk."""
        is_intact = on_holders and all(supplied.items() <= one.items() for one in on_holders)
        require(is_intact, "called verified, though it is damaged", [version])

    def kept_on(self, version, asked, chosen):
        require(chosen <= asked, "its copies were moved to other hosts", [version])


class Stuck(AssertionError):
    pass


class Progress:
    """The second half, for a job that runs each night on stores with enough room."""

    def __init__(self):
        self.backed_up = set()  # the contents that the latest backup's name and tags point at
        self._ever, self._dropped = set(), set()

    def ran(self, error):
        if error is not None:
            raise Stuck(f"a good run has failed: {error}")

    def rolled_out(self, version, running):
        if running != {version}:
            raise Stuck(f"a host has not caught up: {running}, expected {version}")

    def day_ended(self, listed, stored):
        """Both are contents. ``stored`` lacks each host's latest one of a name or tag that exists.
        A path may be lent for a day after its drop."""
        self._ever |= listed
        old, self._dropped = self._dropped, self._ever - listed - self.backed_up
        if left := stored & old & self._dropped:
            raise Stuck(f"dropped versions take space: {len(left)}")
