"""Runs no request of a client that knows another founding (:mod:`tracker_raft.protocol.founding`).

The client drops the connection when it learns of the difference. But it sends its first request
with its hello, so only the tracker can keep that from running.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from tracker_raft.errors import OtherFounding, Unavailable
from tracker_raft.protocol.founding import Founding
from tracker_raft.protocol.trackers import Ping, ReadStats, Status
from tracker_raft.server.requests import Requests
from tracker_raft.server.services import ClientRequest
from tracker_raft.versions import OLDEST

_ABOUT_ITSELF: Final = Ping.op, Status.op, ReadStats.op
"""The operations that an operator needs to examine, add or replace any tracker."""


class FoundingCheck:
    """Stands between the connections and ``requests``, until a connection has passed."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self.why_withdrawn = ""
        """Why this tracker serves no client at all, or empty if it does."""

    def stated(self, known: int) -> Founding | None:
        """Return the founding to tell a client that knows ``known``. No client learns that of a
        withdrawn tracker as its first."""
        is_hidden = self.why_withdrawn and not known
        return None if is_hidden else self._requests.replica.machine.founding

    def run(self, request: ClientRequest, *, is_current: bool = False) -> None:
        """Run ``request`` if its client may use this cluster. ``is_current`` says that the state
        has caught up with the log. Raises as :meth:`Requests.run`."""
        machine, connection = self._requests.replica.machine, request.connection
        if request.message.get("op") in _ABOUT_ITSELF:
            pass
        elif self.why_withdrawn:
            raise Unavailable(f"this tracker serves no clients: {self.why_withdrawn}; not run")
        elif (founding := machine.founding) is not None:
            if not founding.suits(connection.known_founding):
                raise OtherFounding("this tracker is of another founding; not run")
            connection.has_founding = True
        elif connection.known_founding and machine.version == OLDEST:  # it may still get an id
            if is_current:
                raise OtherFounding("this tracker's cluster is new; not run")
            self._requests.when_current(request, partial(self.run, request, is_current=True))
            return
        self._requests.run(request)
