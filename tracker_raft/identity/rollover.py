"""Decides and stores the steps by which one tracker replaces its certificate authorities.

:mod:`tracker_raft.machine.access.rollover` has the steps that all trackers go together. The new
authorities wait in the directory ``next`` of the credentials until they issue certificates. Each
step can be interrupted and repeated.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path

from tracker_raft.errors import Damaged
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.issuer import Issuer

NEXT = "next"
Ids = tuple[bytes, bytes]
"""The certificate hashes of the trackers' and the clients' authority (:attr:`Issuer.ids`)."""


class RolloverTask(Enum):
    """A step that a tracker takes while the cluster replaces its certificate authorities."""

    HOLD = auto()
    """The tracker gets its own certificate from the new authority, and reports that it has the new
    keys."""
    ISSUE = auto()
    """The tracker switches to issuing all certificates with the new authorities
    (:func:`issue_by_next`)."""
    FORGET = auto()
    """The tracker stops accepting the old authorities (:func:`accept_own_only`)."""


def task_for(
    wanted: Ids,
    own: Issuer,
    following: Issuer | None,
    *,
    holds: bool,
    issued: bool,
    finished: bool,
) -> RolloverTask | None:
    """Return this tracker's next step in replacing the authorities, or None if it has nothing to do
    or must wait for the keys.

    ``wanted`` has the ids of the new authorities, and ``following`` has those that wait in
    ``next``. ``holds`` means that the log says that this tracker has the keys. ``issued`` and
    ``finished`` say which steps all trackers have reached.
    """
    if own.ids == wanted:
        others = own.accepted != Issuer.of(own.trackers, own.clients).accepted
        return RolloverTask.FORGET if finished and others else None
    if following is None or following.ids != wanted:
        return None
    if not holds:
        return RolloverTask.HOLD
    return RolloverTask.ISSUE if issued else None


def load_next(directory: Path) -> Issuer | None:
    """Load the new authorities that wait in the subdirectory ``next``. Return None if their files
    are missing or incomplete."""
    with suppress(Damaged):
        return Issuer.load(directory / NEXT)
    return None


def store_next(directory: Path, issuer: Issuer) -> None:
    """Store new authorities in the subdirectory ``next``, where they wait to take over. Raises
    :class:`LocalError`."""
    for name, content in issuer.files().items():
        credentials.write(directory / NEXT / name, content)


def issue_by_next(directory: Path, *, alone: bool) -> None:
    """Let the new authorities in ``next`` issue all certificates from now on. The old ones stay
    accepted unless ``alone`` is set. Raises :class:`Damaged` or :class:`LocalError`."""
    own, following = Issuer.load(directory), Issuer.load(directory / NEXT)
    for trust in Trust:  # first: a key is of no use without its certificate
        new, present = following.accepted[trust], own.accepted[trust]
        credentials.accept(directory, {trust: new + present.replace(new, b"")})
    for trust in Trust:
        credentials.write(directory / trust.key_name, following.files()[trust.key_name])
    if alone:
        accept_own_only(directory)
    shutil.rmtree(directory / NEXT)


def accept_own_only(directory: Path) -> None:
    """Stop accepting former authorities, so that only those that now issue certificates remain.
    Raises :class:`Damaged` or :class:`LocalError`."""
    own = Issuer.load(directory)
    credentials.accept(directory, Issuer.of(own.trackers, own.clients).accepted)
