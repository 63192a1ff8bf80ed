"""A live folder passes between Linux and a Windows Python under Wine, by the command line."""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from waiting import wait_until

WINE = Path(__file__).parents[2] / ".ci/wine"
WAIT_S = 240.0
LARGE = bytes(range(251)) * 8000

pytestmark = [pytest.mark.wine, pytest.mark.slow, pytest.mark.cold]


class Machine:
    """The commands of one user, with a state of its own below ``top``."""

    def __init__(self, python, top, environment, ends):
        self._python, self.top, self._ends = python, top, ends
        others = ("P2P_", "XDG_")
        self._environment = {k: v for k, v in os.environ.items() if not k.startswith(others)}
        self._environment |= environment

    def start(self, *words):
        log = self._ends.enter_context((self.top / f"{words[0]}.log").open("ab"))
        command, how = [self._python, "-m", "peer", *words], {"stdout": log, "stderr": log}
        process = subprocess.Popen(
            command, cwd=self.top, env=self._environment, stdin=subprocess.DEVNULL, **how
        )
        self._ends.callback(process.wait, WAIT_S)
        self._ends.callback(process.send_signal, signal.SIGINT)
        return process

    def run(self, *words):
        assert self.start(*words).wait(WAIT_S) == 0, self.log(words[0])
        return self.log(words[0])

    def log(self, command):
        return (self.top / f"{command}.log").read_text(encoding="utf-8", errors="replace")


@pytest.fixture
def machines(tmp_path):
    drive = subprocess.run([WINE, "--drive"], capture_output=True, text=True, check=True).stdout
    top = Path(tempfile.mkdtemp(dir=drive.strip()))
    with ExitStack() as ends:
        ends.callback(shutil.rmtree, top)
        places = {f"XDG_{x}_HOME": str(tmp_path / x) for x in ("CACHE", "CONFIG", "DATA", "STATE")}
        linux = Machine(sys.executable, tmp_path, places, ends)
        windows = Machine(WINE, top, {"WIN_PD_OVERRIDE_LOCAL_APPDATA": f"C:\\{top.name}"}, ends)
        ends.callback(
            lambda: [
                print(one.name, one.read_bytes())
                for one in (*tmp_path.glob("*.log"), *top.glob("*.log"))
            ]
        )
        ends.callback(linux.run, "down", "--data-dir", "trackers")
        linux.run("up", "1", "--secure", "--detach", "--data-dir", "trackers")
        invitation = linux.run("invite", "--as", "publisher", "--data-dir", "trackers")
        windows.run("join", re.search(r"p2p\+join://[^\s']+", invitation)[0])
        yield linux, windows


def write(top, files):
    for path, data in files.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_bytes(data)


def arrives(top, files):
    def found():
        return {
            x.relative_to(top).as_posix(): x.read_bytes() for x in top.rglob("*") if x.is_file()
        }

    end_s = time.monotonic() + WAIT_S
    while time.monotonic() < end_s:
        with suppress(OSError):
            if found() == files:
                return True
        time.sleep(0.2)
    return False


def test_a_live_folder_goes_to_windows_and_back(machines):
    linux, windows = machines
    files = {"notes.txt": b"a\r\nb\n\x1a", "bin/run": b"#!/bin/sh\n", "données/large": LARGE}
    write(folder := linux.top / "folder", files | {"a:b": b"1", "nul.txt": b"2"})
    (folder / "bin/run").chmod(0o755)
    linux.start("share", "folder", "--name", "there", "--live")
    windows.start("follow", "there", "-o", "copy")
    copy = windows.top / "copy"
    assert arrives(copy, files)

    windows.start("share", ".\\copy\\", "--name", "back", "--live")
    linux.start("follow", "back", "-o", "returned")
    returned = linux.top / "returned"
    assert arrives(returned, files)
    assert [os.access(returned / path, os.X_OK) for path in files] == [False, True, False]

    (folder / "données/large").rename(folder / "moved")
    write(folder, {"notes.txt": b"edited"})
    write(copy, {"of windows": b"new"})
    del files["données/large"]
    assert arrives(returned, files | {"moved": LARGE, "notes.txt": b"edited", "of windows": b"new"})
    assert "nul.txt" in windows.log("follow")


def test_a_folder_is_sent_to_windows_and_back(machines):
    files = {"notes.txt": b"a\r\nb\n\x1a", "données/runs of pieces": os.urandom(24 << 20)}
    write(machines[0].top / "sent", files)
    for (one, other), path in zip((machines, machines[::-1]), ("sent", "sent2"), strict=True):
        sender = one.start("send", path, "--listen", "127.0.0.1")
        wait_until(lambda one=one: "works only" in one.log("send"), "the token", WAIT_S)
        other.run(
            "receive", re.search(r"p2p\+send://[^\s']+", one.log("send"))[0], "-o", f"{path}2"
        )
        assert sender.wait(WAIT_S) == 0
        assert arrives(other.top / f"{path}2", files)
