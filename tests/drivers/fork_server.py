"""A process that has imported the product, and forks a copy of itself for each command.

Each copy becomes what ``exec`` would have made of it: a child of the process that asked, with that
command's descriptors, directory, environment, process group and command line. :class:`Starter` asks
for it, and leaves every command for which that would not be exact to ``exec``. Linux only.

The product is the checkout, or the earlier release whose directory is the second argument.
"""

import ctypes
import fcntl
import gc
import json
import os
import pkgutil
import re
import resource
import runpy
import signal
import socket
import subprocess
import sys
import sysconfig
import threading
import time
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from inspect import signature
from pathlib import Path

DRIVERS = Path(__file__).resolve().parent
ROOT = DRIVERS.parents[1]
OF_CHECKOUT = {"", str(ROOT), str(DRIVERS)}
SCRIPT = str(Path(sysconfig.get_path("scripts"), "p2p-cluster"))
REGISTRY_SCRIPT = str(ROOT / "tests/compat/registry_script.py")
MODULES = {"peer", "tracker_raft", "tracker_raft.testing.node", "tracker_raft.testing.proxy"}
OF_COMMANDS = re.compile(r"(peer|tracker_raft)\.(cli(?!ent)|node|agent\b)")
"""The modules that commands begin with, in the layout of any release."""
STARTS_OTHERS = {"up", "restart", "demo", "chaos", "--detach"}
READ_BY_C = re.compile("PYTHON(?!PATH$)|LD_|LC_|LANG|TZ$|SSL_|OPENSSL_|MALLOC_|GLIBC_")
"""The interpreter or a library reads these variables when a process starts."""
INHERITED = "Uid", "Gid", "Groups", "SigBlk", "SigIgn", "CapEff", "Cpus_allowed", "NSsid"
MESSAGE_BYTES, DESCRIPTORS_MAX = 200_000, 32
SET_PDEATHSIG, SET_NAME, SET_MM, SET_CHILD_SUBREAPER, MM_MAP = 1, 15, 35, 36, 14

_libc = ctypes.CDLL(None, use_errno=True)
_execute = subprocess.Popen._execute_child
_PARAMETERS = signature(_execute)
_shown = []


def prctl(option, *arguments):
    if _libc.prctl(option, *map(ctypes.c_ulong, (*arguments, 0, 0, 0, 0)[:4])):
        raise OSError(ctypes.get_errno(), f"prctl {option} failed")


def show_as(words, environment):
    """Set what ``/proc`` shows as the command line and the environment of this process."""
    parts = words, [f"{key}={value}" for key, value in environment.items()]
    first, second = (b"".join(os.fsencode(one) + b"\0" for one in part) for part in parts)
    _shown.append(text := ctypes.create_string_buffer(first + second))
    fields = ["", "", "", *Path("/proc/self/stat").read_text().rpartition(")")[2].split()]
    _libc.sbrk.restype = ctypes.c_void_p
    middle = ctypes.addressof(text) + len(first)
    layout = (ctypes.c_uint64 * 13)(  # struct prctl_mm_map; proc(5) numbers the fields
        *(int(fields[number]) for number in (26, 27, 45, 46, 47)),
        _libc.sbrk(ctypes.c_long(0)),
        int(fields[28]),
        middle - len(first),
        middle,
        middle,
        middle + len(second),
        0,
        0xFFFFFFFF << 32,  # no new auxiliary vector or executable
    )
    prctl(SET_MM, MM_MAP, ctypes.addressof(layout), ctypes.sizeof(layout))
    name = ctypes.create_string_buffer(os.fsencode(Path(words[0]).name))
    prctl(SET_NAME, ctypes.addressof(name))


def circumstances():
    """What a new process inherits from the calling thread, and a request does not carry."""
    thread = Path("/proc/thread-self")
    status = [o for o in (thread / "status").read_text().splitlines() if o.startswith(INHERITED)]
    limits = [o for o in (thread / "limits").read_text().splitlines() if "open files" not in o]
    return status, limits, [(thread / "ns" / one).readlink() for one in ("net", "mnt", "uts")]


def program_of(words):
    """Return the ``sys.path[0]``, module and ``sys.argv`` of one of our commands, or None."""
    if words[0] == SCRIPT:
        return str(Path(SCRIPT).parent), "", words
    if words[0] != sys.executable:
        return None
    is_safe = words[1:2] == ["-P"]
    first, second, *_ = *(rest := words[1 + is_safe :]), "", ""
    if first == "-m" and (second in MODULES or (DRIVERS / f"{second}.py").is_file()):
        return None if is_safe else ".", second, rest[1:]
    if first.endswith(".py") and (DRIVERS in Path(first).parents or first == REGISTRY_SCRIPT):
        return None if is_safe else str(Path(first).parent), "", rest
    return None


