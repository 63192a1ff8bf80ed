"""What a version records about its place in the histories of references. Pure.

This module encodes it, from cluster version 10 on. Only pushes fill it in, and
:mod:`tracker_raft.fleet.machine.lineage` has their rules.
"""

from __future__ import annotations

from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple

import msgpack

from tracker_raft.protocol.fields import VERSION_MAX, check_int, check_tag


class Maker(IntEnum):
    """What has made a version. A push is *bare* if it has no tag, or builds on the bare name."""

    UNKNOWN = 0
    PUSH = 1
    BARE_PUSH = 2
    JOB = 3
    BARE_JOB = 4


class Descent(NamedTuple):
    maker: int = Maker.UNKNOWN.value
    bare_job: int = 0
    """The version of the last untagged job on the bare name that has led to this one, or 0."""
    stands_for: int = 0
    """If its job has withdrawn this version: one that has all the work on which it was built."""
    given_up: tuple[str, ...] = ()
    """The tags that were rolled back from this version."""
    returns: tuple[tuple[str, int], ...] = ()
    """The tags that a job is about to move back from this version, each with its goal."""
    provisional: tuple[str, ...] = ()
    """The tags on whose failure its push wants to be undone. The empty tag is the bare name."""

    @property
    def is_job(self) -> bool:
        return self.maker in (Maker.JOB, Maker.BARE_JOB)

    def packed(self) -> bytes:
        return msgpack.packb(self) if any(self) else b""


@lru_cache(maxsize=256)
def unpack_descent(packed: bytes) -> Descent:
    return Descent(*msgpack.unpackb(packed, use_list=False)) if packed else Descent()


def check_descent(packed: object) -> None:
    """Raise :class:`BadRequest`, ``TypeError`` or ``ValueError`` for an invalid one."""
    if not isinstance(packed, bytes):
        raise TypeError("a version with an invalid descent")
    one = unpack_descent(packed)
    check_int("the maker of a version", one.maker, min(Maker), max(Maker))
    for version in (one.bare_job, one.stands_for, *dict(one.returns).values()):
        check_int("a version in a descent", version, 0, VERSION_MAX)
    for tag in (*one.given_up, *dict(one.returns), *{*one.provisional} - {""}):
        check_tag(tag)
