"""People work at random in a live share, which is killed, and loses writes and its state disk.

Each version must hold only states that its files have had, and lack only what was deleted. Once all
rests, the newest version must equal the folder.
"""

import os
import random
import shutil
from collections import defaultdict
from contextlib import suppress

import pytest
from further_cases import extended
from live_shares import append, hashes_of, overwrite
from reports import all_reported

from peer.assembly.fetching_peer import parts_of
from peer.content.manifest import parents_of
from peer.files import manifests
from peer.files.source import scan
from peer.files.source.listing import walk
from peer.files.source.selection import Selection
from peer.sharing import records, settling, version_publisher
from peer.sharing.live import beginning
from tracker_raft import Conflict, OutcomeUnknown

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]
PIECE = 16_384
PATHS = ["a", "b", "note", "sub", "sub/a", "sub/report", "a/a", "a/b", "sub/a/b"]
LOGS = ["/a", "report"]
STEPS = 50


def paths_of(manifest):
    listed = {*manifest.directories, *(one.path for one in (*manifest.files, *manifest.links))}
    return listed | parents_of(listed)


class Work:
    def __init__(self, live, dice, monkeypatch):
        self.live, self.top, self.dice = live, live.top, dice
        self.states = defaultdict(set)
        """All that each path has held."""
        self.there_s = {}
        """The last time at which each path existed, or may have."""
        self.before, self.wait_s, self.edited_s, self.ends = None, 0.0, 0.0, []
        self.is_disk_full = self.loses_reply = self.has_lost_record = False
        live.on_read = self.meanwhile
        for module in (records, manifests):
            monkeypatch.setattr(module, "write_whole", self.on_disk(module.write_whole))
        monkeypatch.setattr(
            version_publisher, "publish_after", self.lossy(version_publisher.publish_after)
        )
        monkeypatch.setattr(beginning, "piece_bytes_for", lambda _: PIECE)

    def on_disk(self, write):
        def writing(*arguments, **options):
            if self.is_disk_full:
                self.has_lost_record = True
                raise OSError(28, "No space left on device")
            write(*arguments, **options)

        return writing

    def lossy(self, publish):
        def publishing(*arguments):
            is_lost, self.loses_reply = self.loses_reply, False
            if not is_lost or self.dice.random() < 0.7:
                published = publish(*arguments)
                self.check(parts_of(self.live.peer).service.contents[arguments[1].content].manifest)
            if is_lost:
                raise OutcomeUnknown("lost")
            return published

        return publishing

    # -- the oracle -------------------------------------------------------------------------------

    def note(self):
        """Record what the folder holds."""
        for path in PATHS:
            place = self.top / path
            tops = [self.top / one for one in parents_of([path])]
            if os.path.lexists(place) or any(one.is_symlink() for one in tops):
                self.there_s[path] = self.live.now_s
            if place.is_file() and not place.is_symlink():
                self.states[path].add(place.read_bytes())

    def check(self, manifest):
        self.note()
        assert manifest.files or manifest.links, "the folder has vanished"
        sources = parts_of(self.live.peer).service.contents[manifest.id].scanned.sources
        for file, source in zip(manifest.files, sources, strict=True):
            is_log = file.path.partition("/")[0] == "a" or file.path.endswith("report")
            is_part = is_log and not source.stamps
            states = self.states[file.path]
            held = {data[: file.size] if is_part else data for data in states}
            fitting = [hashes_of(data, PIECE) for data in held if len(data) == file.size]
            assert file.hashes in fitting, f"{file.path} is a mixture"
        for path in paths_of(self.before) - paths_of(manifest) if self.before else ():
            gone_s = self.live.now_s - self.there_s[path]
            is_due = gone_s > 0 if not self.wait_s else gone_s >= self.wait_s
            assert is_due or self.is_renamed(path, manifest), f"{path} looks deleted"
        self.before = manifest

    def is_renamed(self, path, manifest):
        """Whether ``path`` is gone, and all the bytes that it held are in ``manifest``."""
        old = {one.hashes for one in self.before.files if f"{one.path}/".startswith(f"{path}/")}
        is_new = paths_of(manifest) - paths_of(self.before) or {*manifest.files} - {
            *self.before.files
        }
        is_kept = old <= {one.hashes for one in manifest.files}
        return is_new and is_kept and not os.path.lexists(self.top / path)

    # -- the people -------------------------------------------------------------------------------

    def data(self):
        return self.dice.randbytes(self.dice.choice([0, 5, 9, PIECE, 2 * PIECE + 7]))

    def do(self, action, path):
        self.note()
        place = self.top / path
        is_plain = not any(one.is_symlink() for one in (place, *place.parents))
        with suppress(OSError):
            if is_plain or (action == self.remove and not place.parent.is_symlink()):
                action(place)
        self.note()

    def save(self, place):
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_bytes(self.data())

    def grow(self, place):
        is_small = not place.exists() or place.stat().st_size < 4 * PIECE
        append(place, self.dice.randbytes(self.dice.choice([7, PIECE // 3 if is_small else 7])))

    def commit(self, place):
        """Change the last piece and an earlier one, and grow."""
        mark, last = self.dice.randbytes(4), max(place.stat().st_size - 20, 0)
        overwrite(place, mark, self.dice.choice([0, max(last - PIECE, 0)]))
        overwrite(place, mark, last)
        append(place, mark)

    def remove(self, place):
        shutil.rmtree(place) if place.is_dir() and not place.is_symlink() else place.unlink()

    def rename(self, place):
        if (other := self.top / self.dice.choice(PATHS)).parent.is_symlink():
            return
        inside = {str(other.joinpath(one.relative_to(place))) for one in place.rglob("*")}
        if inside <= {str(self.top / path) for path in PATHS}:
            place.rename(other)

    def close(self, place):
        place.chmod(0 if place.stat().st_mode & 0o400 else 0o700)

    def link(self, place):
        if place.exists():
            self.remove(place)
        place.symlink_to("/nowhere")

    def mkdir(self, place):
        place.mkdir()

    def meanwhile(self, offset):
        if offset and self.edited_s < self.live.now_s and self.dice.random() < 0.3:
            self.edited_s = self.live.now_s
            for path in self.dice.sample(PATHS, 4):
                if (self.top / path).is_file():
                    self.do(self.dice.choice([self.commit, self.commit, self.grow]), path)
            all_reported()

    def clear_out(self):
        """Delete one entry after the other, while a new file never rests."""
        self.ends.append(self.live.every(1, lambda: self.do(self.save, "a/b")))
        for path in ("b", "note", "sub", "a/a"):
            self.do(self.remove, path)
            self.live.run(self.dice.choice([0, 12]), step_s=1.5)

    def step(self):
        dice, live, path = self.dice, self.live, self.dice.choice(PATHS)
        edits = [self.save, self.grow, self.commit, self.remove, self.rename, self.close]
        if (chance := dice.random()) < 0.03:
            self.clear_out()
        elif chance < 0.65:
            self.do(dice.choice([*edits, self.save, self.save, self.link, self.mkdir]), path)
        elif chance < 0.78 and len(self.ends) < 2:
            action = dice.choice([self.grow, self.grow, self.commit, self.save])
            self.ends.append(live.every(dice.choice([1, 1, 5]), lambda: self.do(action, path)))
        elif chance < 0.84 and self.ends:
            self.ends.pop(0)()
        elif chance < 0.88:
            self.is_disk_full = not self.is_disk_full and dice.random() < 0.5
        elif chance < 0.92:
            self.loses_reply = True
        else:
            live.stop()
            self.do(dice.choice(edits), path)
            self.start()
        live.run(dice.choice([0, 0, 1, 3, 3, 11, 35]), step_s=1.5)

    def start(self):
        self.loses_reply, self.wait_s = False, 0.0
        self.live.now_s += 1
        try:
            self.live.start(logs=LOGS)
        except Conflict as error:
            is_empty = "has no files" in str(error) or "No other file is left" in str(error)
            assert is_empty or self.has_lost_record, error
            self.do(self.remove, "b")
            self.do(self.save, "b")
            self.before = None  # the owner has accepted the warning
            self.has_lost_record = self.is_disk_full
            self.live.start(replace=True, logs=LOGS)
        self.wait_s = settling.AFTER_DELETION_S

    def rest(self):
        while self.ends:
            self.ends.pop()()
        self.live.on_read = lambda _: None
        for path in PATHS:
            if (place := self.top / path).is_symlink():
                self.do(self.remove, path)
            elif place.exists():
                place.chmod(0o700)
        self.do(self.remove, "b")
        self.do(self.save, "b")
        self.live.run(75)


@pytest.mark.parametrize("seed", [*range(6), *extended(*range(6, 40))])
def test_no_mixture_no_false_deletion_and_in_the_end_the_folder(live, monkeypatch, seed):
    work = Work(live, random.Random(seed), monkeypatch)
    work.start()
    for _ in range(STEPS):
        work.step()
    work.rest()
    folder = scan.hashed(walk(live.top, False, Selection()), True, None, PIECE).manifest
    assert live.manifest == folder and live.served.complete
    assert live.peer.client.lookup("docs").content == folder.id
    for file in folder.files:
        assert not file.size or live.sent(file.path) == (live.top / file.path).read_bytes()
