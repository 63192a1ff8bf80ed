"""The name of this machine, and its present run."""

from __future__ import annotations

import os
import socket
from functools import cache
from pathlib import Path


@cache
def boot_id() -> bytes | None:
    """Another one after each restart of the machine, as the kernel's file has it; None on systems
    without ``/proc``."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_bytes()
    except OSError:
        return None


def host_name() -> str:
    """Its name, without what a peer id cannot have. ``P2P_HOST_NAME`` replaces that of a container,
    which changes with each release."""
    given = os.environ.get("P2P_HOST_NAME", "").strip() or socket.gethostname()
    name = "".join(c for c in given if c.isascii() and c.isprintable())
    return name[:64] or "host"
