"""Decides how pods join, and what their Secrets need. Pure.

Rules
-----
* Only the first tracker bootstraps a cluster. It does so only if the trackers' Secret has never had
  a line, and every other tracker has noted there that its volume is empty. So neither a lost volume
  nor a lost Secret leads to a second cluster.
* Each Secret has at most one open line. The trackers' line gives away the authorities, so it is
  open only while a tracker is missing. Its text stays, as the sign that a cluster exists.
* A node replaces a key of another cluster. It never replaces a key of this cluster, which may have
  been revoked.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from enum import Enum, auto
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.identity.join_line import JoinLine
from tracker_raft.identity.principal import AccessRole

TRACKERS_SECRET: Final = "p2p-join"
NODES_SECRET: Final = "p2p-join-peers"
LINE: Final = "line"
AUTHORITIES: Final = "authorities"
"""The key with the hashes of all authorities that the cluster has or had."""
EMPTY: Final = "empty."
"""Before the name of a tracker: the key with which it notes that its volume is empty."""
DAY_S: Final = 86_400.0
LINE_S: Final = 3600.0
"""For how long a line is valid. It is replaced after half of that time."""


class FirstStart(Enum):
    """What a tracker with an empty volume does next."""

    JOIN = auto()
    NOTE_EMPTY = auto()
    WAIT = auto()
    BOOTSTRAP = auto()


class LineChange(Enum):
    KEEP = auto()
    REPLACE = auto()
    END = auto()


def line_in(secret: Mapping[str, bytes]) -> JoinLine | None:
    """The join line of a Secret; None if it has no valid one."""
    try:
        return JoinLine.parse(secret.get(LINE, b"").decode(errors="replace"))
    except BadRequest:
        return None


def not_known_empty(trackers: Sequence[str], secret: Mapping[str, bytes]) -> list[str]:
    """The trackers after the first that may have the data of a cluster."""
    return [name for name in trackers[1:] if EMPTY + name not in secret]


def first_start(own: str, trackers: Sequence[str], secret: Mapping[str, bytes]) -> FirstStart:
    """The next step of tracker ``own``, whose volume is empty."""
    if secret.get(LINE):
        return FirstStart.JOIN
    if own != trackers[0]:
        return FirstStart.WAIT if EMPTY + own in secret else FirstStart.NOTE_EMPTY
    return FirstStart.WAIT if not_known_empty(trackers, secret) else FirstStart.BOOTSTRAP


def line_change(
    line: JoinLine | None, left_s: Mapping[bytes, float], authority: bytes, *, is_needed: bool
) -> LineChange:
    """What to do about the line of a Secret. ``left_s``: of each open line, by its id."""
    if line is None or line.authority != authority:
        return LineChange.REPLACE
    if not is_needed:
        return LineChange.END if line.token in left_s else LineChange.KEEP
    return LineChange.KEEP if left_s.get(line.token, 0.0) > LINE_S / 2 else LineChange.REPLACE


def is_renewal_due(left_s: float, role: AccessRole) -> bool:
    """At half of a certificate's lifetime: before the pods that mount it would renew it."""
    return left_s < role.days * DAY_S / 2


def is_of_another_cluster(own: Collection[bytes], cluster: Collection[bytes]) -> bool:
    """Whether a key that knows the authorities ``own`` surely belongs to another cluster than the
    one that has had the authorities ``cluster``. Empty: they are unknown."""
    return bool(cluster) and set(own).isdisjoint(cluster)
