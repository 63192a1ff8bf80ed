"""Contains unexpected exceptions: they end one connection or one step, and nothing else.

Other peers decide what they send. So an exception raised while serving one connection is counted
and logged, at a limited rate, and never ends other connections, a download or the process.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.support.boundary import Boundary

BOUNDARY: Final = Boundary(who="peer")
"""Counts and logs the unexpected exceptions of all peers of this process."""
