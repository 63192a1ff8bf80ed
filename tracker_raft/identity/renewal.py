"""When to renew a certificate, and how a tracker renews its own."""

from __future__ import annotations

import datetime
from pathlib import Path

from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.principal import Principal

LEFT_SHARE = 1 / 3
"""A certificate is renewed when this share of its lifetime is left."""
JITTER_SHARE = 1 / 12
"""A certificate is renewed earlier by up to this share of its lifetime, so that not all are renewed
at once."""


def renewal_due(ends: datetime.datetime, days: int, jitter: float) -> datetime.datetime:
    """When to renew a certificate that ends at ``ends`` and is valid for ``days``. ``jitter`` is
    from 0 to 1, and stays the same for a certificate."""
    return ends - datetime.timedelta(days) * (LEFT_SHARE + JITTER_SHARE * jitter)


def renew_own(
    authorities: Path, directory: Path, principal: Principal, now: datetime.datetime
) -> None:
    """Store a new certificate for the key of a tracker in ``directory``. ``authorities`` is the
    directory with the authority's key: ``directory`` itself, or that of the next authorities.

    Call this in a thread, because it reads and writes files, and imports ``cryptography``. Raises
    ``OSError``, :class:`Damaged` and :class:`LocalError`.
    """
    from tracker_raft.identity import authority

    issuer = authority.Authority.load(
        credentials.read(authorities / Trust.TRACKERS),
        credentials.read(authorities / Trust.TRACKERS.key_name),
    )
    request = authority.request_for(credentials.read(directory / credentials.KEY))
    made = issuer.issue(request, principal.role, principal.name, now)
    credentials.write(directory / credentials.CERTIFICATE, made)
