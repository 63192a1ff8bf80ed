"""The refusal of a revoked certificate. Pure.

It has the code of every other refusal, because older clients take an unknown code for an unknown
outcome. So the start of its message, which all releases send alike, is part of the protocol.
"""

from __future__ import annotations

import re
from typing import Final

from tracker_raft.errors import Forbidden

_START: Final = r"the certificate of .+ was revoked[.;] "


def is_revocation(error: BaseException | None) -> bool:
    """Whether ``error``, or an error that caused it, refuses the caller's revoked certificate."""
    if not isinstance(error, Forbidden):
        return False
    return bool(re.match(_START, error.message)) or is_revocation(error.__cause__)
