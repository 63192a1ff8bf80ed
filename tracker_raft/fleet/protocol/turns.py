"""Operations on turns: which hosts may switch to a new version now. Pure.

A placement that limits how many hosts switch at a time is *paced*. An agent asks for its turn once
it has the version, and reports how the switch ended. The first failure halts the rollout.
"""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Final

from tracker_raft.config import MachineLimits
from tracker_raft.errors import BadRequest, Unsupported
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.fleet.protocol.costs import OF_A_FLEET, OF_A_TURN
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    LABEL_BYTES_MAX,
    NAME_BYTES_MAX,
    brief,
    check_content,
    check_expected_content,
    check_int,
    check_peer,
    check_text,
    split_reference,
)
from tracker_raft.protocol.operation import AuditRows, Operation, Reply, read, write
from tracker_raft.protocol.roles import PUBLISHER, READER
from tracker_raft.versions import SOFTWARE_SINCE, TURNS_SINCE

AT_ONCE_MAX: Final = MachineLimits().agents_max
_AT_ONCE: Final = re.compile(r"([0-9]{1,9}) *(%?)")


class TurnStep(StrEnum):
    """The steps that an agent reports while its host switches to a version."""

    ASK = "ask"
    DONE = "done"
    """The switch has succeeded, or the agent gives its turn back."""
    RETURNING = "returning"
    """The switch has failed, and the host goes back to its previous version."""
    FAILED = "failed"


class SwitchState(StrEnum):
    """The state of a host's switch to a version.

    Attributes:
        QUEUED: The host waits for its turn.
        SWITCHING: The host has its turn, and is switching.
        RETURNING: The switch has failed. The host keeps its turn while it goes back.
        FAILED: The switch has failed.
    """

    QUEUED = "queued"
    SWITCHING = "switching"
    RETURNING = "returning"
    FAILED = "failed"


def parse_at_once(value: object) -> tuple[int, int]:
    """Parse how many hosts may switch at once: ``3``, ``"3"`` or ``"25%"``. Return the hosts and
    the percent, one of which is 0. Raises :class:`BadRequest`."""
    if type(value) is int:
        number, is_percent = value, False
    elif isinstance(value, str) and (found := _AT_ONCE.fullmatch(value.strip())):
        number, is_percent = int(found[1]), bool(found[2])
    else:
        number, is_percent = 0, False
    if not 1 <= number <= (100 if is_percent else AT_ONCE_MAX):
        raise BadRequest(
            f"at_once is {brief(value)}, expected a number of hosts from 1 to {AT_ONCE_MAX}, or a "
            f"share from 1% to 100%, such as 2 or 25%"
        )
    return (0, number) if is_percent else (number, 0)


def turns_too_early(cause: str) -> Unsupported:
    return Unsupported(
        f"{cause}, and hosts take turns only from cluster version {TURNS_SINCE} on. Upgrade all "
        f"trackers to release {SOFTWARE_SINCE[TURNS_SINCE]} or later. Nothing was done"
    )


@write("turn", since=TURNS_SINCE, role=READER, names=None, phrase=None)
class ReportTurn(Operation, frozen=True):
    """An agent asks for its turn to switch ``name`` to a version, or reports how that ended.

    Reply: ``{"turn": {"paced", "state", "version", "content", "may_ask", "asks", "granted",
    "halted"}}``, without the keys that are false or do not apply. Only ``granted`` lets the agent
    begin. A step for another version, or for a name that is not placed on the agent, adds no row.
    ``not_found`` unless the agent is registered; ``conflict`` if that is with another ``run``.
    """

    cost = OF_A_TURN

    peer: str
    run: int
    name: str
    """The reference that switches, written as it was placed."""
    version: int
    content: bytes
    step: str
    """The step of the switch that the agent reports, as a value of :class:`TurnStep`."""
    message: str = ""
    """Why the switch failed."""
    previous: int = 0
    """The version that the host returns to after a failed switch, or 0 if it has none."""
    serial: int = 0
    """A number that rises with each report of one agent process. A report that arrives after a
    later one changes nothing."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_int("run", self.run, 1, INTEGER_MAX)
        split_reference(self.name)
        check_int("version", self.version, 1, INTEGER_MAX)
        check_content("content", self.content)
        if not isinstance(self.step, str) or self.step not in set(TurnStep):
            raise BadRequest(f"step is {brief(self.step)}, expected one of {', '.join(TurnStep)}")
        check_text("message", self.message, MESSAGE_BYTES_MAX)
        check_int("previous", self.previous, 0, INTEGER_MAX)
        check_int("serial", self.serial, 0, INTEGER_MAX)


@write(
    "retry_rollout",
    since=TURNS_SINCE,
    role=PUBLISHER,
    names="name",
    phrase="retried the rollout of {name}: {detail}",
)
class RetryRollout(Operation, frozen=True):
    """Clear the failed switches of ``name``, so that their hosts try again and a halt ends.

    Reply: ``{"cleared": int}``. ``not_found`` without a placement.
    """

    cost = OF_A_FLEET
    steers = True

    name: str
    expected_content: bytes = b""
    """The content id that the version must have, as in ``remove``."""

    def __post_init__(self) -> None:
        split_reference(self.name)
        check_expected_content(self.expected_content)

    def audit(self, ok: Reply) -> AuditRows:
        if count := ok["cleared"]:
            yield 0, self.name, f"{count} failed {'host' if count == 1 else 'hosts'}"


@read("switches", role=READER)
class ReadSwitches(Operation, frozen=True):
    """The placed references with hosts that are queued, switch or have failed, by name.

    Reply: ``{"rollouts": [{"name", "version", "at_once", "queued", "switching", "failed", "halted",
    "failure"}...], "more": bool}``. ``failure`` is the first one, as ``{"peer", "host", "message",
    "previous"}``, or absent. ``unsupported`` before cluster version 5.
    """

    after: str = ""
    """The reference after which the page begins."""
    limit: int = 100

    def __post_init__(self) -> None:
        check_text("after", self.after, NAME_BYTES_MAX + LABEL_BYTES_MAX + 1)
        check_int("limit", self.limit, 1, 1_000)
