"""Tells people why versions stay on a host, and which command gives one up."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Any, Final, NamedTuple

from tracker_raft.client.calls.decode import read_reply
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.protocol.copies import CONTENTS_MAX, ReadReasons
from tracker_raft.protocol.fields import check_content, split_reference
from tracker_raft.protocol.reasons import Pressure, Reason, in_order, standing
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.units import first_few

ASK_S: Final = 2.0
_NOT_ADVISED: Final = frozenset(
    {Reason.PINNED, Reason.IN_USE, Reason.RUNNING, Reason.HANDOVER, Reason.BASE}
)
"""A version with one of these reasons is in use, and removing it would free nothing."""
_DEAREST: Final = Reason.UNDO, Reason.RELEASED, Reason.TAGGED, Reason.EARLIER_GOOD


class Staying(NamedTuple):
    content: bytes
    version: str
    """``NAME@vN``, or empty if the content is not published."""
    reasons: list[Reason]


def staying_on(client: TrackerClient, agent: str, contents: Collection[bytes]) -> Iterator[Staying]:
    """Yield the trackers' reasons for these contents on an agent. Without any contents, yield those
    for its first copies. Raises the errors of a read."""
    asked = sorted(contents)
    for first in range(0, len(asked) or 1, CONTENTS_MAX):
        read = ReadReasons(agent, tuple(asked[first : first + CONTENTS_MAX]))
        yield from read_reply(read, client.call(read, deadline_s=ASK_S), _rows)


def _rows(body: dict[str, Any]) -> list[Staying]:
    return [
        Staying(
            check_content("content", one["content"]), str(one["name"]), in_order(one["reasons"])
        )
        for one in body["copies"]
    ]


def in_the_way(found: Iterable[Staying], arriving: str) -> str:
    """Say which versions take the room that the name ``arriving`` needs, and advise giving up the
    one that will be missed least. The text is empty if no version is in the way."""
    merged = dict[str, list[Reason]]()
    for one in found:
        if one.version and (reasons := standing(one.reasons, Pressure.PUSH)):
            merged[one.version] = in_order([*merged.get(one.version, ()), *reasons])

    def cost(version: str) -> tuple[object, ...]:
        (name, number), reasons = split_reference(version), merged[version]
        is_used = not _NOT_ADVISED.isdisjoint(reasons)
        return is_used, name != arriving, *(one in reasons for one in _DEAREST), name, number

    if not (ordered := sorted(merged, key=cost)):
        return ""
    listed = first_few([f"{one} ({' '.join(merged[one])})" for one in ordered])
    if not _NOT_ADVISED.isdisjoint(merged[first := ordered[0]]):
        return f"These stay: {listed}"
    return f"These stay: {listed}. To give one up, run {quoted_command('rm', first)}"
