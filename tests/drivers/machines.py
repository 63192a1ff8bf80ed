"""Machines of their own on one network: each has its files, host name and addresses.

Their files are those of this machine at first. What is written there stays there, in an overlay. So
a test may install, add users and change ``/etc`` as the pages tell their readers to. Needs root.

``systemctl`` is a stand-in that starts the programs of the units (:mod:`systemctl`), because
nothing here is process 1. It ignores what only the kernel can enforce.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path

from cables import bridge, plug_in
from needs import WHY_UNAVAILABLE

from tracker_raft.testing.namespaces import Namespace

ROOT = Path(__file__).parents[2]
LIMIT_S = 240.0
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
MOUNT = """
set -e
mkdir -p "$1/files" "$1/work" "$1/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$1/files,workdir=$1/work" "$1/root"
for one in proc dev sys; do mount --rbind "/$one" "$1/root/$one"; done
if ! test -e "$1/root$3/pyproject.toml"; then  # on another file system than /
  mkdir -p "$1/root$3" "$1/clone" "$1/clone-work"
  mount -t overlay overlay -o "lowerdir=$3,upperdir=$1/clone,workdir=$1/clone-work" "$1/root$3"
fi
mount -t tmpfs tmpfs "$1/root/run"
mkdir -p "$1/root/run/lock"
hostname "$2"
exec chroot "$1/root" cat
"""
BIN = Path("usr/local/bin")
_PYTHON = f"python3.{sys.version_info.minor}"
PYTHON = shutil.which(_PYTHON, path=PATH)
"""The ``python3`` of each machine."""


class Machine(Namespace):
    """One of them, until :meth:`close`."""

    def __init__(self, name: str, place: Path, like: Path | None = None) -> None:
        """``place``: a new directory for what it writes. ``like``: the ``files`` of another one, as
        which it begins."""
        place.mkdir(parents=True)
        self.name = name
        self._place = place
        self.files = place / "files"
        """What differs from this machine."""
        if like is not None:
            subprocess.run(["cp", "--archive", like, self.files], check=True)
        else:
            (self.files / BIN).mkdir(parents=True)
            (self.files / BIN / "python3").symlink_to(PYTHON)
        own = "unshare", "--net", "--mount", "--uts", "sh", "-c", MOUNT, "sh"
        super().__init__([*own, str(place), name, str(ROOT)])

    @property
    def enter(self) -> tuple[str, ...]:
        return (*self._files_only, f"--net=/proc/{self.pid}/ns/net")

    @property
    def _files_only(self) -> tuple[str, ...]:
        return "nsenter", f"--target={self.pid}", "--mount", "--uts", "--root", "--wd"

    def mount(self, source: Path, target: str) -> None:
        """Show the directory ``source`` of this machine at ``target``, which is made there."""
        self.run(f"mkdir -p {target}")
        there = f"{self._place}/root{target}"
        command = ["nsenter", f"--target={self.pid}", "--mount", "mount", "--bind"]
        subprocess.run([*command, str(source), there], check=True)

    def make_read_only(self, target: str) -> None:
        """Of a mount, or of ``/`` without the mounts below it."""
        command = ["nsenter", f"--target={self.pid}", "--mount", "mount", "-o", "remount,bind,ro"]
        subprocess.run([*command, f"{self._place}/root{target}"], check=True)

    def run(
        self,
        line: str,
        *,
        online: bool = False,
        environment: Mapping[str, str] | None = None,
        may_fail: bool = False,
    ) -> str:
        """Run a line of the shell as root, and return what it printed on stdout. ``online``: with
        the network of the real machine, for package registries."""
        done = subprocess.run(
            [*(self._files_only if online else self.enter), "sh", "-c", line],
            env={"PATH": PATH, "HOME": "/root", **(environment or {})},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=LIMIT_S,
        )
        assert may_fail or done.returncode == 0, f"{self.name}$ {line}\n{done.stdout}{done.stderr}"
        return done.stdout


@cache
def why_no_machines() -> str | None:
    """Why there can be none here; None: there can."""
    if WHY_UNAVAILABLE is not None:
        return WHY_UNAVAILABLE
    trial = "mkdir -p a b c && mount -t overlay o -o lowerdir=/,upperdir=a,workdir=b c"
    with tempfile.TemporaryDirectory() as place:
        command = ["unshare", "--mount", "sh", "-c", trial]
        done = subprocess.run(command, cwd=place, capture_output=True, text=True)
    if done.returncode:
        return f"no overlay can be mounted: {done.stderr.strip()}"
    if PYTHON is None or subprocess.run([PYTHON, "-c", "import ensurepip"]).returncode:
        return f"no {_PYTHON} with venv is installed for all users, in {PATH}"
    return None


@contextmanager
def network(
    addresses: Mapping[str, str], place: Path, like: Path | None = None
) -> Iterator[dict[str, Machine]]:
    """Machines by name, which find each other by their names too. ``addresses``: of one subnet."""
    with ExitStack() as ends:
        hub, machines = ends.enter_context(bridge()), {}
        for name, address in addresses.items():
            machine = machines[name] = Machine(name.split(".")[0], place / name, like)
            ends.callback(machine.close)
            plug_in(machine, address, hub)
            names = "".join(f"{ip} {other}\n" for other, ip in addresses.items())
            machine.run(f"printf '127.0.0.1 localhost\n{names}' > /etc/hosts")
        yield machines


def install_stand_in(machine: Machine) -> None:
    """Put ``systemctl`` and its companions into a machine."""
    source = Path(__file__).with_name("systemctl.py").read_text(encoding="utf-8")
    for name in ("systemctl", "journalctl", "systemd-escape"):
        target = Path(f"/proc/{machine.pid}/root") / BIN / name
        target.write_text(f"#!/usr/bin/env python3\n{source}")
        target.chmod(0o755)
