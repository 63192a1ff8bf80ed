"""What a subscriber must know of uWSGI, which forks and ends its workers in C.

By default, its master forks without Python's hooks, and without the interpreter's lock. A worker
then has no subscriber, and hangs if one of the master's threads held that lock. No hook in the
worker can repair that, so a subscriber refuses to start before such a fork.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from functools import cache
from typing import Any, Final

from tracker_raft.errors import LocalError
from tracker_raft.support.net.cooperative import is_patched

HOOKS: Final = "py-call-uwsgi-fork-hooks"
HOOKS_SINCE: Final = (2, 0, 21)
"""Older releases ignore that option in a file, but still list it."""


def _server() -> Any:
    """Return the module that uWSGI puts into its interpreter, or None."""
    module = sys.modules.get("uwsgi")
    return module if isinstance(getattr(module, "numproc", None), int) else None


def is_present() -> bool:
    return _server() is not None


def check(name: str) -> None:
    """Raise :class:`LocalError` if a subscriber that starts now would not run in the workers."""
    if (server := _server()) is None:
        return
    cures = ["--lazy-apps"] if _will_fork_unseen(server) else []
    if not (server.has_threads or is_patched("threading")):
        cures.append("--enable-threads")
    if cures:
        raise LocalError(
            f"uWSGI's workers would get no new version of {name}; "
            f"start uWSGI with {' and '.join(cures)}"
        )


def _will_fork_unseen(server: Any) -> bool:
    if server.worker_id() or server.masterpid() not in (0, os.getpid()):
        return False  # this is a worker, a mule or a spooler
    if "daemonize2" in server.opt:
        return True
    has_hooks = server.version_info[:3] >= HOOKS_SINCE and _is_on(server.opt.get(HOOKS, False))
    return bool(server.masterpid() or server.numproc > 1) and not has_hooks


def _is_on(value: object) -> bool:
    if isinstance(value, list):  # the option was repeated
        return _is_on(value[-1])
    text = value.decode(errors="replace") if isinstance(value, bytes) else str(value)
    return text.lower() not in ("false", "off", "no", "0")


def is_fatal(error: object) -> bool:
    """Whether ``error`` has ended the application's import. uWSGI also leaves the error of a mere
    request in ``sys.last_value``."""
    trace = getattr(error, "__traceback__", None)
    return trace is not None and trace.tb_frame.f_code.co_name == "<module>"


@cache
def at_exit(close: Callable[[], None]) -> None:
    """Call ``close`` when a worker ends. Some options skip Python's own exit handlers."""
    if (server := _server()) is None:
        return
    before = getattr(server, "atexit", lambda: None)

    def both() -> None:
        try:
            before()
        finally:
            close()

    server.atexit = both
