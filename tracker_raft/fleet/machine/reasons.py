"""Lists the trackers' reasons why a host's copy of a version stays. Pure.

:mod:`tracker_raft.protocol.deletion_rules` says what overrides each. Nothing here knows what wants
a copy gone.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from tracker_raft.protocol.deletion_rules import Reason


class Copy(NamedTuple):
    """The facts about one host's copy of a version."""

    is_last: bool = False
    """No other agent that stays has a copy that counts."""
    is_asked_for: bool = False
    """The host is chosen for a number of copies, or too few others have one."""
    has_halted: bool = False
    is_outdated: bool = False
    """Neither a tag nor the number of versions would retain it beside the version that arrives."""
    is_expendable: bool = False
    """Retention has passed the version already. Or the version was undone, and the stored retention
    would drop it with the push that arrives."""
    is_only_source: bool = False
    is_handed_over: bool = False
    is_built_on: bool = False
    """The host is chosen for a push that has this version as its base."""
    is_backed_up: bool = False


def copy_reasons(copy: Copy, of_version: Iterable[Reason]) -> set[Reason]:
    """Return why a copy stays. The last copy has all the reasons of its version."""
    is_surplus = copy.is_expendable or (not copy.is_last and (copy.has_halted or copy.is_outdated))
    holds = {
        Reason.KEPT: copy.is_asked_for and not is_surplus,
        Reason.SURPLUS: copy.is_asked_for and is_surplus,
        Reason.ONLY_SOURCE: copy.is_last and copy.is_only_source,
        Reason.RUNNING: copy.is_handed_over,
        Reason.IN_USE: copy.is_built_on,
        Reason.BACKUP: copy.is_backed_up,
    }
    return {*filter(holds.get, holds), *(of_version if copy.is_last else ())}
