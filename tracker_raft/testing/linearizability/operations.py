"""The operations and faults of a history. Pure.

Times never go back: seconds since the history began, or line numbers of a log.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass
from typing import Any, Final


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

    Attributes:
        client: The name of the client.
        input: What the client asked for, such as ``("write", 3)``.
        output: What the operation returned, or ``UNKNOWN``. A known output applies whenever the
            operation takes effect.
        called: When the client made the call, in seconds since the history began. A history from a
            log has line numbers instead.
        returned: When the call returned, by the same clock. None means that the outcome is unknown:
            the call reported that, or never ended. Such an operation may take effect at any time
            after its call, or never.
    """

    client: str
    input: Hashable
    output: Any
    called: float
    returned: float | None


@dataclass(frozen=True, slots=True)
class FaultInterval:
    """One fault in a history.

    Attributes:
        name: The fault, in words.
        began: When the fault began, in seconds since the history began.
        ended: When the fault ended, in seconds since the history began. None means that it lasted
            until the end of the history.
    """

    name: str
    began: float
    ended: float | None
