"""Runs the owner's switch commands in a shell, each under a
:mod:`~peer.fleet.agent.command_watcher`.

The shell's text is the owner's alone. Names, paths and metadata reach it only in the environment.

Each command has a lock file, which the agent and the watcher hold and the command does not inherit.
During a run the file has a random mark, and so has the environment of the command. If the watcher
itself is killed, the next holder of the lock finds the processes by that mark. The mark is the
file's time, because a full disk can still set that.
"""

from __future__ import annotations

import hashlib
import json
import os
import secrets
import select
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from peer.fleet.agent import command_watcher as watcher
from peer.fleet.agent.command_output import CommandOutput
from peer.fleet.agent.switch_commands import NO_SERVER, Interrupted, Switch
from peer.tasks import Cancel
from peer.tasks.scope import Closing
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.fleet.switch_settings import NO_SERVER_STATUS, command_and_limit
from tracker_raft.protocol.fields import brief
from tracker_raft.settings import Settings
from tracker_raft.support.output.escape import shown
from tracker_raft.support.system.locks import try_lock
from tracker_raft.support.system.own_files import make_directories, open_own, other_writer
from tracker_raft.support.system.readiness import SOCKET_ENV

LOCKS: Final = "switch-locks"
"""The directory in the store that holds a lock file for each switch command."""
GRACE_S: Final = 5.0
"""How long a switch command may take to end after SIGTERM before it gets SIGKILL."""
LOOK_S: Final = 0.05
"""The interval at which a run checks whether it was cancelled, or whether a taken lock is free."""
MARK_ENV: Final = "P2P_SWITCH_RUN"
META_ENV: Final = "P2P_SWITCH_META_"
"""The prefix of the environment variables that pass a version's metadata to a switch command. The
key follows in upper case."""
SECRETS: Final = frozenset(
    {"P2P_JOIN", "P2P_NODE_JOIN", "P2P_NODE_SECRET", "HF_TOKEN", "HUGGING_FACE_HUB_TOKEN"}
    | {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"}
)
"""The environment variables that are withheld from switch commands, because a command's last line
goes to the cluster. They let this host join, or read origins."""

_MARKS_NS: Final = 10**18
"""The bound, a time in 2001, below which a lock file's modification time is no real time but the
random mark of a run."""
_READ_BYTES: Final = 1 << 20
"""The size of one read of a command's output, which is the most that a pipe holds."""


def check_commands(settings: Settings, store: Path, paths: Path | None) -> None:
    """Check that the switch commands in ``settings`` are valid and safe to run.

    Raises :class:`BadRequest` for a command that the shell cannot parse, and for commands in a file
    that somebody else can change. Publishers can change what is in ``store`` and ``paths``.
    """
    if (file := settings.commands_file) is not None:
        refused = f"{file} sets switch commands, but"
        for directory in filter(None, (store, paths)):
            if file.resolve().is_relative_to(directory.resolve()):
                raise BadRequest(f"{refused} publishers fill {directory}; use a file of your own")
        if (problem := other_writer(file)) is not None:
            raise BadRequest(f"{refused} {problem}")
    for command in _commands(settings):
        words = [watcher.SHELL, "-n", "-c", "--", command]
        try:
            parsed = subprocess.run(
                words, stdin=subprocess.DEVNULL, capture_output=True, check=False
            )
        except OSError as error:
            raise LocalError(f"switch commands need {watcher.SHELL}: {error.strerror}") from error
        if parsed.returncode:
            why = shown(parsed.stderr.decode(errors="replace").strip())
            raise BadRequest(f"the switch command {brief(command)} is not valid: {why}")


def shell_commands(
    settings: Settings, store: Path, on_event: Callable[[str], object]
) -> ShellCommands | None:
    """Return the runner of the switch commands in ``settings``, or None if there are none."""
    return ShellCommands(settings, store / LOCKS, on_event) if _commands(settings) else None


def _commands(settings: Settings) -> list[str]:
    named = (one.command for one in settings.switch)
    return [one for one in dict.fromkeys((settings.on_switch, *named)) if one]


class ShellCommands:
    """Runs switch commands as shell processes. It implements
    :class:`~peer.fleet.agent.switch_commands.SwitchCommands`. Any thread may call it."""

    def __init__(
        self,
        settings: Settings,
        locks: Path,
        on_event: Callable[[str], object],
        *,
        grace_s: float = GRACE_S,
    ) -> None:
        self._settings, self._locks = settings, locks
        self._on_event, self._grace_s = on_event, grace_s

    def _chosen(self, name: str) -> tuple[str | None, float]:
        given = self._settings
        return command_and_limit(name, given.switch, given.on_switch, given.switch_timeout_s)

    def command_for(self, name: str) -> str | None:
        return self._chosen(name)[0]

    def run(self, switch: Switch, cancel: Cancel) -> str | None:
        command, limit_s = self._chosen(switch.name)
        if command is None:
            return None

        def log(lines: Iterable[str]) -> None:
            for line in lines:
                with suppress(OSError):  # the log may be on a full disk
                    self._on_event(f"{shown(switch.name)} v{switch.version} command: {line}")

        output, started = CommandOutput(), threading.Event()
        try:
            with self._locked(command, cancel, log) as (lock, mark):
                environment = _environment(switch) | {watcher.COMMAND_ENV: command, MARK_ENV: mark}
                outcome = self._watch(
                    environment,
                    limit_s,
                    lock,
                    cancel,
                    on_start=started.set,
                    on_output=lambda data: log(output.add(data)),
                )
                if not outcome:
                    _end_marked(mark)
        except (OSError, LocalError) as error:
            if started.is_set():
                raise Interrupted(f"the agent has lost the switch command: {error}") from error
            if isinstance(error, LocalError):
                raise
            raise LocalError(f"this host cannot run the switch command: {error}") from error
        log(output.end())
        if outcome == "0":
            return None
        if cancel.is_set():
            raise Closing("the switch command was stopped")
        if outcome == str(NO_SERVER_STATUS):
            return NO_SERVER
        if outcome in ("", watcher.STOPPED):
            raise Interrupted("another process has ended the watcher of the switch command")
        return output.failure(_cause(outcome, limit_s))

    @contextmanager
    def _locked(
        self, command: str, cancel: Cancel, log: Callable[[list[str]], None]
    ) -> Iterator[tuple[int, str]]:
        """Hold the lock of ``command``. Yield its descriptor, and the random mark that identifies
        the processes of this run."""
        make_directories(self._locks)
        name = hashlib.sha256(os.fsencode(command)).hexdigest()
        lock = open_own(self._locks / name, os.O_RDWR | os.O_CREAT)
        try:
            if not try_lock(lock):
                log(["waiting for another run of this command"])
                while not cancel.wait(LOOK_S) and not try_lock(lock):
                    pass
            if cancel.is_set():
                raise Closing("the switch command was stopped before it began")
            if left := os.pread(lock, _READ_BYTES, 0):  # release 0.4.0 wrote its mark
                _end_marked(left.decode(errors="replace"))
                os.ftruncate(lock, 0)
            elif os.fstat(lock).st_mtime_ns < _MARKS_NS:
                _end_marked(_mark_of(lock))
            time_ns = secrets.randbelow(_MARKS_NS)
            os.utime(lock, ns=(time_ns, time_ns))
            yield lock, _mark_of(lock)
        finally:
            os.close(lock)

    def _watch(
        self,
        environment: dict[str, str],
        limit_s: float,
        lock: int,
        cancel: Cancel,
        *,
        on_start: Callable[[], None],
        on_output: Callable[[bytes], None],
    ) -> str:
        """Run the command under a watcher process, and return the outcome that the watcher prints.
        The result is empty if the watcher was killed."""
        with ExitStack() as ends:
            read_end, write_end = os.pipe()
            ends.callback(os.close, read_end)
            ends.callback(os.close, write_end)  # while it is open, no read meets the end
            handles = lock, read_end, write_end
            words = map(str, (limit_s, self._grace_s, *handles))
            process = ends.enter_context(
                subprocess.Popen(
                    [sys.executable, "-I", "-S", watcher.__file__, *words],
                    bufsize=0,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=write_end,
                    env=environment,
                    pass_fds=handles,
                    start_new_session=True,  # it outlives a signal to the agent's group
                )
            )
            on_start()
            assert process.stdin is not None
            assert process.stdout is not None
            ends.callback(_stop, process)
            events = select.poll()
            events.register(read_end, select.POLLIN)
            events.register(process.stdout, select.POLLIN)
            is_over = False
            while not is_over:
                is_over = process.stdout.fileno() in dict(events.poll(1000 * LOOK_S))
                # One read after the end takes all that the command wrote, and waits for no server.
                if read_end in dict(events.poll(0)) and not cancel.is_set():
                    on_output(os.read(read_end, _READ_BYTES))
                if cancel.is_set():
                    _stop(process)
                    break
            return process.stdout.read(100).decode().strip()


def _mark_of(lock: int) -> str:
    """Derive the id of a run from its lock file's inode and modification time, as the file system
    has rounded it."""
    found = os.fstat(lock)
    return hashlib.sha256(f"{found.st_ino} {found.st_mtime_ns}".encode()).hexdigest()[:32]


def _stop(process: subprocess.Popen[bytes]) -> None:
    """Tell a watcher process to stop. Writing a byte works even if a fork of this process keeps the
    pipe open."""
    assert process.stdin is not None
    if not process.stdin.closed:
        with suppress(BrokenPipeError):
            process.stdin.write(b"\n")
        process.stdin.close()


def _environment(switch: Switch) -> dict[str, str]:
    previous, at = switch.previous_path, switch.published_at
    # The agent's own variables must not pass for metadata that the version lacks.
    withheld = SECRETS | {SOCKET_ENV} | {name for name in os.environ if name.startswith(META_ENV)}
    return {name: value for name, value in os.environ.items() if name not in withheld} | {
        "P2P_SWITCH_NAME": switch.name,
        "P2P_SWITCH_VERSION": str(switch.version),
        "P2P_SWITCH_PATH": str(switch.path.absolute()),
        "P2P_SWITCH_PREVIOUS_PATH": "" if previous is None else str(previous.absolute()),
        "P2P_SWITCH_RETURN": "1" if switch.is_return else "",
        "P2P_SWITCH_PUBLISHED_AT": "" if at is None else f"{at:%Y-%m-%dT%H:%M:%SZ}",
        "P2P_SWITCH_PUBLISHER": switch.publisher,
        "P2P_SWITCH_META": json.dumps(dict(switch.meta)),
        **{META_ENV + key.upper(): _in_any_locale(value) for key, value in switch.meta.items()},
    }


def _in_any_locale(text: str) -> str:
    """Return the text that reaches a child as the UTF-8 of ``text``, also in an ASCII locale."""
    return os.fsdecode(text.encode())


def _cause(outcome: str, limit_s: float) -> str:
    if outcome == watcher.LATE:
        return f"time limit of {limit_s:g} s, which --switch-timeout sets"
    if (code := int(outcome)) > 0:
        return f"exit status {code}"
    return f"signal {next((one.name for one in signal.Signals if one == -code), -code)}"


def _end_marked(mark: str) -> None:
    """Kill what is left of a run whose watcher was killed. Raises :class:`LocalError`."""
    entry, until_s = f"{MARK_ENV}={mark}".encode(), time.monotonic() + watcher.KILLED_S

    def marked(after_s: float = 0.0) -> list[int]:
        time.sleep(after_s)
        return [pid for pid, found in watcher.process_files("environ").items() if entry in found]

    # A process shows no environment during exec, nor while it frees its memory and its ports.
    left = set[int]()
    while True:
        found = marked() or marked(LOOK_S)
        left = (left & watcher.living_processes().keys()) | {*found}
        if not left:
            return
        if time.monotonic() >= until_s:
            raise LocalError(f"process {min(left)} of an earlier switch command does not end")
        for pid in found:
            watcher.send(pid, signal.SIGKILL)
        time.sleep(watcher.LOOK_S)
