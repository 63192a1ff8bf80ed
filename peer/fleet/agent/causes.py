"""Gives an error the code under which the agent reports it. Types decide, never words."""

from __future__ import annotations

import errno
from typing import Final

from peer.files.destination import NoSpace
from peer.fleet.store.refusal import NoRoom
from peer.transfer.download.errors import NoSource
from tracker_raft.client.trust.decision import UntrustedSigner
from tracker_raft.fleet.protocol.failure_codes import FailureCode

_CODES: Final = {
    NoRoom: FailureCode.NO_ROOM,
    NoSpace: FailureCode.NO_ROOM,
    NoSource: FailureCode.NO_SOURCE,
    UntrustedSigner: FailureCode.UNTRUSTED_SIGNER,
}
CAUSES_MAX: Final = 16
"""A chain of causes is followed this far, because it may be a circle."""


def code_of(error: BaseException) -> FailureCode:
    """Return the code of ``error``, or else that of the error which it rewords (``raise from``)."""
    for _ in range(CAUSES_MAX):
        if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
            return FailureCode.NO_ROOM
        for kind, code in _CODES.items():
            if isinstance(error, kind):
                return code
        cause = error.__cause__ or error.__context__
        if cause is None or not error.__suppress_context__:
            break
        error = cause
    return FailureCode.OTHER
