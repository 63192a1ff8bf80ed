"""Keeps track of whether a tracker requires TLS. That may change while it runs.

A cluster that was started without identity gets one in three states:

=========  ========================================================================
off        the tracker has no credentials; it accepts only connections without TLS
offered    it has credentials, and accepts connections with and without TLS
required   it accepts only TLS with certificates of the cluster
=========  ========================================================================

A file beside the directory of the credentials says *offered*. It is written before the credentials,
so a tracker that restarts never demands what the others do not have yet.
"""

from __future__ import annotations

import ssl
from pathlib import Path

from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials, Trust


class Protection:
    """A tracker's credentials, and whether it requires certificates from those who connect."""

    def __init__(self, own: Credentials | None = None) -> None:
        """Start with the credentials ``own``. None means that the cluster has no identity. Raises
        as :meth:`Credentials.server`."""
        self.credentials: Credentials | None = None
        self.offered = False
        """Whether TLS is only offered, so that connections without it are accepted too."""
        if own is not None:
            self.use(own)

    def use(self, own: Credentials) -> None:
        """Accept TLS connections with the credentials ``own`` from now on."""
        own.server(Trust.TRACKERS)
        self.offered = marker_of(own.directory).exists()
        self.credentials = own

    @property
    def accepts_clear(self) -> bool:
        """Whether connections without TLS are accepted."""
        return self.credentials is None or self.offered

    def accept(self, *trusts: Trust, anonymous: bool = False) -> ssl.SSLContext | None:
        """Return the current TLS context for accepting a connection (:meth:`Credentials.server`),
        or None if the tracker has no credentials."""
        own = self.credentials
        return None if own is None else own.server(*trusts, anonymous=anonymous)

    def require(self) -> None:
        """Accept only TLS from now on. Raises ``OSError``."""
        if self.credentials is not None:
            marker_of(self.credentials.directory).unlink(missing_ok=True)
            self.offered = False


def marker_of(directory: Path) -> Path:
    """Return the path of the marker file that makes TLS optional for the credentials in
    ``directory``."""
    return directory.with_name(f"{directory.name}-offered")


def offer(directory: Path) -> None:
    """Write the marker that makes TLS optional for those who connect. Call this before credentials
    are stored in ``directory``. Raises :class:`LocalError`."""
    credentials.write(marker_of(directory), b"")
