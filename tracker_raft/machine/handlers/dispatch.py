"""The table from an operation's class to its handler. Pure.

A handler returns the ``ok`` map of the reply. It raises a refusal, and then has changed nothing.
Before a write's handler runs, the machine has checked the cluster version, the sender's key, and
the namespaces of the declared names. A read's handler hides the names of closed namespaces itself.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final, get_type_hints

from msgspec import Struct

from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.operation import Kind, Operation, Reply
from tracker_raft.protocol.operation_list import DECLARED

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


class Call(Struct):
    """The context that a handler receives: who runs the operation, and when."""

    actor: Actor | None
    """The caller. None means that the cluster has no identity, or that a tracker logged the
    operation."""
    time_ms: int
    """The logical time of the newest entry."""
    now_ms: int
    """The present logical time; later than ``time_ms`` only for reads."""
    position: int = 0
    """The position of a logged operation within its log entry."""

    @property
    def key(self) -> str:
        """The caller's key id, or an empty string if there is no caller."""
        return "" if self.actor is None else self.actor.key


Handler = Callable[[Any, "Tables", Call], Reply]
HANDLERS: Final[dict[type[Operation], Handler]] = {}


def handler[H: Handler](function: H) -> H:
    """Register ``function`` for the operation that its parameter ``op`` is annotated with."""
    # The module of ``Tables`` imports the handlers, so they import it only for type checking.
    cls: type[Operation] = get_type_hints(function, localns={"Tables": object})["op"]
    if DECLARED.get(cls.op) is not cls or not _needs_handler(cls):
        raise TypeError(
            f"{cls.__name__} is not a logged operation or read of protocol/operation_list.py"
        )
    if HANDLERS.setdefault(cls, function) is not function:
        raise TypeError(f"{cls.op} has two handlers")
    return function


def require_handlers(operations: Iterable[type[Operation]]) -> None:
    """Raise ``TypeError`` if any of ``operations`` needs a handler and has none."""
    if lacking := [cls.op for cls in operations if _needs_handler(cls) and cls not in HANDLERS]:
        raise TypeError(f"no @handler in machine/handlers/ for {', '.join(lacking)}")


def _needs_handler(cls: type[Operation]) -> bool:
    return cls.declared.kind is Kind.READ or cls.declared.since is not None
