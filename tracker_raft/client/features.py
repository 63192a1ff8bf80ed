"""Says whether the trackers are new enough for a feature. No other module judges that.

A cluster version would not do: older trackers tell theirs only to operators, and during an upgrade
the next call may reach another release. So the refusal of a call decides.

* Ask :func:`supports` first if older trackers would ignore a field, or if work depends on it.
* Make a call that you can do without inside :func:`if_supported`, which costs no request.
"""

from __future__ import annotations

from contextlib import AbstractContextManager
from enum import Enum
from typing import TYPE_CHECKING, Final, Protocol

from tracker_raft.client.transport.call import ProtocolRefused
from tracker_raft.errors import UnknownOperation, Unsupported
from tracker_raft.protocol import commands
from tracker_raft.versions import SOFTWARE_SINCE, Features

if TYPE_CHECKING:
    from tracker_raft.client.transport.call import Reply
    from tracker_raft.support.arguments import Duration

_TOO_OLD: Final = UnknownOperation, Unsupported
"""The tracker's release lacks the operation, or the cluster's version does not allow it yet."""


class Feature(Enum):
    """Each value is a cheap read, and the key that its reply must have, if any."""

    COPIES = commands.ReadMissingCopies(limit=1), ""
    TURNS = commands.ReadSwitches(limit=1), ""
    SOAKS = commands.ReadSwitches(limit=1), "soaks"
    META = commands.NextVersions(()), "meta"
    IMAGES = META


class _Client(Protocol):
    def call(self, operation: commands.Operation, *, deadline_s: Duration | None) -> Reply: ...


def supports(client: _Client, feature: Feature, deadline_s: Duration | None = None) -> bool:
    question, key = feature.value
    with if_supported():
        reply = client.call(question, deadline_s=deadline_s)
        return not key or reply.body.get(key) is True
    return False


def soaks_too_early() -> Unsupported:
    since = Features.soaks.since
    return Unsupported(
        f"a soak needs cluster version {since}; nothing was placed. Upgrade all trackers to "
        f"release {SOFTWARE_SINCE[since]} or later, or place it without a soak"
    )


def if_supported() -> AbstractContextManager[None, bool]:
    """Skip the rest of the block if the trackers are too old for one of its calls."""
    return _Skipping()


def is_too_old(error: BaseException | None) -> bool:
    return isinstance(error, _TOO_OLD) and not isinstance(error, ProtocolRefused)


class _Skipping(AbstractContextManager[None, bool]):
    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        return is_too_old(error)
