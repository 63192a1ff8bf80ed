"""A watched share leaves out what desktops write, and finds its own output on every system."""

import errno
import os

import pytest

from peer.files.source.listing import walk
from peer.files.source.selection import Selection
from peer.sharing.left_out import WatchedSelection


def make(top, paths):
    for path in paths:
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).touch()


def test_what_desktops_write_by_themselves_is_left_out(tmp_path):
    left = [".DS_Store", "d/.DS_Store", "d/._a", "Icon\r", "Thumbs.db", "d/Desktop.ini"]
    left += ["a.pdf:Zone.Identifier", ".Trashes/501/a", "$RECYCLE.BIN/a", ".Trash-1000/files/a"]
    taken = {"d/a", "_a", "Icon", "Icons/a", "my.db", "Trashes/a", ".Trash-talk/a"}
    make(tmp_path, [*left, *taken])
    found = walk(tmp_path, False, selection=WatchedSelection(Selection(), tmp_path, None))
    assert ({*found.files}, found.directories) == (taken, [])


@pytest.mark.parametrize(
    ("include", "taken"),
    [
        (["desktop.ini"], {"desktop.ini", "d/desktop.ini"}),
        (["d/desktop.ini", "e"], {"d/desktop.ini", "e/a"}),
        (["/desktop.ini", "d"], {"desktop.ini"}),
        (["._a", ".Trashes/a"], {"e/._a", ".Trashes/a"}),
        (["*.ini", "._*", "a"], {"e/a"}),
    ],
)
def test_a_pattern_without_wildcards_takes_the_file_that_it_names(tmp_path, include, taken):
    make(tmp_path, ["desktop.ini", "d/desktop.ini", "e/a", "e/._a", ".Trashes/a"])
    selection = WatchedSelection(Selection(include), tmp_path, None)
    assert {*walk(tmp_path, False, selection).files} == taken


@pytest.mark.parametrize("has_proc", [True, False])
@pytest.mark.parametrize("errors", ["top/logs/deep/errors", "outside"])
def test_its_own_output_is_left_out(tmp_path, monkeypatch, has_proc, errors):
    def readlink(path, real=os.readlink):
        if str(path).startswith("/proc/") and not has_proc:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory")
        return real(path)

    monkeypatch.setattr(os, "readlink", readlink)
    make(tmp_path, ["top/a", "top/nohup.out", "top/logs/nohup.out", errors])
    kept = {stream: os.dup(stream) for stream in (1, 2)}
    try:
        for stream, path in (1, "top/nohup.out"), (2, errors):
            with (tmp_path / path).open("w") as output:
                os.dup2(output.fileno(), stream)
        selection = WatchedSelection(Selection(), tmp_path / "top", None)
    finally:
        for stream, fd in kept.items():
            os.dup2(fd, stream)
            os.close(fd)
    assert selection.outputs == ("logs/deep/errors", "nohup.out")[errors == "outside" :]
    assert {*walk(tmp_path / "top", False, selection).files} == {"a", "logs/nohup.out"}
