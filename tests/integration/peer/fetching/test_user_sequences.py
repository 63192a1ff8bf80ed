"""Searches seeded sequences in which the user is the source of faults.

The user gives wrong destinations and other names, loses the records or gets older ones back, moves
and restores copies, and becomes the owner of a name. A fetch may be killed at any of its steps.

Without ``delete``, no bytes that the user has made may go, unless their folder equals a listed
version and was not shared from there. An untouched copy must become equal to the version.
"""

import itertools
import random
import shutil
from collections import Counter

import pytest
from edited_trees import LARGE, described, published
from faulty_steps import FaultySteps, Killed
from further_cases import extended
from live_folders import lab_in

from peer.files.destination import Occupied
from tracker_raft.errors import LocalError

NAMES = "ann/results", "eve/results"
PLACES = "work/results", "work/other", "home/results"
PATHS = ["a", "b", "c", "d", "d/e", "d/f", "d/g/h", "i/j"]
ROUNDS = 60


class Days:
    def __init__(self, lab, seed, monkeypatch):
        self.lab, self.chance, self.numbers = lab, random.Random(seed), itertools.count()
        self.state, self.steps, self.met = lab.top / "state", FaultySteps(monkeypatch), Counter()
        self.places = [lab.top / place for place in PLACES]
        self.versions = {name: [] for name in NAMES}
        self.made = {place: set() for place in self.places}
        """The texts that the user has put into each folder, and has not destroyed."""
        self.written = set()
        """Each folder, path and text that a fetch may have written."""
        self.shared = set()
        """The folders whose marks the user's state has."""
        self.maybe_shared = set()
        self.copy_of = {}
        """The name of each folder that is untouched since a fetch whose record exists."""
        self.backup = None
        for place in self.places:
            place.parent.mkdir(exist_ok=True)
        for name in NAMES:
            self.versions[name].append({"anchor": name})

    def held(self, place):
        return described(place) if place.exists() else {}

    def texts(self, place):
        """A kill may have left files under a hidden name beside the folder."""
        spares = place.parent.glob(f".{place.name}.switch*")
        return {text for one in (place, *spares) for text in self.held(one).values()}

    # -- the owners -------------------------------------------------------------------------------

    def publish(self, name):
        chance, entries = self.chance, {**self.versions[name][-1]}
        for _ in range(chance.randrange(4)):
            path = chance.choice(PATHS)
            moved = entries.pop(chance.choice(PATHS), None) if chance.random() < 0.3 else None
            for other in [*entries]:
                if f"{other}/".startswith(f"{path}/") or path.startswith(f"{other}/"):
                    del entries[other]
            if chance.random() < 0.8:
                new = f"owner {next(self.numbers):04}" + LARGE * (chance.random() < 0.1)
                entries[path] = moved or new
        entries.setdefault("anchor", name)
        self.versions[name].append(entries)
        self.lab.publish(entries, name=name, is_live=chance.random() < 0.4)

    def listed(self, name):
        return self.versions[name][-4:]  # the trackers keep more

    # -- the user ---------------------------------------------------------------------------------

    def touch(self, place):
        self.copy_of.pop(place, None)

    def saves(self, place):
        target = place / self.chance.choice([*PATHS, "notes", "d/notes", "cache/x"])
        if target.is_dir() or any(one.is_file() for one in target.parents):
            return
        if target.exists():
            self.made[place].discard(target.read_text())
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text := f"user {next(self.numbers):04}")
        self.made[place].add(text)
        self.touch(place)

    def removes(self, place):
        for one in (place, *place.parent.glob(f".{place.name}.switch*")):
            shutil.rmtree(one, ignore_errors=True)
        self.made[place] = set()
        self.touch(place)

    def moves(self, place):
        other = self.chance.choice([one for one in self.places if one != place])
        if place.exists():
            self.removes(other)
            self.made[other] = self.made[place] & {*self.held(place).values()}
            place.rename(other)
            if place in self.shared | self.maybe_shared:  # a mark may move with its directory
                self.maybe_shared.add(other)
            self.removes(place)

    def restores(self, place):
        self.removes(place)
        published(place, self.chance.choice(self.listed(self.chance.choice(NAMES))))

    def takes_over(self, place):
        entries, name = self.held(place), self.chance.choice(NAMES)
        if any(entries.values()) and not any("switch" in path for path in entries):
            self.lab.bob.share(place, name, replace=True).close()
            self.versions[name].append(entries)
            self.shared.add(place)

    def loses_records(self, _place):
        shutil.rmtree(self.state, ignore_errors=True)
        self.shared, self.copy_of = set(), {}

    def gets_old_records(self, _place):
        saved, before = self.lab.top / "saved state", self.backup
        if before is None:
            self.state.mkdir(exist_ok=True)
            shutil.copytree(self.state, saved, symlinks=True)
            self.backup = {*self.shared}
            return
        self.loses_records(None)
        saved.rename(self.state)
        self.shared, self.backup = before, None

    # -- a fetch ----------------------------------------------------------------------------------

    def fetch(self):
        chance, lab = self.chance, self.lab
        name, place = chance.choice(NAMES), chance.choice(self.places)
        self.publish(name)
        before, wanted = self.held(place), self.versions[name][-1]
        how = chance.choice(["get", "get", "follow", "follow", "part", "delete", "first"])
        dest = f"{place.parent}/" if place.name == "results" and chance.random() < 0.5 else place
        is_listed = before in self.versions[name] and place not in self.shared
        is_untouched = self.copy_of.get(place) == name or (
            is_listed and before in self.listed(name)
        )
        is_untouched &= place not in self.maybe_shared
        is_untouched &= not any(place.parent.glob(f".{place.name}.switch*"))
        if is_listed or how == "delete":
            self.made[place] = set()
        self.made[place] -= {one for x, one in before.items() if (place, x, one) in self.written}
        lab.bob = lab.peer()
        self.steps.arm(self.steps.kill if chance.random() < 0.15 else None, chance.randrange(14))
        try:
            if how == "follow":
                lab.follow(dest, name)
            elif how == "first":
                lab.bob.fetch(name, dest)
            else:
                lab.update(
                    dest, name, include=["anchor", "d"] * (how == "part"), delete=how == "delete"
                )
            outcome = "done"
        except Occupied:
            outcome = "refused"
        except Killed, LocalError:
            assert self.steps.is_dead or how == "part"  # an unselected file may be in the way
            outcome = "failed"
        outcome = "failed" if self.steps.end() else outcome
        lab.bob.close()
        self.met[how, outcome] += 1
        self.check(name, place, how, outcome, before, is_untouched)
        if outcome != "refused":
            self.written |= {(place, x, one) for x, one in wanted.items() if before.get(x) != one}

    def check(self, name, place, how, outcome, before, is_untouched):
        after, wanted = self.held(place), self.versions[name][-1]
        for one in self.places:
            assert self.made[one] <= self.texts(one), f"{how} has destroyed a file of the user's"
        if outcome == "refused":
            assert before.items() <= after.items() and (how == "first" or not is_untouched)
            assert how != "delete"
            return
        if outcome == "failed" or how == "part":
            self.touch(place)
            return
        if is_untouched or how == "delete":
            self.met["equal"] += 1
            assert after == wanted
        elif how != "follow":  # that leaves the edits of a live version
            assert {x: one for x, one in wanted.items() if one}.items() <= after.items()
        is_copy = (is_untouched or how == "delete" or not before) and place not in self.shared
        if is_copy and (how != "first" or not before):
            self.copy_of[place] = name
        elif after != before:
            self.touch(place)

    def live(self):
        acts = [self.saves] * 5 + [self.removes, self.moves, self.restores, self.takes_over]
        acts += [self.takes_over, self.loses_records, self.gets_old_records]
        for _ in range(ROUNDS):
            for _ in range(self.chance.randrange(3)):
                self.lab.bob = self.lab.peer()
                self.chance.choice(acts)(self.chance.choice(self.places))
                self.lab.bob.close()
            self.fetch()


@pytest.mark.full
@pytest.mark.parametrize("seed", [0, 1, 2, *extended(*range(3, 30))])
def test_no_file_of_the_user_is_lost_and_untouched_copies_become_equal(tmp_path, monkeypatch, seed):
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setenv("P2P_HASH_CACHE", str(tmp_path / "cache") if seed % 2 else "off")
    with lab_in(tmp_path) as lab:
        (days := Days(lab, seed, monkeypatch)).live()
    outcomes = {key[1] for key in days.met if isinstance(key, tuple)}
    assert days.met["equal"] and outcomes >= {"done", "refused"}
