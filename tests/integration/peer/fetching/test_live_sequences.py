"""Searches seeded sequences in which an owner and a colleague work in one live folder.

The colleague saves, renames and deletes between two deliveries, and between any two steps of one.
At such a step the follower may also be killed, or find its disk full.
"""

import itertools
import os
import random
import shutil
from collections import defaultdict

import pytest
from edited_trees import LARGE, described
from faulty_steps import FaultySteps, Killed
from further_cases import extended
from live_folders import count_as_large, lab_in

from peer.files.deliveries import merging
from peer.files.partials.leftovers import remove_leftovers
from tracker_raft.errors import LocalError

PATHS = ["a", "b", "c", "d", "d/e", "d/f", "d/g/h", "i/j"]
ROUNDS = 25


class Week:
    def __init__(self, lab, seed, monkeypatch):
        self.lab, self.chance, self.numbers = lab, random.Random(seed), itertools.count()
        self.entries = {"anchor": "anchor"}
        self.states = defaultdict(set)
        """Each text that the owner has published at a path."""
        self.saved = set()
        """The texts that the colleague has saved, and has not destroyed."""
        self.typed = set()
        """All that the colleague has saved. A write to a file that is being renamed shows twice."""
        self.edits = {}
        """The edits that must be at their paths, because the owner has not changed those."""
        self.settled = set()
        self.steps = FaultySteps(monkeypatch)
        self.met = self.steps.met

    def race(self):
        self.settled.clear()
        for _ in range(3):
            self.colleague_acts()

    def owner_acts(self):
        path, chance, before = self.chance.choice(PATHS), self.chance, {**self.entries}
        moved = self.entries.pop(chance.choice(PATHS), None) if chance.random() < 0.2 else None
        for other in [*self.entries]:
            if f"{other}/".startswith(f"{path}/") or path.startswith(f"{other}/"):
                del self.entries[other]
        if chance.random() < 0.8:
            new = f"ann {next(self.numbers):04}" + LARGE * (chance.random() < 0.2)
            self.entries[path] = moved or chance.choice([new, new, *sorted(self.states[path])[-1:]])
            self.states[path].add(self.entries[path])
        for changed, _ in before.items() ^ self.entries.items():
            self.edits.pop(changed, None)
            self.settled.discard(changed)

    def colleague_acts(self):
        path, kind = self.chance.choice(PATHS), self.chance.randrange(5)
        place, text = self.lab.copy / path, f"bob {next(self.numbers):04}"
        if not place.parent.is_dir() or (place.is_dir() and kind):
            return
        if place.is_dir():
            self.saved -= {*described(place).values()}
            self.edits = {x: one for x, one in self.edits.items() if not x.startswith(f"{path}/")}
            shutil.rmtree(place)
            return
        self.edits.pop(path, None)
        old = place.read_text() if place.exists() else None
        if kind == 1 and old is not None:
            place.rename(self.lab.copy / text)
            self.states[text].add(old)
            return
        self.saved.discard(old)
        if kind == 0:
            place.unlink(missing_ok=True)
            return
        (draft := place if kind == 2 else self.lab.top / "draft").write_text(text)
        draft.replace(place)
        self.saved.add(text)
        self.typed.add(text)
        if path in self.settled:
            self.edits[path] = text

    def follow(self, fault=None):
        self.steps.arm(fault, self.chance.randrange(16))
        before = +self.met
        try:
            fetched = self.lab.follow()
        except Killed, LocalError:
            assert fault in (self.steps.kill, self.steps.fill_disk)
            fetched = None
        if self.steps.end() or fetched is None:
            self.lab.bob.close()
            self.lab.bob = self.lab.peer()
            if self.lab.watched is not None:
                self.lab.watch()
        elif +self.met == before:
            self.settled = self.entries.keys() - {*fetched.missing}
            self.met["missing"] += bool(fetched.missing)
        return fetched

    def files(self):
        found = described(self.lab.copy).items() if self.lab.copy.exists() else ()
        return {path: text for path, text in found if text is not None}

    def check_safety(self):
        files = self.files()
        assert self.saved <= {*files.values()}, "a saved file is lost"
        assert self.edits.items() <= files.items(), "an edit has moved without a reason"
        whole = self.typed.union(*self.states.values(), ["anchor"])
        assert {*files.values()} <= whole, "a file is a mixture"

    def check_rest(self):
        self.lab.publish(self.entries)
        assert self.follow().missing == ()
        self.check_safety()
        files = self.files()
        for path, text in self.entries.items():
            assert files[path] == text or files[path] in self.saved
        for path in files.keys() - self.entries.keys():
            assert files[path] in self.saved or path.startswith("bob "), f"{path} is left"
            assert "p2p-switch" not in path
        remove_leftovers(self.lab.copy)
        assert os.listdir(self.lab.copy.parent) == ["copy"]  # noqa: PTH208

    def live(self):
        chance = self.chance
        for _ in range(ROUNDS):
            for _ in range(chance.randrange(4)):
                self.owner_acts()
            if self.lab.copy.exists() and chance.random() < 0.6:
                self.colleague_acts()
            withheld = [x for x in sorted(self.entries) if x != "anchor" and chance.random() < 0.15]
            self.lab.publish(self.entries, withheld=withheld)
            faults = [None, self.steps.kill, self.steps.fill_disk, self.race, self.race]
            self.follow(chance.choice(faults))
            self.check_safety()
            if chance.random() < 0.25:
                self.check_rest()
        self.check_rest()


@pytest.mark.full
@pytest.mark.parametrize("exchanges", [True, False], ids=["", "no exchange"])
@pytest.mark.parametrize("seed", [0, 1, *extended(*range(2, 20), 43, 68)])
def test_no_saved_file_is_lost_and_the_copies_become_equal(tmp_path, monkeypatch, seed, exchanges):
    monkeypatch.setenv("P2P_HASH_CACHE", str(tmp_path / "cache") if seed % 2 else "off")
    monkeypatch.setattr(merging, "exchanges_names", lambda _: exchanges)
    with lab_in(tmp_path) as lab:
        (week := Week(lab, seed, monkeypatch)).live()
    assert len(+week.met) >= 3, "the sequence has met several kinds of fault"


@pytest.mark.full
@pytest.mark.parametrize("seed", [0, 1, *extended(*range(2, 20))])
def test_that_holds_where_only_a_region_is_compared(tmp_path, monkeypatch, seed):
    monkeypatch.setenv("P2P_HASH_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("peer.files.partials.leftovers.PROBE_S", -1)  # a kill may leave a probe
    count_as_large(monkeypatch)
    with lab_in(tmp_path) as lab:
        lab.watch()
        Week(lab, seed, monkeypatch).live()
