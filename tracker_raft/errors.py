"""The errors that trackers and peers share, divided by whether the operation happened.

::

    P2PError                        base of all errors that this project raises
    ├── Refused                     the operation did not happen; something must change first
    │   ├── BadRequest              bad_request        the request is malformed or out of range
    │   │   ├── BadArgument         bad_request        a Python argument has a wrong type or form
    │   │   ├── UnknownOperation    unknown_op         this tracker does not know the operation
    │   │   ├── TooLarge            too_large          a frame or field is over its limit
    │   │   └── Unsupported         unsupported        protocol version or feature not supported
    │   ├── Forbidden               forbidden          the sender's role does not allow it
    │   ├── NotFound                not_found          no such name, version, content or lease
    │   ├── Conflict                conflict           the name has other content
    │   │   └── Outdated            outdated           signed for another version than the next
    │   │       └── Contended       outdated           other writers used up the time; also ``Busy``
    │   ├── LimitReached            limit_reached      a table of the tracker is full
    │   ├── TooFewHosts             too_few_hosts      too few agents may keep a pushed version
    │   ├── Compacted               compacted          the requested changes are no longer kept
    │   ├── SessionExpired          session_expired    the request session is unknown
    │   └── NotTrusted              not_trusted        not signed as expected (raised by the client)
    ├── Unavailable                 the operation did not happen; the same call may work later
    │   ├── Busy                    busy               the tracker is overloaded; ``retry_after_s``
    │   ├── NoLeader                no_leader          this tracker can reach no leader
    │   ├── ShuttingDown            shutting_down      this tracker is stopping
    │   └── NoTracker               no_tracker         no tracker answered (raised by the client)
    │       └── OtherFounding       other_founding     only trackers of a new cluster answered
    ├── OutcomeUnknown              outcome_unknown    the operation may have happened
    │   └── Internal                internal           the tracker failed while executing it
    ├── Damaged                     damaged            data on disk is corrupt
    └── LocalError                  local              this machine: files, ports, processes
        └── Removed                 removed            this node was removed from its cluster

Other modules define further subclasses. ``docs/errors.md`` and ``docs/fleet/errors.md`` have an
entry for each class that a caller can get.

Errors of a call to the trackers have the id of the request. The logs of the trackers have it too.

The second column is the code on the wire (``docs/internals/protocol.md`` lists them all), which
each class has as ``code``; :func:`from_wire` maps a code to its class.
"""

from __future__ import annotations

from typing import Any, ClassVar


