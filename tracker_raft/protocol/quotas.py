"""Operations on quotas: how much of the cluster a key may use. Pure."""

from __future__ import annotations

from typing import Final

from tracker_raft.protocol.access import check_key
from tracker_raft.protocol.fields import INTEGER_MAX, check_int
from tracker_raft.protocol.operation import (
    ID_CHARS,
    AuditRows,
    Operation,
    Reply,
    read,
    write,
)
from tracker_raft.protocol.roles import OPERATOR, READER

KINDS: Final = ("names", "size", "sessions", "requests_s")
"""The things that a quota limits: published names, the bytes of their versions together, open
request sessions, and requests per second at each tracker."""
UNLIMITED: Final = 0
AS_ALL: Final = -1
"""The value in :class:`SetQuota` that removes a key's own quota, so that the common one holds."""


@write("set_quota", since=3, role=OPERATOR, names=None, phrase="changed a quota: {detail}")
class SetQuota(Operation, frozen=True):
    """Set the quota of a key. Reply: that of :class:`ReadQuota`."""

    key: str = ""
    """The id of the key whose quota is set. Empty sets the common quota, of all keys that have none
    of their own."""
    names: int | None = None
    """The most names that the key may publish, or :data:`UNLIMITED` or :data:`AS_ALL`. None leaves
    the limit unchanged. The other limits take the same values."""
    size: int | None = None
    sessions: int | None = None
    requests_s: int | None = None

    def __post_init__(self) -> None:
        if self.key != "":
            check_key(self.key)
        for kind in KINDS:
            if getattr(self, kind) is not None:
                check_int(kind, getattr(self, kind), AS_ALL, INTEGER_MAX)

    def audit(self, ok: Reply) -> AuditRows:
        changed = {kind: getattr(self, kind) for kind in KINDS}
        texts = (f"{kind} = {value}" for kind, value in changed.items() if value is not None)
        yield 0, "", f"{self.key[:ID_CHARS] or 'all'}: {', '.join(texts)}"


@read("quota", role=READER)
class ReadQuota(Operation, frozen=True):
    """Read a key's quota, and how much of it the key uses.

    Reply: ``{"used": {"names", "size", "sessions"}, "quota": {"names", "size", "sessions",
    "requests_s"}, "common": {...}}``. ``common`` has the same fields as ``quota``. 0: no limit.
    """

    key: str = ""
    """The id of the key whose quota is read, or empty for the caller's. Only operators may ask for
    others."""

    def __post_init__(self) -> None:
        if self.key != "":
            check_key(self.key)
