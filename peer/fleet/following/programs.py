"""Tells the programs of one user apart, so that each has its own record of what it has loaded."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from functools import partial
from types import FrameType
from typing import NamedTuple

from peer.following.last_version import file_names

_PACKAGES = "peer", "tracker_raft"


class Program(NamedTuple):
    """It is the same in each worker, and after a restart."""

    function: str
    """The name of its ``load`` function. Up to release 0.7.0, that alone named its record."""
    files: tuple[str, ...] = ()
    """Its main script, and the file that has called ``follow``."""
    command: str = ""
    """The script that was run, if this process has no main script. So it is with the workers that
    ``python -m uvicorn`` spawns."""

    @property
    def label(self) -> str:
        """Its name for the agent and the operator, which a new deployment keeps."""
        return " in ".join(
            [self.function, *file_names([self.command] if self.command else self.files[:1])]
        )


def program_of(load: Callable[..., object]) -> Program:
    """Return the program that is calling ``follow`` in this thread."""
    while isinstance(load, partial):
        load = load.func
    module = str(getattr(load, "__module__", "")).replace("__mp_main__", "__main__")
    function = f"{module}.{getattr(load, '__qualname__', type(load).__qualname__)}"
    frame: FrameType | None = sys._getframe()
    while frame and str(frame.f_globals.get("__name__")).partition(".")[0] in _PACKAGES:
        frame = frame.f_back
    main = getattr(sys.modules.get("__main__"), "__file__", None)
    files = main, frame and frame.f_globals.get("__file__")
    paths = tuple(os.path.abspath(one) for one in files if isinstance(one, str))  # noqa: PTH100
    command = "" if main else next((one for one in sys.argv[:1] if one.endswith("__main__.py")), "")
    return Program(function, paths, command)
