"""Operations on placements: which hosts should have which name. Pure.

A placement is known by its name, as in ``models/a``, ``models/a@stable`` or ``models/a@v3``, and
its selector (:mod:`tracker_raft.fleet.protocol.agents`). An empty selector matches all agents.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.fleet.protocol.agents import check_labels
from tracker_raft.fleet.protocol.costs import OF_A_FLEET
from tracker_raft.fleet.protocol.turns import AT_ONCE_MAX
from tracker_raft.origins.protocol.placed_repos import PREFIX, repo_url
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    LABEL_BYTES_MAX,
    NAME_BYTES_MAX,
    brief,
    check_bool,
    check_expected_content,
    check_int,
    check_peer,
    check_text,
    split_reference,
)
from tracker_raft.protocol.operation import (
    AuditRows,
    Operation,
    Reply,
    control,
    read,
    write,
)
from tracker_raft.protocol.roles import PUBLISHER, READER

COPIES_MAX: Final = 10_000
SOAK_MAX_MS: Final = 24 * 3_600_000
TTL_MIN_MS: Final = 1_000
TTL_MAX_MS: Final = 366 * 86_400_000
KNOWN_BYTES_MAX: Final = 16_384
REVISION_CHARS_MAX: Final = 64


class RolloutState(StrEnum):
    """How far an agent is with a name that it should have.

    Attributes:
        HAS: The agent has all of the present version.
        FETCHING: The agent is downloading the version, or syncing it to disk.
        WAITING: The agent has not begun.
        FAILED: The agent has failed, and may try again.
        GONE: The agent's lease has ended.
    """

    HAS = "has"
    FETCHING = "fetching"
    WAITING = "waiting"
    FAILED = "failed"
    GONE = "gone"


def has_files(state: str, switch: str | None, percent: int) -> bool:
    """Whether a host of a rollout stores the version, even if it has not switched to it."""
    is_held_up = switch is not None and percent == 100 and state != RolloutState.GONE
    return state == RolloutState.HAS or is_held_up


@write("place", since=3, role=PUBLISHER, names="name", phrase="placed {name}: {detail}")
class AddPlacement(Operation, frozen=True):
    """Make the matching agents have ``name``, now and after each new version.

    Reply: ``{"placement": {"name", "on", "copies", "ttl_ms"}, "hosts": int}``. ``hosts``: how many
    agents are to have it now. ``not_found`` when nothing has this name, unless ``ahead``. Replaces
    a placement of the same name with the same selector; ``conflict`` if only the new one would have
    an end, or if it would remove the limit of a halted rollout. A paced placement also has
    ``at_once`` or ``at_once_percent``.
    """

    cost = OF_A_FLEET
    steers = True

    name: str
    on: str = ""
    copies: int = 0
    """The number of agents that are to have the name. 0 means all that match."""
    ttl_ms: int = 0
    """The time after which the placement ends. 0 means that it never ends."""
    ahead: bool = False
    """Whether to place the reference even if its name, tag or version does not exist yet. It needs
    cluster version 5."""
    at_once: int = 0
    """Up to this many hosts switch to a version at a time; 0: all. Needs cluster version 5."""
    at_once_percent: int = 0
    """The most hosts that switch at a time, as a percentage of the placement's live hosts. The
    result is rounded down, but is at least one. From cluster version 10 on, only servers count,
    where there are any."""
    soak_ms: int | None = None
    """How long a server keeps its turn after it has loaded a new version. None leaves that to the
    agents. It needs cluster version 10."""
    expected_content: bytes = b""
    """The content id that the version must have, as in ``remove``."""

    def __post_init__(self) -> None:
        check_expected_content(self.expected_content)
        check_bool("ahead", self.ahead)
        split_reference(self.name)
        check_labels("on", self.on)
        check_int("copies", self.copies, 0, COPIES_MAX)
        if check_int("ttl_ms", self.ttl_ms, 0, TTL_MAX_MS):
            check_int("ttl_ms", self.ttl_ms, TTL_MIN_MS, TTL_MAX_MS)
        check_int("at_once", self.at_once, 0, AT_ONCE_MAX)
        if check_int("at_once_percent", self.at_once_percent, 0, 100) and self.at_once:
            raise BadRequest("at_once and at_once_percent are both given, expected one of them")
        if self.soak_ms is not None:
            check_int("soak_ms", self.soak_ms, 0, SOAK_MAX_MS)
        if self.is_paced and self.name.startswith(PREFIX):
            raise BadRequest(
                f"{repo_url(self.name)!r} has no versions that hosts switch to; place it without "
                f"a limit on the hosts at once"
            )

    @property
    def is_paced(self) -> bool:
        return bool(self.at_once or self.at_once_percent)

    def audit(self, ok: Reply) -> AuditRows:
        detail = f"{self.copies or 'all'} copies on {self.on or 'all hosts'}"
        if self.is_paced:
            detail += f", {self.at_once or f'{self.at_once_percent}%'} at once"
        if self.soak_ms is not None:
            detail += f", soak {self.soak_ms / 1000:g} s"
        yield 0, self.name, detail


@write(
    "unplace",
    since=3,
    role=PUBLISHER,
    names="name",
    phrase="ended the placement of {name} {detail}",
)
class EndPlacement(Operation, frozen=True):
    """End the placements of ``name``; with ``on`` only the one with this selector.

    Reply: ``{"placements": [...]}``, those that ended, as in the reply to ``place``. ``not_found``
    when there is none. Agents may then remove the content when they need room.
    """

    cost = OF_A_FLEET
    steers = True

    name: str
    on: str = ""
    expected_content: bytes = b""
    """The content id that the version must have if it still exists, as in ``remove``."""

    def __post_init__(self) -> None:
        split_reference(self.name)
        check_expected_content(self.expected_content)
        check_labels("on", self.on)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.name, self.on


@read("placements", role=READER)
class ReadPlacements(Operation, frozen=True):
    """The placements by name, then by selector.

    Reply: ``{"placements": [...], "more": bool}``, each as in the reply to ``place``, and with
    ``hosts``. ``"pending": true`` says that nothing has the name now.
    """

    prefix: str = ""
    after: str = ""
    after_on: str = ""
    """The selector of the placement after which the page begins. ``after`` is its name."""
    limit: int = 100

    def __post_init__(self) -> None:
        check_text("prefix", self.prefix, NAME_BYTES_MAX)
        check_text("after", self.after, NAME_BYTES_MAX + LABEL_BYTES_MAX)
        check_labels("after_on", self.after_on)
        check_int("limit", self.limit, 1, 1_000)


@read("rollout", role=READER)
class ReadRollout(Operation, frozen=True):
    """How far the agents are that should have ``name``, in the order of their peer ids.

    Reply: ``{"file": FileRecord, "hosts": [{"peer", "host", "state", "percent", "rate_bytes_s",
    "message"}...], "unassigned": int, "more": bool}``. ``state`` is a :class:`RolloutState`.
    ``file`` is absent while nothing has this name. ``"bound": true`` then says that it is bound to
    an origin. ``unassigned``: copies for which no agent is there. ``not_found`` without a
    placement.

    A host with a turn, or that waits for one or has failed, has ``switch``, and ``previous`` after
    a failure. A paced rollout has ``at_once``, and ``halted`` with the first failure
    (:mod:`tracker_raft.fleet.protocol.turns`).
    """

    name: str
    after: str = ""
    """The peer id after which the page begins."""
    limit: int = 100
    unless: str = ""
    """The ``page`` of an earlier reply. If the hosts are as they were, the reply has none. Trackers
    before 0.9.0 ignore it."""

    def __post_init__(self) -> None:
        split_reference(self.name)
        check_text("unless", self.unless, REVISION_CHARS_MAX)
        check_text("after", self.after, LABEL_BYTES_MAX)
        check_int("limit", self.limit, 1, 1_000)


@control("assignments", role=READER, phrase=None)
class AwaitAssignments(Operation, frozen=True):
    """Wait up to ``wait_ms`` until the names assigned to the agent ``peer`` differ from those of
    ``revision``.

    Reply: ``{"revision": text, "assignments": [{"name", "file": FileRecord}...]}``, complete, also
    if nothing changed. ``not_found`` when the agent has no lease: it must report first. An
    assignment may have ``turn``, like the reply to ``turn`` without ``granted`` and ``halted``.
    """

    peer: str
    revision: str = ""
    """The revision of the assignments in the last reply. If it is empty, the tracker replies at
    once."""
    wait_ms: int = 30_000
    known: bytes = b""
    """The hashes of the rows that the agent has. The reply has numbers in their place
    (:mod:`tracker_raft.fleet.protocol.assignment_changes`). Trackers before 0.9.0 ignore them."""
    patient: bool = False
    """The agent still has the reply with ``revision``. A tracker that is behind may then answer
    ``{"later": true}``, although it has news."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_bool("patient", self.patient)
        if type(self.known) is not bytes or len(self.known) > KNOWN_BYTES_MAX:
            raise BadRequest(
                f"known is {brief(self.known)}, expected {KNOWN_BYTES_MAX} bytes or fewer"
            )
        check_text("revision", self.revision, REVISION_CHARS_MAX)
        check_int("wait_ms", self.wait_ms, 0, INTEGER_MAX)
