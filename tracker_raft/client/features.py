"""Says whether the trackers are new enough for a feature. No other module judges that.

A cluster version would not do: older trackers tell theirs only to operators, and during an upgrade
the next call may reach another release. So the refusal of a call decides.

* Ask :func:`supports` first if older trackers would ignore a field, or if work depends on it.
* Make a call that you can do without inside :func:`if_supported`, which costs no request.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Final, Protocol

from msgspec import Struct

from tracker_raft.client.transport.call import ProtocolRefused
from tracker_raft.errors import UnknownOperation, Unsupported
from tracker_raft.protocol.batches import NextVersions
from tracker_raft.protocol.operation import Operation

if TYPE_CHECKING:
    from tracker_raft.client.transport.call import Reply
    from tracker_raft.support.arguments import Duration

_TOO_OLD: Final = UnknownOperation, Unsupported
"""The tracker's release lacks the operation, or the cluster's version does not allow it yet."""


class Feature(Struct, frozen=True):
    """Something that only newer trackers can do."""

    question: Callable[[], Operation]
    """Makes a cheap read that shows the feature."""
    key: str = ""
    """The key that the reply must have, if any."""


META_FEATURE: Final = Feature(lambda: NextVersions(()), "meta")
CONDITIONS_FEATURE: Final = Feature(lambda: NextVersions(()), "conditions")


class _Client(Protocol):
    @property
    def call(self) -> Callable[..., Reply]: ...


def supports(client: _Client, feature: Feature, deadline_s: Duration | None = None) -> bool:
    with if_supported():
        reply = client.call(feature.question(), deadline_s=deadline_s)
        return not feature.key or reply.body.get(feature.key) is True
    return False


def if_supported() -> AbstractContextManager[None, bool]:
    """Skip the rest of the block if the trackers are too old for one of its calls."""
    return _Skipping()


def is_too_old(error: BaseException | None) -> bool:
    return isinstance(error, _TOO_OLD) and not isinstance(error, ProtocolRefused)


class _Skipping(AbstractContextManager[None, bool]):
    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        return is_too_old(error)
