"""The base class of operations, and the decorators that declare one. Pure.

An operation is a frozen ``msgspec.Struct`` under :func:`write`, :func:`read`, :func:`control` or
:func:`internal`. Rights, the version gate, namespace checks, the audit trail and dispatch all come
from that declaration. What grants something has no default, so an omission fails at import.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum, StrEnum, auto
from functools import cache
from typing import Any, ClassVar, Final, NamedTuple, Self, TypeVar

from msgspec import NODEFAULT, Struct

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.costs import SMALL, Cost
from tracker_raft.protocol.roles import AccessRole
from tracker_raft.versions import NEWEST, OLDEST

Reply = dict[str, Any]
"""The ``ok`` map of a reply."""
AuditRows = Iterator[tuple[int, str, str]]
"""The rows that an operation adds to the audit trail. Each has the offset of its log position, the
file name or namespace, and a detail."""
ID_CHARS: Final = 16
"""The number of leading digits of a key id or a token that an audit row shows."""


class Level(StrEnum):
    """How fresh a read is.

    Attributes:
        LINEARIZABLE: Reflects every operation acknowledged before the read was sent; probes a
            majority.
        SESSION: The read is at least as new as ``seen``, the newest log index in a reply to this
            client.
        LOCAL: The state that this tracker has applied, without waiting.
    """

    LINEARIZABLE = "linearizable"
    SESSION = "session"
    LOCAL = "local"


class Kind(Enum):
    WRITE = auto()
    READ = auto()
    CONTROL = auto()
    INTERNAL = auto()


class Declaration(NamedTuple):
    """The properties that an operation's decorator declares, such as its kind and who may send
    it."""

    kind: Kind
    since: int | None
    """The cluster version from which the operation may be logged. None means that it is never
    logged."""
    role: AccessRole | None
    """The least role that may send the operation. None means that no client may."""
    phrase: str | None
    """The template that words the operation's audit rows, with ``{name}`` and ``{detail}``. None
    means that it leaves no row."""
    names: str | None = None
    """The field that holds the name or names that the operation changes. Their namespace must allow
    the change."""
    anonymous: bool = False
    """Whether a connection without a certificate may send the operation."""


class Operation(Struct, frozen=True):
    """Base of all requests: a frozen record that checks its fields when it is made.

    ``op`` is its name on the wire. A field ``peer`` makes it act for that peer, which must be one
    of the sender's.
    """

    op: ClassVar[str] = ""
    declared: ClassVar[Declaration]
    cost: ClassVar[Cost] = SMALL
    """The work of applying the operation, which limits how many share an entry."""
    steers: ClassVar[bool] = False
    """Whether a busy tracker admits this write beyond its limit, so that a flood of reports keeps
    nobody from pushing, or from stopping a release."""
    is_heartbeat: ClassVar[bool] = False
    """Whether the operation shows who is alive. An overloaded tracker then still reads it, and runs
    it after its deadline."""
    secret_fields: ClassVar[tuple[str, ...]] = ()
    """The fields that ``repr()`` leaves out."""

    def check_request(self) -> None:
        """Run the checks that apply to new requests only. Those of ``__post_init__`` also run on
        the log, so they can never become stricter. Raises :class:`BadRequest`."""

    def audit(self, ok: Reply) -> AuditRows:
        """Yield an audit row for each change that this write made, given its reply ``ok``. The rows
        are replicated state, so other words for them need a new cluster version."""
        return iter(())

    @staticmethod
    def width(body: Mapping[str, Any]) -> int:
        """Return the number of positions that the logged map ``body`` takes in its entry: one for
        each possible change. ``body`` is not checked yet. The number is a replicated rule."""
        return 1

    def to_wire(self) -> dict[str, Any]:
        """Return the request map ``{"op": name, field: value...}``, without the fields that have
        their default."""
        message: dict[str, Any] = {"op": self.op}
        for name, default in _fields(type(self)):
            value = getattr(self, name)
            if value != default:
                message[name] = value
        return message

    @classmethod
    def from_wire(cls, message: Mapping[str, Any]) -> Self:
        """Decode the fields of this operation. Raises :class:`BadRequest`."""
        values = {}
        for name, default in _fields(cls):
            value = message.get(name, default)
            if value is NODEFAULT:
                raise BadRequest(f"{cls.op} lacks {name!r}")
            values[name] = value
        return cls(**values)

    def __repr__(self) -> str:
        shown = (name for name in self.__struct_fields__ if name not in self.secret_fields)
        values = ", ".join(f"{name}={getattr(self, name)!r}" for name in shown)
        return f"{type(self).__qualname__}({values})"


Op = TypeVar("Op", bound=Operation)


def write(
    op: str, *, since: int, role: AccessRole, names: str | None, phrase: str | None
) -> Callable[[type[Op]], type[Op]]:
    """Declare an operation that a client sends through the log. With a ``phrase`` it must have
    :meth:`Operation.audit`."""
    return _declare(op, Declaration(Kind.WRITE, since, role, phrase, names))


def read(op: str, *, role: AccessRole) -> Callable[[type[Op]], type[Op]]:
    """Declare an operation that the state machine answers, at a :class:`Level`."""
    return _declare(op, Declaration(Kind.READ, None, role, None))


def control(
    op: str,
    *,
    role: AccessRole,
    phrase: str | None,
    anonymous: bool = False,
    logged_since: int | None = None,
) -> Callable[[type[Op]], type[Op]]:
    """Declare an operation that the server answers, without session or level. ``logged_since``: the
    server logs it as it is."""
    return _declare(op, Declaration(Kind.CONTROL, logged_since, role, phrase, None, anonymous))


def internal(op: str, *, since: int, phrase: str | None) -> Callable[[type[Op]], type[Op]]:
    """Declare an operation that only trackers log, outside of request sessions."""
    return _declare(op, Declaration(Kind.INTERNAL, since, None, phrase))


def kind_of(operation: Operation) -> Kind | None:
    """Return the declared kind of ``operation``, or None if a caller has made up its class."""
    declared: Declaration | None = getattr(operation, "declared", None)
    return None if declared is None else declared.kind


def _declare(op: str, declared: Declaration) -> Callable[[type[Op]], type[Op]]:
    def decorate(cls: type[Op]) -> type[Op]:
        cls.op, cls.declared = op, declared
        if declared.since is not None and not OLDEST <= declared.since <= NEWEST:
            raise TypeError(f"{op}: since is {declared.since}, expected {OLDEST} to {NEWEST}")
        if declared.names not in (None, *cls.__struct_fields__):
            raise TypeError(f"{op}: names is {declared.names!r}, expected one of its fields")
        has_rows = declared.kind is Kind.WRITE and declared.phrase is not None
        if has_rows == (cls.audit is Operation.audit):
            raise TypeError(f"{op}: a write has both a phrase and audit(), or neither")
        return cls

    return decorate


def names_written(operation: Operation) -> Sequence[str]:
    """The names that an operation changes."""
    field = operation.declared.names
    if field is None:
        return ()
    names = getattr(operation, field)
    return (names,) if isinstance(names, str) else names


@cache
def _fields(cls: type[Operation]) -> tuple[tuple[str, Any], ...]:
    """Return the name and the default of each field. ``msgspec.structs.fields`` would evaluate all
    annotations for that."""
    names, defaults = cls.__struct_fields__, cls.__struct_defaults__
    return tuple(zip(names, (NODEFAULT,) * (len(names) - len(defaults)) + defaults, strict=True))
