"""Saves the trackers that a client has learned beside its certificate, and reads those that other
commands have saved there.

Somebody who joined before the other trackers did would otherwise know only the first one until the
next renewal, and could not reach the cluster without it.

``join`` and ``up`` save the addresses of trackers that have moved. A running client looks for them
only after a failed dial, so that costs nothing while trackers answer. Those commands may also put
another cluster's credentials into the directory. The client then leaves its list alone.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress

from tracker_raft.config import Address
from tracker_raft.errors import P2PError
from tracker_raft.identity.credentials import ADDRESSES_MAX, Credentials
from tracker_raft.identity.principal import AccessRole

_log = logging.getLogger(__name__)


class SavedTrackers:
    """Saves new addresses as soon as a client learns them, because its process may be killed. A
    client that was ``given`` other addresses than the saved ones saves nothing, nor does a
    tracker."""

    def __init__(self, own: Credentials, given: Sequence[Address]) -> None:
        self._own, self._known, self._saves = own, set(given), False
        self._seen = frozenset(given)
        """The addresses that the client was last given, and those that it has saved since."""
        self._clusters: Sequence[bytes] = ()
        with suppress(P2PError, OSError):
            self._clusters = own.clusters
            if own.principal.role is not AccessRole.TRACKER:
                self._saves = set(own.trackers()) == self._known

    def take_new(self) -> Sequence[Address]:
        """Return the saved addresses if one of them is new to the client, and otherwise none.
        Raises nothing."""
        with suppress(P2PError, OSError):
            saved = self._own.trackers()  # first: a later join must not pass the check below
            if not self._seen.issuperset(saved) and self._is_same_cluster():
                self._seen = frozenset(saved)
                return saved
        return ()

    def _is_same_cluster(self) -> bool:
        """Return whether the directory still has credentials of the client's cluster."""
        return any(map(Credentials(self._own.directory).is_of, self._clusters))

    def add(self, announced: Sequence[Address]) -> None:
        """Add ``announced`` to the saved addresses. A full list drops those that are not among
        them, except the first, which may be a load balancer's. Raises nothing."""
        if not self._saves or self._known.issuperset(announced):
            return
        try:
            if not self._is_same_cluster():
                return
            merged = [*dict.fromkeys([*self._own.trackers(), *announced])]
            former = [one for one in merged[1:] if one not in announced]
            dropped = former[: max(len(merged) - ADDRESSES_MAX, 0)]
            self._own.keep_trackers(str(one) for one in merged if one not in dropped)
            self._known = set(announced)
            self._seen = self._seen.union(announced).intersection(merged)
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
