"""Clients that read the files at an origin together, each part once.

A client goes on with what it was told: a claim follows a binding, a report follows a claim, and who
bound the name publishes or unbinds it.
"""

from __future__ import annotations

from dataclasses import dataclass
from random import Random
from typing import Any

from tests.sim.operations import PIECE_BYTES, content_of
from tracker_raft.origins.protocol.operations import (
    BindHash,
    BindOrigin,
    BindStream,
    ClaimPart,
    DescribeOrigin,
    ReleasePart,
    ReportPart,
    UnbindOrigin,
)
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.operation import Operation

PIECES = 4
PART_PIECES = 2
BEGIN_SHARE = 0.06
GO_ON_SHARE = 0.25
"""While it has a claim."""


def draft_of(name: str) -> bytes:
    return content_of(f"draft of {name}")


@dataclass(frozen=True, slots=True)
class Claim:
    """A part that a client may read."""

    name: str
    part: int
    fence: int
    done: int


class OriginReader:
    """What one client does with origins."""

    def __init__(self, client: str, bound: dict[str, bytes]) -> None:
        """``bound``: for each bound name the draft that a claim should have. All clients share
        it."""
        self._client = client
        self._bound = bound
        self._own = ""
        """The name that it bound last, until it asks to end that."""
        self._claim: Claim | None = None
        """Taken out while a request about it is under way."""

    def draw(self, random: Random, step: int) -> Operation | None:
        """The write number ``step``; None: it is not about an origin."""
        if random.random() >= (BEGIN_SHARE if self._claim is None else GO_ON_SHARE):
            return None
        if self._claim is not None:
            claim, self._claim = self._claim, None
            return self._go_on(random, claim)
        drawn = random.random()
        if not self._bound or drawn < 0.1:
            name = f"{self._client}/{step}"
            return BindOrigin(name, f"https://origin/{name}", readers=2)
        if drawn > 0.95:
            bind = BindStream if drawn > 0.975 else BindHash
            return bind(content_of(str(random.randrange(3))), 1)
        if self._own and drawn < 0.3:
            name, self._own = self._own, ""
            if drawn < 0.2:
                return UnbindOrigin(name)
            return Publish(name, content_of(name), 1, 100, PIECE_BYTES)
        name = random.choice([*self._bound])
        draft = self._bound[name]
        lost = random.choice((0, 0, 0, 1)) if draft else 0
        return ClaimPart(name, self._client, draft, lost)

    def _go_on(self, random: Random, claim: Claim) -> Operation:
        drawn = random.random()
        held = claim.name, self._client
        if drawn < 0.1:
            changed = drawn < 0.03
            return ReleasePart(*held, claim.part, claim.fence, "it timed out", changed)
        if claim.part == 0:
            draft = draft_of(claim.name)
            sizes = 100, PIECES * PIECE_BYTES, PIECES, PART_PIECES
            return DescribeOrigin(*held, claim.fence, draft, *sizes, in_order=drawn < 0.3)
        number = random.randint(0, PART_PIECES - claim.done)
        hashes = b"".join(content_of(f"{claim} {piece}") for piece in range(number))
        return ReportPart(*held, claim.part, claim.fence, claim.done, hashes)

    def told(self, operation: Operation, reply: dict[str, Any]) -> None:
        """``operation`` has this reply from the log."""
        ok = reply.get("ok")
        match operation:
            case BindOrigin(name) if ok:
                self._own = name
                self._bound[name] = b""
            case UnbindOrigin(name) | Publish(name) if ok is not None:
                self._bound.pop(name, None)
            case ClaimPart(name) if reply.get("error") == "not_found":
                self._bound.pop(name, None)
            case ClaimPart(name) if ok and ok["fence"]:
                self._claim = Claim(name, ok["part"], ok["fence"], ok["done"])
            case ClaimPart(name, draft=draft) if ok and name in self._bound:
                # All parts are taken, or somebody described the origin and was not told so.
                self._bound[name] = b"" if draft else draft_of(name)
            case DescribeOrigin(name, draft=draft) if ok is not None:
                self._bound[name] = draft
            case ReleasePart(name, changed=True) if ok is not None:
                self._bound[name] = b""
            case ReportPart(name, _, part, fence, done, hashes) if ok:
                done += len(hashes) // len(content_of(""))
                if done < PART_PIECES:
                    self._claim = Claim(name, part, fence, done)
