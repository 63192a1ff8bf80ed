"""Saves the trackers that a client has learned beside its certificate.

Somebody who joined before the other trackers did would otherwise know only the first one until the
next renewal, and could not reach the cluster without it.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress

from tracker_raft.config import Address
from tracker_raft.errors import P2PError
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_line import ADDRESSES_MAX
from tracker_raft.identity.principal import AccessRole

_log = logging.getLogger(__name__)


class SavedTrackers:
    """Saves new addresses as soon as a client learns them, because its process may be killed. A
    client that was ``given`` other addresses than the saved ones saves nothing, nor does a
    tracker."""

    def __init__(self, own: Credentials, given: Sequence[Address]) -> None:
        self._own, self._known, self._saves = own, set(given), False
        if own.principal.role is not AccessRole.TRACKER:
            with suppress(P2PError, OSError):
                self._saves = set(own.trackers()) == self._known

    def add(self, announced: Sequence[Address]) -> None:
        """Add ``announced`` to the saved addresses. A full list drops those that are not among
        them, except the first, which may be a load balancer's. Raises nothing."""
        if not self._saves or self._known.issuperset(announced):
            return
        try:
            merged = [*dict.fromkeys([*self._own.trackers(), *announced])]
            former = [one for one in merged[1:] if one not in announced]
            dropped = former[: max(len(merged) - ADDRESSES_MAX, 0)]
            self._own.keep_trackers(str(one) for one in merged if one not in dropped)
            self._known = set(announced)
        except (P2PError, OSError) as error:
            _log.debug("cannot save the addresses of the trackers: %s", error)


def after_renewal(
    saved: Sequence[Address], announced: Sequence[str], answered: Address | None
) -> list[str]:
    """The addresses to save after a renewal through ``answered``.

    The announced ones replace the saved ones. But a client that came through a saved address which
    no tracker announces, such as a load balancer's, may reach no others, so it keeps those.
    """
    others = [str(one) for one in saved if str(one) not in announced]
    if str(answered) not in others:
        return [*announced]
    return [*dict.fromkeys([str(answered), *others, *announced])][:ADDRESSES_MAX]
