"""Tells the trackers, by a label, whether this host accepts only the first signer of each name.

A push refuses a signer beforehand only if every host says so. Without the label nothing is known:
agents of release 0.3.0 have none, whatever they accept.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from peer.tasks import Scope
from tracker_raft.client.trust.known_signers import FILE_NAME
from tracker_raft.errors import P2PError
from tracker_raft.fleet.protocol.agents import LABELS_MAX
from tracker_raft.identity import signer_trust
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.support.system.own_files import read_own

SIGNERS_LABEL: Final = "signers"
FIRST_ONLY: Final = "first"
LOOK_S: Final = 1.0


class SignersLabel:
    """Keeps the host's label ``signers`` in line with the signers that it accepts. ``state`` is the
    directory of this user's known signers. ``on_change`` receives all labels."""

    def __init__(
        self,
        labels: Mapping[str, str],
        identity: Credentials,
        state: Path | None,
        on_change: Callable[[Mapping[str, str]], object],
    ) -> None:
        self._labels, self._identity, self._on_change = labels, identity, on_change
        self._file = None if state is None else state / FILE_NAME
        self._read: tuple[int, int] | None = None
        """Inode and time of the file when it was last read."""
        self._has_admitted = False
        self._value = ""
        self._lock = threading.Lock()

    def relabel(self, labels: Mapping[str, str]) -> None:
        """Replace the other labels. Any thread may call it."""
        with self._lock:
            self._labels = labels
            self._on_change(with_signers(labels, self._value))

    def follow(self, scope: Scope) -> None:
        """Set the label now, and again whenever its files change, until ``scope`` closes."""
        files = [*filter(None, (self._identity.directory / signer_trust.FILE_NAME, self._file))]
        self.step(0.0)
        scope.on_changes("agent-signers", self.step, lambda: files, LOOK_S, first_s=LOOK_S)

    def step(self, _now_s: float) -> float | None:
        try:
            is_wide = self._identity.signer_trust is SignerTrust.CLUSTER
            value = "cluster" if is_wide else "own" if self._look() else FIRST_ONLY
        except FileNotFoundError:
            value = FIRST_ONLY
        except OSError, UnicodeDecodeError, P2PError:  # that is reported with each name
            value = ""
        with self._lock:
            if value != self._value:
                self._value = value
                self._on_change(with_signers(self._labels, value))
        return None if value else LOOK_S

    def _look(self) -> bool:
        """Return whether the user's file of known signers trusts any key for a whole namespace."""
        if self._file is not None:
            status = self._file.stat()
            if (now := (status.st_ino, status.st_mtime_ns)) != self._read:
                self._has_admitted, self._read = "/\n" in read_own(self._file), now
        return self._has_admitted


def with_signers(labels: Mapping[str, str], value: str) -> dict[str, str]:
    """Return ``labels`` with the label ``signers`` set to ``value``. A user's own label of that
    name stays, and none is added beyond the limit."""
    return {SIGNERS_LABEL: value, **labels} if value and len(labels) < LABELS_MAX else dict(labels)