def release_of(process, *arguments):
    """For a call of ``Popen._execute_child``: the earlier release whose command it starts."""
    given = _PARAMETERS.bind(process, *arguments).arguments
    path = (given["env"] or {}).get("PYTHONPATH", "")
    if Path(path).name.startswith("release-") and program_of([*map(os.fsdecode, given["args"])]):
        return path
    return None


def shadows_modules(directory):
    """Whether a module in ``directory`` hides one that the server may have imported."""
    names = {one.stem for one in directory.glob("*.py")}
    names |= {one.parent.name for one in directory.glob("*/__init__.py")}
    return any(one in sys.modules or find_spec(one) for one in names if one.isidentifier())


class Starter:
    """Starts our commands through the server at ``channel``, in place of ``Popen``'s own way."""

    def __init__(self, channel, environment, read=None, release=None):
        self._channel, self._environment, self._read = channel, environment, read
        self._release = release
        self._pid, self._circumstances = os.getpid(), circumstances()
        self._lock = threading.Lock()

    def execute_child(self, otherwise=_execute):
        """Return the replacement for ``Popen._execute_child``. ``otherwise`` starts the commands
        that the server cannot."""

        def execute(process, *arguments):
            given = _PARAMETERS.bind(process, *arguments).arguments
            request = None
            with suppress(OSError, TypeError):  # exec will report it
                request = self._request(given)
            if not (request and (pid := self._ask(request))):
                return otherwise(process, *arguments)
            process.pid, process._child_created = pid, True
            ends = "p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite"
            return process._close_pipe_fds(*(given[end] for end in ends))

        return execute

    def _request(self, given):
        unusual = "executable", "preexec_fn", "shell", "gid", "gids", "uid"
        if os.getpid() != self._pid or not given["close_fds"]:
            return None
        if any(given[one] is not None and given[one] is not False for one in unusual):
            return None
        words = [*map(os.fsdecode, given["args"])]
        if is_tied := words[1:4] == ["-I", "-S", "-c"] and words[5:6] == [str(self._pid)]:
            words = words[6:]  # of cluster.command_process; it ends with this process
        if not words or (program := program_of(words)) is None:
            return None
        given_environment = os.environ if given["env"] is None else given["env"]
        environment = {os.fsdecode(k): os.fsdecode(v) for k, v in given_environment.items()}
        directory = Path(given["cwd"] or ".").resolve()
        ends = given["p2cread"], given["c2pwrite"], given["errwrite"]
        descriptors = {number: number if end < 0 else end for number, end in enumerate(ends)}
        is_at_terminal = any(map(os.isatty, descriptors.values()))
        is_own = directory == Path(self._release or ROOT)
        is_shadowed = program[0] == "." and not is_own and shadows_modules(directory)
        if is_at_terminal or is_shadowed or not self._fits(environment):
            return None
        umask = re.search(r"Umask:\s*(\d+)", Path("/proc/self/status").read_text())[1]
        group = given["process_group"]
        return {
            "words": words,
            "program": program,
            "environment": environment,
            "directory": str(directory),
            "descriptors": [*(descriptors | {one: one for one in given["pass_fds"]}).items()],
            "umask": int(umask, 8) if given["umask"] < 0 else given["umask"],
            "open_files": resource.getrlimit(resource.RLIMIT_NOFILE),
            "group": None if given["start_new_session"] else os.getpgrp() if group < 0 else group,
            "is_tied": is_tied,
        }

    def is_outdated(self):
        """Whether the server has started, and this process has changed since."""
        return bool(self._read) and not self._fits(os.environ)

    def _fits(self, environment):
        """Whether a process that starts now with ``environment`` would be like the server."""
        with self._lock:
            if self._read is None:  # the server sends them when it is ready
                self._read = json.loads(self._channel.recv(MESSAGE_BYTES) or "false")
        changed = {key for key, _ in environment.items() ^ self._environment.items()}
        paths = {*environment.get("PYTHONPATH", "").split(os.pathsep)}
        return (
            self._read is not False
            and circumstances() == self._circumstances
            and (paths == {self._release} if self._release else paths <= OF_CHECKOUT)
            and not any(key in self._read or READ_BY_C.match(key) for key in changed)
        )

    def _ask(self, request):
        """Return the pid of the new process, or 0. Its parent ends at once, so it falls to the
        nearest ancestor that adopts orphans, which for that moment is this process."""
        ours, theirs = socket.socketpair()
        with self._lock, ours, theirs:
            sent = [theirs.fileno(), *(source for _, source in request["descriptors"])]
            prctl(SET_CHILD_SUBREAPER, 1)
            try:
                socket.send_fds(self._channel, [json.dumps(request).encode()], sent)
                theirs.close()
                return int(ours.recv(16) or 0)
            except OSError:
                return 0
            finally:
                prctl(SET_CHILD_SUBREAPER, 0)


