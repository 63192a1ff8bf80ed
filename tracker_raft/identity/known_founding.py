"""Remembers the founding (:mod:`tracker_raft.protocol.founding`) of a client's cluster.

A client remembers it while it runs. A joined identity also keeps it, for later programs::

    DIR/founding.txt    the id in hexadecimal digits, and "chosen" after 'join --replace'

A tracker writes that file for its own key, so those who use that key trust its directory. The
operator of a cluster that ``up`` has started keeps none, because its key lives beside the data.
"""

from __future__ import annotations

import logging
import re
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from tracker_raft.errors import P2PError
from tracker_raft.identity import credentials, mounted
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.identity.principal import AccessRole
from tracker_raft.protocol.founding import Founding, as_text
from tracker_raft.support.system.user_dirs import APP

FILE_NAME: Final = "founding.txt"
_LINE: Final = re.compile(rb"([0-7][0-9a-f]{15})( chosen)?")

log = logging.getLogger(__name__)


class KeptFounding(NamedTuple):
    """The founding that an identity keeps. The id 0 means none."""

    id: int = 0
    is_chosen: bool = False
    """Whether the user has chosen it in place of whichever this machine knew before."""

    @property
    def file(self) -> bytes:
        return f"{as_text(self.id)}{' chosen' * self.is_chosen}\n".encode()


def kept_by(own: Credentials) -> KeptFounding:
    """Read the founding that the identity ``own`` keeps."""
    renewals = mounted.renewals_of(own.principal.key) if own.is_mounted else []
    for place in (*renewals, own.directory):
        with suppress(OSError, P2PError):
            if found := _LINE.match(credentials.read(place / FILE_NAME)):
                return KeptFounding(int(found[1], 16), bool(found[2]))
    return KeptFounding()


def keep(own: Credentials, founding: int) -> None:
    """Store the founding of the identity ``own``. Raises :class:`LocalError`."""
    place = mounted.writable_renewals(own.principal.key) if own.is_mounted else own.directory
    if place.is_dir() and kept_by(own).id != founding:  # the user may have removed it
        credentials.write(place / FILE_NAME, KeptFounding(founding).file)


def _has_joined(own: Credentials) -> bool:
    """Whether ``own`` is neither a tracker nor the operator of a cluster of ``up``."""
    if own.principal.role is AccessRole.TRACKER:
        return False
    of_trackers = f"*/{credentials.DIRECTORY}/{Trust.TRACKERS.key_name}"
    is_beside = own.directory.name == credentials.DIRECTORY
    return not (is_beside and any(own.directory.parent.glob(of_trackers)))


class KnownFounding:
    """The founding that one client accepts. ``own`` is its identity, if it has one. Thread-safe."""

    def __init__(self, own: Credentials | None = None) -> None:
        self._own = own
        self._met = 0
        self._insisted_by: Path | None = None
        self._lock = threading.RLock()  # a signal handler may call the trackers
        self.on_met: Callable[[int], None] = lambda founding: None
        """The callback that gets the id of each accepted statement. It must not raise."""

    @property
    def id(self) -> int:
        """The founding that trackers must have, or 0 if any will do."""
        return self._met or (0 if self._own is None else kept_by(self._own).id)

    def insist_on(self, founding: int, file: Path) -> None:
        """Expect the ``founding`` in ``file``, unless the user has chosen that of the identity."""
        if self._own is None or not kept_by(self._own).is_chosen:
            self._met, self._insisted_by = founding, file

    def after_fork(self) -> None:
        self._lock = threading.RLock()

    def accepts(self, stated: Founding) -> bool:
        """Return whether a tracker that states this founding is of the client's cluster. If so,
        remember the founding."""
        with self._lock:
            if not stated.suits(before := self.id):
                return False
            self._met = stated.id
            self._keep(before)
            self.on_met(stated.id)
        return True

    def _keep(self, before: int) -> None:
        """Store the founding in place of ``before``. A later join may have stored another."""
        if (own := self._own) is None or (kept := kept_by(own).id) == self._met:
            return
        try:
            if kept in (0, before) and _has_joined(own):
                keep(own, self._met)
        except (P2PError, OSError) as error:  # the next connection tries again
            log.debug("cannot save the founding of the cluster: %s", error)

    @property
    def remedies(self) -> str:
        """What to do if the trackers are of another founding."""
        back = (
            "Trackers with empty directories have once founded a second cluster. If that one "
            "runs, bring their volumes back, or restore a backup. If the right one runs"
        )
        if self._own is None:
            return f"{back}, start this program again"
        if not _has_joined(self._own):
            first = f"delete {self._insisted_by}, and " if self._insisted_by else ""
            return f"{back}, {first}start again with its key"
        return (
            f"{back}, get a TOKEN from its 'invite', run "
            f"'{APP} join --replace TOKEN', and restart your programs"
        )
