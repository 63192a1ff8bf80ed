"""The file ``holder`` in a store has the peer id under which its copies count, and the one before.

The agent writes it (:mod:`peer.fleet.agent.guard`), and any process reads it.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from peer.files.destination import explained
from peer.fleet.store.disk import DISK, Disk

HOLDER_NAME: Final = "holder"


def holders_of(store: Path, disk: Disk = DISK) -> list[str]:
    """Return the current and any former peer id of the store's agent. The list is empty if no agent
    has reported the store's copies. Raises :class:`LocalError`."""
    with explained(f"read {store / HOLDER_NAME}"):
        return (disk.read(store / HOLDER_NAME) or b"").decode("ascii", "replace").splitlines()
