"""Decides what the reports to the trackers contain, within their limits. Pure."""

from __future__ import annotations

import re
from collections.abc import Container, Mapping, Sequence, Set
from typing import Final

from peer.progress import AgentProgress, Progress
from peer.transfer.download.giving_up import NO_PEER
from tracker_raft.fleet.protocol.agents import (
    LABELS_MAX,
    MESSAGE_BYTES_MAX,
    ZONE_LABEL,
    AgentReport,
    FetchState,
)
from tracker_raft.fleet.protocol.copies import CONTENTS_MAX
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.support.system.user_dirs import APP

_CAUSE_BYTES: Final = 70
_CURE_BYTES: Final = 80
_COMMAND: Final = f"{APP} "
"""The start of a command. The default path of a store has the same word, without the space."""
_CUT: Final = "..."
_NOT_PRINTABLE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
_FOR_HOSTS: Final = {
    NO_PEER: f"{NO_PEER}. Or start an agent that has them, or push them again",
    f"runs `{APP} get ": f"runs `{APP} path ",  # it writes no copy
}
"""The advice for a fleet, by the library's advice, which has none of the fleet's terms."""


class FailureReport(AgentReport):
    """The report of a failure. Its code is no field of the tuple, because it travels in a list of
    its own."""

    code = FailureCode.OTHER


def progress_report(content: bytes, moment: Progress) -> AgentReport:
    percent = 100 * moment.bytes_done // moment.bytes_total if moment.bytes_total else 0
    rate = round(moment.rate_bytes_s)
    trouble = cut_message(moment.trouble) if isinstance(moment, AgentProgress) else ""
    return AgentReport(content, FetchState.FETCHING, min(percent, 100), rate, trouble)


def failure_report(
    content: bytes, reason: str, retries: int = 0, *, code: FailureCode = FailureCode.OTHER
) -> FailureReport:
    """Build the report that ``content`` has failed. Its text counts the attempts, so that a waiting
    client sees each new one."""
    count = f" (attempt {retries + 1})" if retries else ""
    for plain, for_hosts in _FOR_HOSTS.items():
        reason = reason.replace(plain, for_hosts)
    message = cut_message(reason, MESSAGE_BYTES_MAX - len(count)) + count
    report = FailureReport(content, FetchState.FAILED, message=message)
    report.code = code
    return report


def codes_of(reports: Sequence[AgentReport]) -> dict[bytes, str]:
    """Return the code of each failed content. The trackers show a content's first report."""
    return {one.content: one.code for one in reversed(reports) if isinstance(one, FailureReport)}


def cut_message(message: str, bytes_max: int = MESSAGE_BYTES_MAX) -> str:
    """Shorten ``message`` to ``bytes_max``, and replace its control characters, for which the
    trackers would refuse a whole report.

    The result keeps the first sentences that fit, and a short last one, which is usually the
    remedy. Dots mark each cut.
    """
    message = _NOT_PRINTABLE.sub(" ", message)
    if _bytes(message) <= bytes_max:
        return message
    first, *others = message.split(". ")
    if not others:
        return _without_middle(first, bytes_max)
    more = f". {_CUT}"
    end = f"{more} {others[-1]}" if others[1:] else f". {others[-1]}"
    # A command in the first sentence is the cure, and half of it is of no use.
    is_in_the_way = _COMMAND in first and _bytes(first + end) > bytes_max
    longest = bytes_max - _CAUSE_BYTES if _COMMAND in others[-1] else _CURE_BYTES
    if _bytes(others[-1]) > longest or is_in_the_way:
        end = more
    room = bytes_max - _bytes(end)
    for sentence in others[:-1]:
        if _bytes(f"{first}. {sentence}") > room:
            break
        first += f". {sentence}"
    return _without_middle(first, room) + end


def _without_middle(sentence: str, bytes_max: int) -> str:
    """Shorten ``sentence`` to ``bytes_max`` by cutting out its middle, because its end names the
    cause."""
    data, joint = sentence.encode(), f" {_CUT} "
    if len(data) <= bytes_max:
        return sentence
    cause = min(_CAUSE_BYTES, bytes_max // 2)
    ends = data[: bytes_max - cause - len(joint)], data[-cause:]
    start, end = (one.decode(errors="ignore") for one in ends)
    return re.sub(r" \S{0,16}$", "", start) + joint + re.sub(r"^\S{0,16} ", "", end)


def _bytes(text: str) -> int:
    return len(text.encode())


def failures_of(reports: Sequence[AgentReport]) -> list[AgentReport]:
    return [one for one in reports if one.state == FetchState.FAILED]


def in_turn(
    reports: Sequence[AgentReport], sent: Mapping[bytes, float], limit: int
) -> list[AgentReport]:
    """Choose up to ``limit`` of ``reports`` for one heartbeat. Failures come first, and take turns
    if there are too many. ``sent`` says when the failure of each content was last reported."""
    failures = failures_of(reports)
    if len(failures) > limit:
        failures.sort(key=lambda one: (one.content in sent, sent.get(one.content, 0.0)))
    return [*failures, *(one for one in reports if one.state != FetchState.FAILED)][:limit]


def to_report(
    counted: Set[bytes], held: Set[bytes], first: Container[bytes]
) -> tuple[list[bytes], list[bytes]]:
    """Return the copies that the next report adds and removes, so that the ``counted`` ones match
    those ``held``. The contents in ``first`` are awaited, and are added first."""
    added = sorted(held - counted, key=lambda one: (one not in first, one))
    return added[:CONTENTS_MAX], sorted(counted - held)[:CONTENTS_MAX]


def with_zone(labels: Mapping[str, str], zone: str) -> dict[str, str]:
    """Return ``labels`` with the peer's zone as the label by which copies spread, unless that label
    is given."""
    value = re.sub(r"[^A-Za-z0-9._:/+-]", "-", zone).lstrip("._:/+-")
    is_possible = value and len(labels) < LABELS_MAX
    return {ZONE_LABEL: value, **labels} if is_possible else dict(labels)


def has_grown(before_bytes: int, room_bytes: int) -> bool:
    """Whether there is more room, beyond what other programs write and remove all the time."""
    return room_bytes > before_bytes + before_bytes // 16
