"""A stand-in for ``systemctl``, ``journalctl`` and ``systemd-escape``: starts and stops units.

It reads what decides which program runs, as whom, and with which environment. As systemd does, it
waits for a service only if that has ``Type=notify``. It restarts nothing.
"""

from __future__ import annotations

import os
import pwd
import select
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

UNITS = Path("/etc/systemd/system")
RUN = Path("/run")
START_S = 120.0
STOP_S = 60.0
PATIENT = {"P2P_NODE_ELECTION_TIMEOUT": "2000"}
"""As for all trackers of tests: a slow machine starts no election."""


def is_running(pid: int) -> bool:
    """Until it is a zombie without threads. Its command line goes earlier, while it still has its
    files, and ``userdel`` finds its user busy."""
    try:
        state, *fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except FileNotFoundError, ProcessLookupError:
        return False
    return state not in b"ZX" or int(fields[16]) > 1


def unescape(name: str) -> str:
    """``%I``: the instance as it was before ``systemd-escape``."""
    return name.replace("-", "/").replace("\\x2d", "-")


class Unit:
    def __init__(self, name: str) -> None:
        self.name = name.removesuffix(".service")
        template, at, instance = self.name.partition("@")
        text = (UNITS / f"{template}{at}.service").read_text(encoding="utf-8")
        text = text.replace("%I", unescape(instance)).replace("%i", instance)
        lines = [line.partition("=") for line in text.splitlines() if line[:1] not in ("#", "[")]
        self._lines = [(key, value) for key, _, value in lines if key]
        self.log = Path("/var/log") / f"{self.name}.log"
        self._pid = RUN / f"{self.name}.pid"

    def values(self, key: str) -> list[str]:
        return [value for name, value in self._lines if name == key]

    def user(self) -> str:
        (user,) = ["nobody"] if self.values("DynamicUser") == ["yes"] else self.values("User")
        return user

    def environment(self) -> dict[str, str]:
        words = [word for value in self.values("Environment") for word in shlex.split(value)]
        for path in self.values("EnvironmentFile"):
            file = Path(path.removeprefix("-"))
            if file.exists() or not path.startswith("-"):
                words += file.read_text(encoding="utf-8").split("\n")
        pairs = (word.partition("=") for word in words if word and word[0] != "#")
        home = pwd.getpwnam(self.user()).pw_dir
        own = {key: value for key, _, value in pairs}
        return {"PATH": os.environ["PATH"], "HOME": home, **PATIENT, **own}

    def words(self, line: str) -> list[str]:
        """Of a command. ``$NAME`` becomes any number of words."""
        known = self.environment()
        parts = (
            shlex.split(known.get(word[1:], "")) if word.startswith("$") else [word]
            for word in shlex.split(line)
        )
        return [word for part in parts for word in part]

    def start(self) -> None:
        if self._pid.exists():
            return
        user = self.user()
        owner = pwd.getpwnam(user)
        for name in " ".join(self.values("StateDirectory")).split():
            directory = Path("/var/lib") / name
            directory.mkdir(parents=True, exist_ok=True)
            directory.chmod(int(*self.values("StateDirectoryMode"), 8))
            shutil.chown(directory, user, owner.pw_gid)
        for path in " ".join(self.values("ReadWritePaths")).split():
            assert Path(path).is_dir(), f"{path} is missing: systemd would not start {self.name}"
        *before, last = self.values("ExecStartPre") + self.values("ExecStart")
        notifies = self.values("Type") == ["notify"]
        place = RUN / f"{self.name}.notify"
        with self.log.open("ab") as log, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as ear:
            place.unlink(missing_ok=True)
            ear.bind(str(place))
            place.chmod(0o777)
            options = {
                "env": self.environment(),
                "user": owner.pw_uid,
                "group": owner.pw_gid,
                "extra_groups": [],
                "umask": int(*self.values("UMask"), 8),
                "cwd": "/",
                "stdin": subprocess.DEVNULL,
                "stdout": log,
                "stderr": log,
                "start_new_session": True,
            }
            for line in before:
                status = subprocess.call(self.words(line), **options)  # type: ignore[call-overload]
                assert status == 0, f"{line} failed:\n{self.log.read_text()}"
            if notifies:
                options["env"] = {**self.environment(), "NOTIFY_SOCKET": str(place)}
            process = subprocess.Popen(self.words(last), **options)  # type: ignore[call-overload]
            self._pid.write_text(f"{process.pid}\n")
            if notifies:
                self._await_ready(ear, process)

    def _await_ready(self, ear: socket.socket, process: subprocess.Popen[bytes]) -> None:
        until_s = time.monotonic() + START_S
        while not (select.select([ear], [], [], 0.1)[0] and ear.recv(4096) == b"READY=1"):
            is_starting = process.poll() is None and time.monotonic() < until_s
            assert is_starting, f"{self.name} did not get ready:\n{self.log.read_text()}"

    def stop(self) -> None:
        if not self._pid.exists():
            return
        pid = int(self._pid.read_text())
        os.kill(pid, signal.SIGTERM)
        until_s = time.monotonic() + STOP_S
        while is_running(pid):
            assert time.monotonic() < until_s, f"{self.name} does not stop"
            time.sleep(0.05)
        self._pid.unlink()


def main(program: str, *arguments: str) -> None:
    words = [word for word in arguments if word[0] != "-"]
    if program == "journalctl":
        print(Unit(words[0]).log.read_text(encoding="utf-8"), end="")
        return
    if program == "systemd-escape":
        print(words[0].replace("-", "\\x2d").replace("/", "-"))
        return
    command, *names = words
    if "--now" in arguments:
        command = {"enable": "start", "disable": "stop"}[command]
    for name in names:
        unit = Unit(name)
        if command in ("stop", "restart"):
            unit.stop()
        if command in ("start", "restart"):
            unit.start()


if __name__ == "__main__":
    main(Path(sys.argv[0]).name, *sys.argv[1:])
