"""The engine's own instance of the module ``pysyncobj.syncobj``.

The library finds its clock, its journal and pickle among the globals of that module, and has no
arguments for them. Replacing them there would change every ``SyncObj`` of the process. So the
installed file is loaded a second time, as a module that is not in ``sys.modules``, and only the
globals of that instance are replaced. They are set once, so engines may be made in any thread.
"""

from __future__ import annotations

import importlib.util
import socket
from typing import Any, NoReturn


class _NoPickle:
    """Replaces pickle inside PySyncObj. Any call is a bug, and raises instead of unpickling."""

    @staticmethod
    def _refuse(*_: object) -> NoReturn:
        raise RuntimeError("pickle is not used on any wire or disk of this project")

    load = loads = dump = dumps = _refuse


class _NoPoller:
    """A poller that does nothing. PySyncObj polls its sockets at the end of a tick, but has none
    here."""

    def poll(self, timeout: float) -> None:
        return None


class _NoResolver:
    """A DNS resolver that ignores its settings. Each ``SyncObj`` would otherwise write them into
    the cache that all of them share."""

    def setTimeouts(self, cache_s: float, failure_cache_s: float) -> None:
        return None

    def setPreferredAddrFamily(self, family: str | None) -> None:
        return None


def _load() -> Any:
    # Importing the library replaces socket.inet_ntop with a version that works only on Windows.
    original = socket.inet_ntop
    spec = importlib.util.find_spec("pysyncobj.syncobj")  # this imports the package
    socket.inet_ntop = original
    if spec is None or spec.loader is None:
        raise ImportError("pysyncobj.syncobj is not installed")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    vars(module).update(
        pickle=_NoPickle,
        Serializer=lambda *_: None,  # it would unpickle; the engine sets its own
        createJournal=lambda journal: journal,  # ``journalFile`` holds the journal itself
        createPoller=lambda _: _NoPoller(),
        globalDnsResolver=_NoResolver,
    )
    return module


syncobj: Any = _load()
SyncObj: Any = syncobj.SyncObj