class P2PError(Exception):
    """The base of all errors that this project raises.

    ``str(error)`` names what was found, what was expected, and whether the operation happened.
    ``code`` is the name of the error in JSON. ``retry_after_s`` is the seconds after which a repeat
    may work, or None if that is unknown.

    ``docs/errors.md`` says for each class whether a repeat can help, and what to do.
    """

    code: ClassVar[str] = "error"
    is_traced: ClassVar[bool] = False
    """Whether the error's text ends with the id of the request, because the logs of the trackers
    may explain the error."""
    lines: tuple[str, ...] = ()
    """The parts of a long message, which a command prints on lines of their own."""
    request: str = ""
    """The id of the request, as the trackers log it. It is empty if there was no request."""

    def __init__(self, message: str, *, retry_after_s: float | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.retry_after_s = retry_after_s

    def __str__(self) -> str:
        text = super().__str__()
        return f"{text} (request {self.request})" if self.is_traced and self.request else text

    def __reduce__(self) -> tuple[Any, ...]:
        # Without __init__, whose parameters differ: errors survive a trip to another process.
        return _made_again, (type(self), self.args), self.__dict__.copy()

    def to_wire(self) -> dict[str, Any]:
        """The keys of an error reply: ``error``, ``message`` and, when set, ``retry_after_ms``."""
        reply: dict[str, Any] = {"error": self.code, "message": self.message}
        if self.retry_after_s is not None:
            reply["retry_after_ms"] = round(self.retry_after_s * 1000)
        return reply


def _made_again(cls: type[P2PError], arguments: tuple[Any, ...]) -> P2PError:
    error = cls.__new__(cls)
    error.args = arguments
    return error


class Refused(P2PError):
    """The operation did not happen. A repeat gets the same answer until the request or the state of
    the cluster changes.

    The exception is :class:`Contended`, which is also an :class:`Unavailable`. So catch that first.
    """

    code = "refused"


class BadRequest(Refused):
    """The request is malformed, or a value is out of range. A repeat does not help."""

    code = "bad_request"


class BadArgument(BadRequest, TypeError, ValueError, AttributeError):
    """An argument of a Python call has a wrong type or form. The call did nothing, and a repeat
    does not help.

    It is also each of the built-in errors that earlier releases raised for such an argument.
    """


class UnknownOperation(BadRequest):
    """The tracker does not know the operation, usually because its release is older. A repeat helps
    only after an upgrade."""

    code = "unknown_op"


class TooLarge(BadRequest):
    """A message, one of its fields or a directory is over its limit. A repeat does not help."""

    code = "too_large"


class Unsupported(BadRequest):
    """The cluster does not support the feature or the version of the protocol. A repeat helps only
    after an upgrade, or once the cluster has the identity that the feature needs."""

    code = "unsupported"


class Forbidden(Refused):
    """The caller lacks a valid certificate or the role. A repeat helps only once it has them."""

    code = "forbidden"


class NotFound(Refused):
    """The name, version, tag, content or lease does not exist. A repeat helps only after somebody
    has created it."""

    code = "not_found"


class Conflict(Refused):
    """The request contradicts the state, as when a name already has other files or a condition is
    false. A repeat does not help while that state lasts.

    Its subclasses :class:`Outdated` and :class:`Contended` only mean that another writer was
    faster.
    """

    code = "conflict"


class Outdated(Conflict):
    """The signature is for another version than the next one, or too old. A repeat with a new
    signature helps, and the client makes one by itself."""

    code = "outdated"


class LimitReached(Refused):
    """A table of the trackers is full, or a quota is used up. A repeat helps once entries have
    expired or were removed."""

    code = "limit_reached"


class TooFewHosts(Refused):
    """Too few agents may keep a version, so its push does not begin. A repeat helps once more
    agents run."""

    code = "too_few_hosts"


class Compacted(Refused):
    """A watch asked for a position whose changes are no longer all kept. A repeat does not help:
    list the names, and watch from there.

    ``oldest`` is the oldest index from which all changes are kept, or 0 if that is unknown.
    """

    code = "compacted"

    def __init__(
        self, message: str, *, oldest: int = 0, retry_after_s: float | None = None
    ) -> None:
        super().__init__(message, retry_after_s=retry_after_s)
        self.oldest = oldest

    def to_wire(self) -> dict[str, Any]:
        reply = super().to_wire()
        return {**reply, "oldest": self.oldest} if self.oldest else reply


class SessionExpired(Refused):
    """The request session is unknown: it expired or was closed. The operation did not happen. A
    repeat can help, because the client then opens a new session."""

    code = "session_expired"


class NotTrusted(Refused):
    """The trackers' answer is not signed by a publisher that this user trusts. A repeat helps only
    after a new version, or with a ``signed_by`` that accepts this one."""

    code = "not_trusted"


class Unavailable(P2PError):
    """The operation did not happen, and a repeat may work later. A call with several steps keeps
    those that it has finished."""

    code = "unavailable"
    is_traced = True


class Busy(Unavailable):
    """The tracker is overloaded, or all sources of a fetch stayed busy. A repeat may work after a
    pause."""

    code = "busy"


class Contended(Outdated, Busy):
    """Other writers of the same name were ahead until the deadline. Nothing was changed, and a
    repeat may work at once.

    It is an :class:`Unavailable`. It is also the :class:`Outdated` that earlier releases raised,
    and has its code. In JSON, ``retry_after_ms`` tells the two apart.
    """

    def __init__(self, message: str, *, retry_after_s: float | None = None) -> None:
        super().__init__(message, retry_after_s=retry_after_s or 0.0)


class NoLeader(Unavailable):
    """The tracker can reach no leader. A repeat helps once a majority is connected."""

    code = "no_leader"


class ShuttingDown(Unavailable):
    """The tracker is stopping. A repeat helps once it is back, or another one answers."""

    code = "shutting_down"
    is_traced = False  # nothing to explain, and every client of a tracker gets it


class NoTracker(Unavailable):
    """No tracker answered. A repeat helps once one can be reached."""

    code = "no_tracker"


class OtherFounding(NoTracker):
    """The trackers that answer have founded a new cluster, in place of the one that the client
    knows. A repeat helps once their data is back, or after ``join --replace``."""

    code = "other_founding"
    is_traced = False  # no tracker has run the request


class OutcomeUnknown(P2PError):
    """The operation may or may not have happened. Read the state before you repeat it, because a
    repeat is a second write."""

    code = "outcome_unknown"
    is_traced = True


class Internal(OutcomeUnknown):
    """The tracker raised an unexpected exception while it executed the operation, which may have
    happened. A repeat is likely to meet the same bug."""

    code = "internal"


class Damaged(P2PError):
    """Data on disk is corrupt. Nothing was changed. A repeat helps only after that data is
    replaced."""

    code = "damaged"


class LocalError(P2PError):
    """A problem on this machine: a file, a port, a process, a full disk. A repeat helps once the
    cause is gone."""

    code = "local"


class Removed(LocalError):
    """This node was removed from its cluster. It stops, and a repeated start fails, because its
    data directory cannot be reused."""

    code = "removed"


_CLASSES: tuple[type[P2PError], ...] = (
    Refused,
    BadRequest,
    UnknownOperation,
    TooLarge,
    Unsupported,
    Forbidden,
    NotFound,
    Conflict,
    Outdated,
    LimitReached,
    TooFewHosts,
    Compacted,
    SessionExpired,
    NotTrusted,
    Unavailable,
    Busy,
    NoLeader,
    ShuttingDown,
    NoTracker,
    OtherFounding,
    OutcomeUnknown,
    Internal,
    Damaged,
    LocalError,
    Removed,
)
BY_CODE: dict[str, type[P2PError]] = {cls.code: cls for cls in _CLASSES}


def from_wire(reply: dict[str, Any]) -> P2PError:
    """Return the exception that an error reply stands for.

    An unknown code becomes :class:`OutcomeUnknown`: it may be of either branch, and treating it as
    "did not happen" could run an operation twice.
    """
    code = reply.get("error")
    message = str(reply.get("message", code))
    retry_after_ms = reply.get("retry_after_ms")
    retry_after_s = retry_after_ms / 1000 if isinstance(retry_after_ms, int) else None
    cls = BY_CODE.get(code) if isinstance(code, str) else None
    if cls is None:
        return OutcomeUnknown(f"unknown error code {code!r}: {message}")
    if cls is Outdated and retry_after_s is not None:
        cls = Contended
    if cls is Compacted:
        oldest = reply.get("oldest")
        oldest = oldest if isinstance(oldest, int) else 0
        return Compacted(message, oldest=oldest, retry_after_s=retry_after_s)
    return cls(message, retry_after_s=retry_after_s)
