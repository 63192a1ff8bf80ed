"""How one tracker replaces its authorities: what to do next, and the files.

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
""":attr:`Issuer.ids`."""


class RolloverTask(Enum):
    """What a tracker has to do."""

    HOLD = auto()
    """Certify itself by the new authority, and tell the others that it has the keys."""
    ISSUE = auto()
    """Issue all certificates by the new authorities (:func:`issue_by_next`)."""
    FORGET = auto()
    """Accept no others (:func:`accept_own_only`)."""


def task_for(
    wanted: Ids,
    own: Issuer,
    following: Issuer | None,
    *,
    holds: bool,
    issued: bool,
    finished: bool,
) -> RolloverTask | None:
    """What to do for the replacement that the log describes; None: nothing, or wait for the keys.

    ``wanted``: the new authorities; ``following``: those that wait in ``next``. ``holds``: the log
    says that this tracker has the keys. ``issued``, ``finished``: the steps that all have reached.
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
    """The authorities that wait; None if there are none, or not all of their files."""
    with suppress(Damaged):
        return Issuer.load(directory / NEXT)
    return None


def store_next(directory: Path, issuer: Issuer) -> None:
    """Raises :class:`LocalError`."""
    for name, content in issuer.files().items():
        credentials.write(directory / NEXT / name, content)


def issue_by_next(directory: Path, *, alone: bool) -> None:
    """Let the waiting authorities issue all certificates. ``alone``: accept no others; else accept
    the present ones as well. Raises :class:`Damaged` or :class:`LocalError`."""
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
    """Accept no authorities but those that issue certificates. Raises :class:`Damaged` or
    :class:`LocalError`."""
    own = Issuer.load(directory)
    credentials.accept(directory, Issuer.of(own.trackers, own.clients).accepted)
