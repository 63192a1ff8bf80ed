"""The fields beside an operation in a client's frame, and the hello. Pure.

``id`` of every request; ``session``, ``seq`` and ``low`` of a write; ``level`` and ``seen`` of a
read; ``deadline_ms`` of both. Each function returns a valid value or raises
:class:`~tracker_raft.errors.BadRequest`.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.config import PROTOCOL_VERSION
from tracker_raft.errors import BadRequest, Unsupported
from tracker_raft.protocol.fields import check_int
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.wire import Message
from tracker_raft.support.checks import INTEGER_MAX, LABEL_BYTES_MAX, brief, check_text

FIELDS: Final = ("session", "seq", "low", "secret", "level", "seen", "deadline_ms")
"""The keys of a request besides ``id``, ``op`` and the operation's own fields. Each is checked only
where it has a meaning."""
FEATURES_MAX: Final = 32
"""The most features that a client may list in its hello."""
WIDE_TAGS: Final = "wide_tags"
"""A feature that every client from release 0.4.0 on lists. Older ones cannot read all tags."""
_LEVELS: Final = {level.value: level for level in Level}


def number_of(message: Message) -> int:
    """The id of a request."""
    number = message.get("id")
    if type(number) is not int or not 0 <= number <= INTEGER_MAX:
        raise BadRequest(f"request with id {brief(number)}, expected a whole number")
    return number


def numbered(message: Message) -> tuple[int, int, int]:
    """Return the checked numbers of a write: its request session, its sequence number, and the
    lowest sequence number that the client still waits for."""
    session, seq, low = message.get("session"), message.get("seq"), message.get("low")
    if (
        type(session) is type(seq) is type(low) is int
        and 1 <= session <= INTEGER_MAX
        and 1 <= low <= seq <= INTEGER_MAX
    ):
        return session, seq, low
    return (
        check_int("session", session, 1, INTEGER_MAX),
        checked := check_int("seq", seq, 1, INTEGER_MAX),
        check_int("low", low, 1, checked),
    )


def level_of(message: Message) -> Level:
    """The consistency level of a read."""
    asked = message.get("level", Level.LINEARIZABLE.value)
    level = _LEVELS.get(asked) if type(asked) is str else None
    if level is None:
        raise BadRequest(f"level is {brief(asked)}, expected one of {', '.join(Level)}")
    return level


def check_hello(message: Message) -> None:
    """Check the first message of a client. Raises :class:`BadRequest` if it is no valid hello, or
    :class:`Unsupported` for another version of the protocol, or a client that is too old."""
    if message.get("op") != "hello":
        raise BadRequest(f"first operation is {brief(message.get('op'))}, expected 'hello'")
    protocol = message.get("protocol")
    if type(protocol) is not int or protocol != PROTOCOL_VERSION:
        raise Unsupported(f"protocol {brief(protocol)}, this tracker speaks {PROTOCOL_VERSION}")
    features = message.get("features", ())
    if type(features) is not tuple or len(features) > FEATURES_MAX:
        raise BadRequest(
            f"features is {brief(features)}, expected an array of up to {FEATURES_MAX} texts"
        )
    for feature in features:  # unknown ones are ignored
        check_text("feature", feature, LABEL_BYTES_MAX)
    if "features" in message and WIDE_TAGS not in features and "release" not in message:
        raise Unsupported(
            "this client is too old for the trackers; upgrade it. A client of your own states its "
            "'release' in the hello"
        )


def request_id(session: int, seq: int) -> str:
    """The id of a write in errors and logs: the same for all its attempts, on all trackers."""
    return f"{session}/{seq}"


def request_of(message: Message) -> str:
    """Return the id of a request for errors and logs: ``session/seq`` for a write, and otherwise
    its field ``id``."""
    session, seq = message.get("session"), message.get("seq")
    if type(session) is int and type(seq) is int:
        return request_id(session, seq)
    return str(message.get("id"))
