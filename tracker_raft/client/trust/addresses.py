"""Saves the trackers that a client has learned beside its certificate.

Somebody who joined before the other trackers did would otherwise know only the first one until the
next renewal, and could not reach the cluster without it.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

from tracker_raft.config import Address
from tracker_raft.errors import P2PError
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_line import ADDRESSES_MAX
from tracker_raft.identity.principal import AccessRole

_log = logging.getLogger(__name__)


def keep_learned(own: Credentials, given: Sequence[Address], known: Sequence[Address]) -> None:
    """Add ``known`` to the saved addresses, if those are the ``given`` ones. Raises nothing.

    A renewal drops the addresses of former members. A tracker maintains its own list.
    """
    merged = [*dict.fromkeys([*given, *known])][:ADDRESSES_MAX]
    if set(merged) <= set(given) or own.principal.role is AccessRole.TRACKER:
        return
    try:
        if set(own.trackers()) == set(given):
            own.keep_trackers(map(str, merged))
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
