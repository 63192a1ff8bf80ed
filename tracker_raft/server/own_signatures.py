"""A client may write only signatures by the key of its certificate. Pure.

Hosts that trust their cluster rely on it: each signature in the log then comes from a certificate
that was allowed to publish. Hosts verify the signature itself.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from tracker_raft.errors import Forbidden
from tracker_raft.protocol.signatures import SIGNER_BYTES, key_id

_FIELDS: Final = frozenset(("signature", "signer", "pointer", "pointers"))
_KEY: Final = slice(SIGNER_BYTES - 32, SIGNER_BYTES)


def check_signer(key: str, message: Mapping[str, Any]) -> None:
    """Raise :class:`Forbidden` if a signature in ``message`` is by another key than that with the
    id ``key``. A malformed one is for others to refuse."""
    for field in _FIELDS.intersection(message):
        value = message[field]
        for data in value if isinstance(value, list | tuple) else (value,):
            if type(data) is bytes and len(data) >= SIGNER_BYTES and key_id(data[_KEY]) != key:
                raise Forbidden(
                    f"the {field} is by another key than that of your certificate; nothing was done"
                )
