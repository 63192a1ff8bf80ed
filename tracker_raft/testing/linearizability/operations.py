"""The operations and faults of a history. Pure.

Times never go back: seconds since the history began, or line numbers of a log.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any, Final

from tracker_raft.support.structs import dataclass


class _Unknown:
    """A placeholder output that equals everything, like ``unittest.mock.ANY``. So a model can
    compare an unknown output with the expected one without a special case."""

    def __eq__(self, other: object) -> bool:
        return True

    def __hash__(self) -> int:
        return 0

    def __repr__(self) -> str:
        return "?"

    def __reduce__(self) -> str:
        return "UNKNOWN"


UNKNOWN: Final = _Unknown()
"""The output of an operation with an unknown outcome."""


@dataclass(frozen=True, slots=True)
class TimedOperation:
    """One operation of one client.

    ``returned`` is None if the outcome is unknown: the call reported that, or never ended. Such an
    operation may take effect at any time after its call, or never. A known ``output`` applies
    whenever it takes effect.
    """

    client: str
    input: Hashable
    output: Any
    called: float
    returned: float | None


@dataclass(frozen=True, slots=True)
class FaultInterval:
    """A fault that lasted from ``began`` to ``ended``. If ``ended`` is None, it lasted until the
    end of the history."""

    name: str
    began: float
    ended: float | None
