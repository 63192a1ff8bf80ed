"""The codes that say why an agent has failed, from cluster version 10 on. Pure.

Rules and advice go by the code, and the message is for people. Only a failure without a code is
recognised by its words (:mod:`tracker_raft.protocol.failure_phrases`). Trackers store any
well-formed code, so a later release can add one; readers treat an unknown code like ``other``.
"""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.protocol import failure_phrases as phrases
from tracker_raft.protocol.fields import brief, check_content

Codes = tuple[tuple[bytes, str], ...]
"""Pairs of a content id and the code of its failure."""
_CODE: Final = re.compile(r"[a-z][a-z0-9_]{0,31}")


class FailureCode(StrEnum):
    """Why a host has failed to get a version, or to switch to it. Later releases may add codes.

    Attributes:
        NO_ROOM: The store is at its limit, or the disk is full.
        NO_SOURCE: No peer has sent the files.
        DISK_HANGS: A call to the disk does not return.
        UNTRUSTED_SIGNER: The host does not trust the version's signer.
        NO_MIRROR: The agent runs without the mirror that a placed repository or image needs.
        UNREACHABLE: The agent announces loopback, so other hosts cannot fetch its copy.
        SWITCH_FAILED: The host has not completed its switch to the version.
        OTHER: Only the message names the cause.
    """

    NO_ROOM = "no_room"
    NO_SOURCE = "no_source"
    DISK_HANGS = "disk_hangs"
    UNTRUSTED_SIGNER = "untrusted_signer"
    NO_MIRROR = "no_mirror"
    UNREACHABLE = "unreachable"
    SWITCH_FAILED = "switch_failed"
    OTHER = "other"


_PHRASES: Final = {
    FailureCode.NO_SOURCE: phrases.NO_PEER,
    FailureCode.DISK_HANGS: phrases.DISK_HANGS,
    FailureCode.UNTRUSTED_SIGNER: phrases.UNTRUSTED,
}
"""What agents before release 0.9.0 say. A new code gets no phrase."""


def is_caused_by(cause: FailureCode, code: str, message: str) -> bool:
    """Whether a failure has this cause. Its ``message`` decides only if it has no ``code``."""
    if code:
        return code == cause
    if cause == FailureCode.NO_ROOM:
        return phrases.lacks_room(message)
    return cause in _PHRASES and _PHRASES[cause] in message


def check_codes(codes: object, count_max: int) -> None:
    """Raise :class:`BadRequest` unless these are valid :data:`Codes`."""
    if not isinstance(codes, tuple) or len(codes) > count_max:
        raise BadRequest(f"codes are {brief(codes)}, expected up to {count_max}")
    for pair in codes:
        if not isinstance(pair, tuple) or len(pair) != 2:
            raise BadRequest(f"codes have {brief(pair)}, expected a content and its code")
        check_content("content", pair[0])
        if not isinstance(pair[1], str) or not _CODE.fullmatch(pair[1]):
            raise BadRequest(
                f"a code is {brief(pair[1])}, expected a word such as no_room, with up to 32 "
                f"characters of a-z, 0-9 and _"
            )