def import_checkout():
    commands = import_module("peer.cli.group").main.commands
    for name in [*commands]:
        commands[name]
    for name in (
        "tracker_raft.node.tracker",
        "peer.fleet.agent.agent",
        "peer.peer",
        "rich.table",
        "urllib3",
    ):
        import_module(name)
    import_module("peer.assembly.preloading").for_subscriber()
    for name in MODULES - {"peer", "tracker_raft"}:
        import_module(name)
        del sys.modules[name]  # it will run as __main__


def import_release(release):
    sys.path.insert(0, release)
    for package in ("peer", "tracker_raft"):
        assert Path(import_module(package).__file__).is_relative_to(release)
        for module in pkgutil.iter_modules([Path(release, package)], f"{package}."):
            if OF_COMMANDS.match(module.name):
                below = getattr(import_module(module.name), "__path__", [])
                for inner in pkgutil.walk_packages(below, f"{module.name}."):
                    import_module(inner.name)
    sys.path.remove(release)  # each command brings it in its PYTHONPATH


def preload(release):
    """Import the product, and return the environment variables that it has read meanwhile."""
    read, kind = [], type(os.environ)
    get = kind.__getitem__
    kind.__getitem__ = lambda self, key: read.append(key) or get(self, key)
    import_release(release) if release else import_checkout()
    kind.__getitem__ = get
    gc.collect()
    gc.freeze()
    return [str(key) for key in read]


def serve(channel):
    """Fork for each request. Only the new process returns, with its request and descriptors."""
    while True:
        message, descriptors, *_ = socket.recv_fds(channel, MESSAGE_BYTES, DESCRIPTORS_MAX)
        if not message:
            os._exit(0)
        if (between := os.fork()) == 0:
            between = os.getpid()
            if os.fork():
                os._exit(0)
            while os.getppid() == between:
                time.sleep(0.0005)
            channel.close()
            return json.loads(message), descriptors
        for one in descriptors:
            os.close(one)
        os.waitpid(between, 0)


def become(request, received):
    """Take the place of the requested process, and then send its pid."""
    above = max(*received, *(number for number, _ in request["descriptors"])) + 1
    reply, *sources = (fcntl.fcntl(one, fcntl.F_DUPFD, above) for one in received)
    for one in received:
        os.close(one)
    for (number, _), source in zip(request["descriptors"], sources, strict=True):
        os.dup2(source, number)
        os.close(source)
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        old, buffering = getattr(sys, name), 1 if name == "stderr" else -1
        new = open(number, old.mode, buffering, old.encoding, old.errors, "\n", False)  # noqa: SIM115
        new.buffer.raw.name = old.name
        vars(sys).update({name: new, f"__{name}__": new})
    if request["group"] is None:
        os.setsid()
    else:
        os.setpgid(0, request["group"])
    if request["is_tied"]:
        prctl(SET_PDEATHSIG, signal.SIGKILL)
    os.chdir(request["directory"])
    os.umask(request["umask"])
    resource.setrlimit(resource.RLIMIT_NOFILE, request["open_files"])
    os.environ.clear()
    os.environ.update(request["environment"])
    words = request["words"]
    sys.orig_argv = words if words[0] == sys.executable else [sys.executable, *words]
    show_as(sys.orig_argv, os.environ)
    os.write(reply, b"%d" % os.getpid())
    os.close(reply)


def main(channel, release=None):
    show_as([sys.executable, __file__], environment := {**os.environ})  # fails early if it cannot
    channel.send(json.dumps(read := preload(release)).encode())
    while True:
        request, descriptors = serve(channel)
        become(request, descriptors)
        if STARTS_OTHERS.isdisjoint(request["words"]):
            break
        ours, channel = socket.socketpair(type=socket.SOCK_SEQPACKET)
        if os.fork():  # the command gets a server of its own, whose orphans it can adopt
            channel.close()
            starter = Starter(ours, environment, read, release)
            subprocess.Popen._execute_child = starter.execute_child()
            break
        ours.close()
        nothing = os.open(os.devnull, os.O_RDWR)
        for number, _ in request["descriptors"]:
            os.dup2(nothing, number) if number < 3 else os.close(number)
        os.close(nothing)
        os.chdir("/")
        show_as([sys.executable, __file__], {})
    first, module, sys.argv = request["program"]
    paths = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    sys.path[:0] = filter(None, [str(Path.cwd()) if first == "." else first, *paths])
    if module:
        runpy.run_module(module, run_name="__main__", alter_sys=True)
    else:
        runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    main(socket.socket(fileno=int(sys.argv[1])), *sys.argv[2:])
