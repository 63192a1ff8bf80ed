"""Operations that replace the authorities of a cluster. Pure.

An authority is named by the SHA-256 of its certificate. :mod:`~machine.access.rollover` has
the steps.
"""

from __future__ import annotations

from enum import StrEnum

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.access import check_key, check_principal
from tracker_raft.protocol.fields import brief, check_bool, check_content
from tracker_raft.protocol.operation import (
    Operation,
    control,
    internal,
)
from tracker_raft.protocol.roles import OPERATOR


class RotateMode(StrEnum):
    """The ways in which ``rotate_authorities`` can replace the certificate authorities.

    Attributes:
        BEGIN: Make new authorities. The old ones are accepted until all clients' certificates have
            ended.
        NOW: Make new authorities, and accept no others as soon as all trackers have them.
        FINISH: Accept only the new certificate authorities from now on.
    """

    BEGIN = "begin"
    NOW = "now"
    FINISH = "finish"


@control("rotate_authorities", role=OPERATOR, phrase="replaced the authorities: {detail}")
class RotateAuthorities(Operation, frozen=True):
    """Replace both authorities. Reply: ``{}`` once that is logged; ``status`` shows how it goes on.

    ``unavailable`` while a tracker is not known with exactly one key; ``conflict`` for ``begin``
    while old authorities are still accepted, and for ``finish`` while the trackers do not use the
    new ones.
    """

    mode: str = RotateMode.BEGIN.value

    def __post_init__(self) -> None:
        if type(self.mode) is not str or self.mode not in set(RotateMode):
            raise BadRequest(f"mode is {brief(self.mode)}, expected one of {', '.join(RotateMode)}")


# -- logged by trackers only ----------------------------------------------------------------------


@internal("begin_rollover", since=3, phrase=None)
class BeginRollover(Operation, frozen=True):
    """One tracker has made new authorities for ``nodes``, the members of the cluster. Reply:
    ``{}``."""

    trackers: bytes
    clients: bytes
    nodes: tuple[str, ...]
    urgent: bool = False
    """Whether to refuse the old authorities as soon as all trackers have the new ones."""

    def __post_init__(self) -> None:
        check_content("trackers", self.trackers)
        check_content("clients", self.clients)
        check_bool("urgent", self.urgent)
        if not isinstance(self.nodes, tuple) or not self.nodes:
            raise BadRequest(f"nodes is {brief(self.nodes)}, expected node ids")
        for node in self.nodes:
            check_principal(node)


class RolloverStep(StrEnum):
    HOLD = "hold"
    """The tracker with ``key`` has the new authorities' keys, and a certificate by them."""
    ISSUE = "issue"
    """All trackers have the new authorities, which issue all certificates from now on."""
    FINISH = "finish"
    """Only the new authorities are accepted from now on."""


@internal("advance_rollover", since=3, phrase=None)
class AdvanceRollover(Operation, frozen=True):
    """Record a step in replacing the certificate authorities. ``trackers`` identifies the new
    authority for trackers. A step may be repeated. Reply: ``{}``."""

    trackers: bytes
    step: str
    key: str = ""

    def __post_init__(self) -> None:
        check_content("trackers", self.trackers)
        if type(self.step) is not str or self.step not in set(RolloverStep):
            raise BadRequest(
                f"step is {brief(self.step)}, expected one of {', '.join(RolloverStep)}"
            )
        if self.key != "":
            check_key(self.key)
