"""Trees that are written from a description, and what a user can see of one on disk."""

import os
import shutil
import stat
from contextlib import closing
from pathlib import Path

from store_driver import PIECE, fill, store_for

from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.files.deliveries.inventory import Inventory
from peer.files.deliveries.ownership import Ownership
from peer.files.source.scan import scan
from tracker_raft.support.system.native import files as fs

IS_POSIX = os.name == "posix"
"""Windows has no executables, and Wine no symlinks. There, :data:`OLD` has plain files instead."""
DIRECTORY = None
LONG_AGO_NS = 10**18
LARGE = "".join(f"{n:07}\n" for n in range(3 * PIECE // 8))
OLD = {
    "top": "t",
    "large": LARGE,
    "a/one": "1",
    "a/two": "2",
    "a/empty": "",
    "a/link": "->one" if IS_POSIX else "one",
    "b/c/three": "3",
    "b/c/run": "#!r" if IS_POSIX else "run",
    "b/four": "4",
    "hollow": DIRECTORY,
}
EDITS = {
    "one file": {"a/one": "new"},
    "two in a directory": {"a/one": "new", "a/two": "newer"},
    "two far apart": {"a/one": "new", "b/c/three": "newer"},
    "a mode": {"b/c/run": "r"},
    "a new file": {"a/five": "5"},
    "a new directory": {"d/e/five": "5", "d/six": "6"},
    "a copy": {"b/large": LARGE},
    "a symlink": {"a/link": "->two"},
    "a deleted file": {"a/two": ...},
    "a deleted directory": {"b/c/three": ..., "b/c/run": ...},
    "a renamed file": {"a/two": ..., "b/two": "2"},
    "a file for a directory": {"b/c/three": ..., "b/c/run": ..., "b/c": "c"},
    "a directory for a file": {"top": ..., "top/t": "t"},
}


def published(top, entries):
    """Write and scan a tree. A text is a file, which ``#!`` makes executable, or with ``->`` a
    symlink. ``DIRECTORY`` is an empty directory."""
    shutil.rmtree(top, ignore_errors=True)
    top.mkdir()
    for path, value in entries.items():
        (place := top / path).parent.mkdir(parents=True, exist_ok=True)
        if value is DIRECTORY:
            place.mkdir()
        elif value.startswith("->"):
            place.symlink_to(value[2:])
        else:
            place.write_text(value.removeprefix("#!"), newline="")
            place.chmod(0o755 if value.startswith("#!") else 0o644)
    return scan(top, piece_bytes=PIECE)


def statuses(top):
    """The status of each entry below ``top``."""
    found = {}
    for directory, directories, files in os.walk(top):
        for name in (*directories, *files):
            place = f"{directory}/{name}"
            found[os.path.relpath(place, top).replace(os.sep, "/")] = os.lstat(place)
    return found


def described(top):
    """The description from which :func:`published` would write ``top``."""
    found = {}
    for path, status in statuses(top).items():
        place = Path(top, path)
        if stat.S_ISLNK(status.st_mode):
            found[path] = f"->{place.readlink()}"
        elif stat.S_ISREG(status.st_mode):
            found[path] = "#!" * bool(status.st_mode & 0o100) + place.read_text()
        elif not any(place.iterdir()):
            found[path] = DIRECTORY
    return found


def age(top):
    """Date all entries far back, so that a new date shows however fast the machine is."""
    for path in statuses(top):
        fs.set_times(top / path, (LONG_AGO_NS, LONG_AGO_NS))


def with_new_date(top):
    """The files and symlinks that have got a new date since :func:`age`."""
    found = statuses(top).items()
    return {
        x for x, one in found if one.st_mtime_ns != LONG_AGO_NS and not stat.S_ISDIR(one.st_mode)
    }


def inodes(top):
    return {path: status.st_ino for path, status in statuses(top).items()}


def edited(entries, edit):
    return {path: value for path, value in {**entries, **edit}.items() if value is not ...}


def changed_by(edit):
    return {path for path, value in edit.items() if value is not ... and value is not DIRECTORY}


class Copy:
    """A destination, and one of the ways in which versions reach it."""

    def __init__(self, top, bring, follows, deletes=False):
        self.top, self.place, self.bring = top, top / "box/dest", bring
        self.place.parent.mkdir(0o777)
        self.follows, self.deletes = follows, deletes

    def options(self, **more):
        (record := WrittenVersions(self.place)).load()
        owned = Ownership(record, follows=self.follows, deletes=self.deletes)
        verify = more.pop("verify", False)
        inventory = Inventory(self.place, manifests=record.manifests, verify=verify)
        return {"owned": owned, "inventory": inventory, **more}

    def get(self, entries, **more):
        self.bring(published(self.top / "source", entries), self.place, **self.options(**more))

    def store(self, entries, **more):
        """A download that has all its pieces."""
        version = published(self.top / "source", entries)
        store = store_for(version, self.place, update=True, **self.options(**more))
        fill(store, version)
        return closing(store)
