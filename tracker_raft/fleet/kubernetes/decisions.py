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
* A node's directory belongs to the release whose trackers its key names. Every other release leaves
  it alone.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import Enum, auto
from typing import Final

from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.principal import AccessRole

TRACKERS_SECRET: Final = "p2p-join"
NODES_SECRET: Final = "p2p-join-peers"
LINE: Final = "line"
AUTHORITIES: Final = "authorities"
"""The key in the nodes' Secret that holds the hashes of all authorities that the cluster has or
had."""
MEMBERS: Final = "members"
"""The key in the trackers' Secret that holds the ids of the members. It tells a tracker why it
cannot join, and what a majority is."""
EMPTY: Final = "empty."
"""The prefix of the key in the trackers' Secret by which a tracker notes that its volume is empty.
The tracker's name follows."""
DAY_S: Final = 86_400.0
LINE_S: Final = 3600.0
"""The lifetime of a join line in a Secret. The line is replaced after half of that time."""
_TRACKER_HOST: Final = re.compile(r"[^.]+\.p2p-tracker\.([^.]+)\.svc(\..*)?")


class FirstStart(Enum):
    """The next step of a tracker whose volume is empty."""

    JOIN = auto()
    NOTE_EMPTY = auto()
    WAIT = auto()
    BOOTSTRAP = auto()


class LineChange(Enum):
    KEEP = auto()
    REPLACE = auto()
    END = auto()


def line_in(secret: Mapping[str, bytes]) -> JoinToken | None:
    """The join line of a Secret; None if it has no valid one."""
    try:
        return JoinToken.parse(secret.get(LINE, b"").decode(errors="replace"))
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
    line: JoinToken | None, left_s: Mapping[bytes, float], authority: bytes, *, is_needed: bool
) -> LineChange:
    """Decide whether to keep, replace or end the join line of a Secret. ``left_s`` has the
    remaining time of each open line, by its id."""
    if line is None or line.authority != authority:
        return LineChange.REPLACE
    if not is_needed:
        return LineChange.END if line.token in left_s else LineChange.KEEP
    return LineChange.KEEP if left_s.get(line.token, 0.0) > LINE_S / 2 else LineChange.REPLACE


def is_renewal_due(left_s: float, role: AccessRole) -> bool:
    """Return whether less than half of a certificate's lifetime is left. That is before the pods
    that mount it would renew it."""
    return left_s < role.days * DAY_S / 2


def other_release(saved: Iterable[Address], own: Iterable[Address]) -> str:
    """Return the location of the other Helm release that owns a node's key, judged by the trackers
    ``saved`` with the key. The text is empty if the owner is the release with the trackers ``own``,
    or is unknown."""
    places = {*map(_place_of, saved)}
    return ", ".join(sorted(places)) if places.isdisjoint(map(_place_of, own)) else ""


def _place_of(tracker: Address) -> str:
    found = _TRACKER_HOST.fullmatch(tracker.host)
    return f"namespace {found[1]}" if found else str(tracker)


def is_of_another_cluster(own: Collection[bytes], cluster: Collection[bytes]) -> bool:
    """Return whether a key that knows the authorities ``own`` surely belongs to another cluster
    than the one that has had the authorities ``cluster``. An empty ``cluster`` means that those are
    unknown."""
    return bool(cluster) and set(own).isdisjoint(cluster)
