"""Mixes work and faults as a seed draws them. Then the faults end, and the fleet must converge."""

from __future__ import annotations

import errno
import logging
import os
from contextlib import suppress
from random import Random

from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.seeded_run import SeededRun
from tests.sim.fleet.world import SETTLE_S
from tracker_raft.errors import NotFound
from tracker_raft.fleet.protocol.copies import Drain

EVENTS = 60
NAMES = "a", "b"
VERSIONS_MAX = 8
"""Of one name. The trackers drop none of so few."""
HOSTS_MAX = 5


_log = logging.getLogger(__name__)


def play(fleet, seed):
    RandomRun(fleet, seed).play()


class RandomRun(SeededRun):
    HOSTS_MIN, DOWN_S = 2, (0, 5, 90)
    DISK_ERRORS, FAILS_WITHIN, CUT_WITHIN = (errno.ENOSPC, errno.EROFS, errno.EIO), 30, 40

    def play(self):
        fleet, choice = self._fleet, self._random.choice
        for _ in range(3):
            self.join()
        usual = [self.job] * 6 + [self.push] * 4 + [self.place] * 2 + [self.heal] * 3
        changes = [self.tag, self.unplace, self.join, self.drain, self.link, self.verify]
        crashes = [self.lose, self.power_cut, self.power_cut, self.kill, self.restart]
        faults = [self.rot, self.tamper, self.break_disk, self.cut, self.lose_calls]
        others = [fleet.trackers.deliver, fleet.trackers.load_snapshot]
        for _ in range(EVENTS):
            event = choice([*usual, *changes, *crashes, *faults, *others])
            _log.info("%6.1f s: %s %s", fleet.now_s(), event.__name__, event() or "")
            fleet.run(choice((0.5, 0.5, 1, 2, 2, 4) * 4 + (20, 70)))
        _log.info("%6.1f s: the faults end", fleet.now_s())
        fleet.heal()
        for host in fleet.hosts.values():
            host.distrusts.clear()
            host.verify()
        for zone in "xy":
            fleet.join(f"{zone}-large", zone)
        fleet.settle()
        fleet.run(SETTLE_S, lambda: not self._in_one_zone())
        require(not self._in_one_zone(), Promise.CONVERGES, f"one zone has {self._in_one_zone()}")
        fleet.trackers.load_snapshot()

    def _in_one_zone(self):
        """Kept versions. The first letter of a peer id is its zone."""
        several = (name for name, wanted in self._fleet.wanted.items() if wanted > 1)
        return [name for name in several if len({one[0] for one in self._fleet.counted(name)}) == 1]

    def _stored(self, host):
        versions = [one for one in self._fleet.versions.values() if host.holds(one)]
        return self._random.choice(versions) if versions else None

    # -- work -------------------------------------------------------------------------------------

    def job(self):
        """Jobs on two hosts get the same version, so their disks fill at the same moment."""
        fleet = self._fleet
        recent = [*fleet.versions][-3:]
        if recent and self._random.random() < 0.5:
            name = self._random.choice(recent)
        else:
            name = fleet.push(f"cached{len(fleet.versions)}")
        for host in (hosts := self._random.sample([*fleet.hosts.values()], 2)):
            host.get(name)
        return name, hosts

    def push(self):
        fleet, random, name = self._fleet, self._random, self._random.choice(NAMES)
        before = [one for one in fleet.versions if one.startswith(f"{name}@")]
        if len(before) == VERSIONS_MAX:
            return None
        for one in before:
            fleet.unpublish(one)
        versioned = fleet.push(name, copies := random.choice((0, 0, 1, 2, 2)))
        if random.random() < 0.2:
            self._host().distrusts.add((f"{name}@stable", len(before) + 1))
        return versioned, copies, random.random() < 0.6 and fleet.tag(versioned)

    def tag(self):
        if versions := [one for one in self._fleet.versions if one.partition("@")[0] in NAMES]:
            self._fleet.tag(versioned := self._random.choice(versions))
            return versioned
        return None

    def place(self):
        fleet, copies = self._fleet, self._random.choice((0, 0, 1, 2))
        if names := [*fleet.tags, *fleet.tags, *[*fleet.versions][-1:]]:
            fleet.place(name := self._random.choice(names), copies)
            return name, copies
        return None

    def unplace(self):
        if self._fleet.placed:
            self._fleet.unplace(name := self._random.choice([*self._fleet.placed]))
            return name
        return None

    def join(self):
        if len(self._fleet.hosts) == HOSTS_MAX:
            return None
        self._joined += 1
        zone, kind = self._random.choice("xy"), self._random.choice(("places", "disk_places"))
        room = {kind: self._random.choice((0, 2, 3, 3, 4, 4))}
        host = self._fleet.join(f"{zone}{self._joined}", zone, **room)
        host.may_lack_room = True
        return host, room

    def drain(self):
        drain = Drain(self._host().peer, undo=self._random.random() < 0.6)
        with suppress(NotFound):
            self._fleet.operator.call(drain)
        return drain

    def link(self):
        """A job makes a hard link to a stored file, or removes it."""
        if (version := self._stored(host := self._host())) is not None:
            if (place := host.top / version.content.hex()).exists():
                place.unlink()
            elif version.content not in host.ever_damaged:
                os.link(host.file(version), place)
        return host

    def verify(self):
        (host := self.heal()).verify()
        return host

    # -- faults -----------------------------------------------------------------------------------

    def heal(self):
        (host := self._host()).heal()
        return host

    def power_cut(self):
        return self._crash(self._host(), Random(self._random.random()))

    def kill(self):
        (host := self._host()).crash(None)
        return host

    def rot(self):
        if (version := self._stored(host := self._host())) is not None:
            (host.top / version.content.hex()).unlink(missing_ok=True)
            host.rot(version, self._random.randrange(3))
        return host, version and version.content.hex()[:8]

    def tamper(self):
        version = self._stored(host := self._host())
        if version is not None and host.path(version).exists():
            host.tamper(version, self._random.choice(("replaced", "removed", "added")))
        return host, version and version.content.hex()[:8]
