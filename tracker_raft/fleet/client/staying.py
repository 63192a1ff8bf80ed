"""Reads why versions stay on a host, and tells people which command gives one up."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from tracker_raft.client.base import BaseClient
from tracker_raft.client.decoding import decode_key, read_reply
from tracker_raft.fleet.protocol.copies import CONTENTS_MAX, ReadRanks, ReadReasons
from tracker_raft.protocol.deletion_rules import Pressure, Rank, Reason, Worth, in_order, standing
from tracker_raft.protocol.fields import check_content, split_reference
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.units import first_few

ASK_S: Final = 2.0
ADVISED_MAX: Final = 32
"""The most contents that the advice considers giving up."""
_NOT_ADVISED: Final = frozenset({Reason.PINNED, Reason.IN_USE, Reason.RUNNING})
"""A version with one of these reasons is in use, and removing it would free nothing."""
_DEAREST: Final = {
    Reason.UNDO: "a rollback target",
    Reason.RELEASED: "released",
    Reason.TAGGED: "tagged",
}
"""The reasons for which somebody would miss a version, with the words that warn of that."""


class Staying(NamedTuple):
    content: bytes
    version: str
    """``NAME@vN``, or empty if the content is not published."""
    reasons: list[Reason]


def staying_on(client: BaseClient, agent: str, contents: Collection[bytes]) -> Iterator[Staying]:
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


def worths_on(
    client: BaseClient, peer: str, contents: Sequence[bytes], room_for: bytes, deadline_s: float
) -> Iterator[tuple[bytes, Worth]]:
    """Yield what the eviction of each content would cost. Raises the errors of a read."""
    for first in range(0, len(contents), CONTENTS_MAX):
        read = ReadRanks(peer, tuple(contents[first : first + CONTENTS_MAX]), room_for)
        found = read_reply(read, client.call(read, deadline_s=deadline_s), _worths)
        yield from zip(read.contents, found, strict=False)


def _worths(body: dict[str, Any]) -> list[Worth]:
    return [Worth(Rank(one["rank"]), decode_key(one, "surplus", bool)) for one in body["copies"]]


def in_the_way(found: Iterable[Staying], arriving: str) -> list[Staying]:
    """Return the versions that take the room which the name ``arriving`` needs. Those that would be
    missed least come first."""
    merged = dict[str, Staying]()
    for one in found:
        if one.version and (reasons := standing(one.reasons, Pressure.ROOM)):
            before = merged[one.version].reasons if one.version in merged else []
            merged[one.version] = one._replace(reasons=in_order([*before, *reasons]))

    def cost(one: Staying) -> tuple[object, ...]:
        name, number = split_reference(one.version)
        return *(reason in one.reasons for reason in _DEAREST), name != arriving, name, number

    return sorted(merged.values(), key=cost)


def listed(versions: Iterable[Staying]) -> str:
    shown = [f"{one.version} ({' '.join(one.reasons)})" for one in versions]
    return f"These stay: {first_few(shown)}" if shown else ""


def way_to_make_room(versions: list[Staying], fits_without: Callable[[set[bytes]], bool]) -> str:
    """Advise giving up some of ``versions``, but only if that makes enough room. The advice
    warns if somebody would miss one of them."""
    used = {one.content for one in versions if not _NOT_ADVISED.isdisjoint(one.reasons)}
    going = [*dict.fromkeys(o.content for o in versions if o.content not in used)][:ADVISED_MAX]
    if not fits_without({*going}):
        return ""
    for content in going[::-1]:
        if fits_without({*going} - {content}):
            going.remove(content)
    if not (lost := [one for one in versions if one.content in going]):
        return ""
    command = quoted_command("rm", lost[0].version)
    reasons = {reason for one in lost for reason in one.reasons}
    dear = next((words for reason, words in _DEAREST.items() if reason in reasons), "")
    if lost[1:]:  # copies may move to other hosts as soon as the first has gone
        warning = f" (one is {dear})" if dear else ""
        return f"Up to {len(lost)} versions must go{warning}, first {command}"
    return f"To make room: {command}" + (f", but that is {dear}" if dear else "")
