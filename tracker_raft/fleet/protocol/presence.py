"""What an agent says about the Python workers of a placed reference, from cluster version 10 on.
Pure."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Final, NamedTuple

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import brief, check_text

PROGRAMS_MAX: Final = 4
_PROGRAM_BYTES_MAX: Final = 63


class Presence(StrEnum):
    """The state of the Python workers that follow a reference on one host.

    Attributes:
        SERVING: They run, and have confirmed the version of their host.
        WAITING: They have just started, and wait for a version that servers have proved.
        STARTING: They have not yet confirmed the version of their host.
        ABSENT: All have left. The host proves nothing, and takes a version once other servers have.
        CRASHING: One after another dies in its load, or soon after it.
    """

    SERVING = "serving"
    WAITING = "waiting"
    STARTING = "starting"
    ABSENT = "absent"
    CRASHING = "crashing"


class ServerReport(NamedTuple):
    """These fields are part of an agent's reports. Commas separate the names of programs."""

    presence: str = ""
    """A :class:`Presence`, or empty text if the host does not depend on workers."""
    programs: str = ""
    left: str = ""
    """The programs that have left lately."""


NO_WORKERS: Final = ServerReport()


def programs_text(programs: Iterable[str]) -> str:
    """Join the names of the first programs, within the limits of a report."""
    plain = ("".join(c if c.isprintable() and c != "," else " " for c in one) for one in programs)
    names = (one.encode()[:_PROGRAM_BYTES_MAX].decode(errors="ignore").strip() for one in plain)
    return ",".join([*filter(None, names)][:PROGRAMS_MAX])


def check_server(presence: object, programs: object, left: object) -> None:
    if presence not in ("", *Presence):
        raise BadRequest(f"presence is {brief(presence)}, expected one of {', '.join(Presence)}")
    for field, text in ("programs", programs), ("left", left):
        check_text(field, text, PROGRAMS_MAX * (_PROGRAM_BYTES_MAX + 1))
