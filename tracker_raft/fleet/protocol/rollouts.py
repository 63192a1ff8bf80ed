"""Operations that let the trackers know what each host runs. Pure.

They need cluster version 6. :mod:`tracker_raft.fleet.protocol.turns` has the operations that agents
of release 0.4.0 send, and that every agent sends to an older cluster.
"""

from __future__ import annotations

from tracker_raft.errors import BadRequest
from tracker_raft.fleet.protocol.costs import OF_A_FLEET, OF_A_TURN
from tracker_raft.fleet.protocol.placements import AddPlacement
from tracker_raft.fleet.protocol.presence import check_server
from tracker_raft.fleet.protocol.turns import ReportTurn, TurnStep
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    LABEL_BYTES_MAX,
    check_bool,
    check_expected_content,
    check_int,
    check_peer,
    check_text,
    split_reference,
)
from tracker_raft.protocol.operation import AuditRows, Operation, Reply, write
from tracker_raft.protocol.roles import PUBLISHER, READER
from tracker_raft.versions import ROLLOUTS_SINCE


@write("report_switch", since=ROLLOUTS_SINCE, role=READER, names=None, phrase=None)
class ReportSwitch(ReportTurn, frozen=True):
    """Report a step of a host's switch to a version, as ``turn`` does, and also which version the
    host runs.

    The reply has more keys: ``runs`` and ``down`` as the trackers have recorded them, and ``back``
    if the host has a turn while the reference names a version that has been rolled out before.
    """

    cost = OF_A_TURN

    runs: int = 0
    """The version that the host runs, or returns to while it is down; 0: none."""
    down: bool = False
    """The last command failed or was interrupted, so the server may be out of service."""
    interrupted: bool = False
    """Whether the switch command began, but ended with neither success nor failure. It is valid
    only with the step ``done``."""
    no_command: bool = False
    """Whether the host has no switch command and only moves a link, so that it cannot prove a
    version good. This needs cluster version 7."""
    lagging: bool = False
    """Whether the host, in the step ``ask``, wants this version even if a later one supersedes it.
    From cluster version 7 on, the reply has ``stale`` if it may not take that version."""
    presence: str = ""
    """This and the next two fields are a
    :class:`~tracker_raft.fleet.protocol.presence.ServerReport`. They need cluster version 10."""
    programs: str = ""
    left: str = ""

    def __post_init__(self) -> None:
        ReportTurn.__post_init__(self)
        check_int("runs", self.runs, 0, INTEGER_MAX)
        check_bool("down", self.down)
        check_bool("no_command", self.no_command)
        check_server(self.presence, self.programs, self.left)
        check_bool("lagging", self.lagging)
        if check_bool("interrupted", self.interrupted) and self.step != TurnStep.DONE:
            raise BadRequest(f"interrupted is given with the step {self.step}, expected done")


@write("report_running", since=ROLLOUTS_SINCE, role=READER, names=None, phrase=None)
class ReportRunning(Operation, frozen=True):
    """An agent corrects what the trackers have recorded of its host, outside of a turn.

    The fields, the reply and the refusals are those of ``report_switch``.
    """

    cost = OF_A_TURN

    peer: str
    run: int
    name: str
    runs: int = 0
    down: bool = False
    serial: int = 0
    no_command: bool = False
    presence: str = ""
    programs: str = ""
    left: str = ""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_int("run", self.run, 1, INTEGER_MAX)
        split_reference(self.name)
        check_int("runs", self.runs, 0, INTEGER_MAX)
        check_bool("down", self.down)
        check_int("serial", self.serial, 0, INTEGER_MAX)
        check_bool("no_command", self.no_command)
        check_server(self.presence, self.programs, self.left)


@write(
    "skip_host",
    since=ROLLOUTS_SINCE,
    role=PUBLISHER,
    names="name",
    phrase="let the rollout of {name} go past {detail}",
)
class SkipHost(Operation, frozen=True):
    """Let the rollouts of ``name`` go past a host until it runs the version that ``name`` names.

    Reply: ``{"skipped": int}``, the number of its agents that are skipped now; 0 if the host runs
    that version. ``not_found`` without a placement or such a host; ``conflict`` without a limit.
    """

    cost = OF_A_FLEET
    steers = True

    name: str
    host: str
    """The host to skip, given by its name or by the peer id of its agent."""
    expected_content: bytes = b""
    """The content id that the version must have, as in ``remove``."""

    def __post_init__(self) -> None:
        split_reference(self.name)
        check_expected_content(self.expected_content)
        check_text("host", self.host, LABEL_BYTES_MAX, empty=False)

    def audit(self, ok: Reply) -> AuditRows:
        if ok["skipped"]:
            yield 0, self.name, self.host


@write(
    "preheat",
    since=ROLLOUTS_SINCE,
    role=PUBLISHER,
    names="name",
    phrase="preheated {name}: {detail}",
)
class Preheat(AddPlacement, frozen=True):
    """Place a name on hosts that only fetch it: they take no turn and run no switch command.

    The placement in the reply has ``"fetch_only": true``. It cannot have a limit.
    """

    cost = OF_A_FLEET
    steers = False  # unlike its base

    def __post_init__(self) -> None:
        AddPlacement.__post_init__(self)
        if self.is_paced:
            raise BadRequest("at_once is given, but hosts that only fetch do not take turns")
        if self.soak_ms is not None:
            raise BadRequest("a soak is given, but hosts that only fetch load nothing")
