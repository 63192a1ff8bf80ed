"""Replaces the certificate authorities of a cluster, and reports the progress."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from tracker_raft.client.base import BaseClient
from tracker_raft.client.decoding import Seconds, decode_key, read_reply
from tracker_raft.client.results import AuthorityState
from tracker_raft.errors import P2PError, Unavailable, Unsupported
from tracker_raft.protocol.rollover import RotateAuthorities, RotateMode
from tracker_raft.protocol.trackers import Status
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
)

ROTATE_S = 60.0
ASK_S = 2.0
PAUSE_S = 0.2
NOTICE_S = 3.0
"""How long a replacement of the authorities waits before it tells the caller which trackers are
late."""

Progress = Callable[[str], object]


@checked_methods
class AuthorityCalls(BaseClient):
    """The calls that read and replace the cluster's certificate authorities."""

    def authorities(self, *, deadline_s: Duration | None = None) -> AuthorityState:
        """Return the certificate authorities of the cluster, as one tracker knows them. Raises
        :class:`Unsupported` if the cluster has no identity."""
        operation = Status()
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, authority_state)

    def rotate_authorities(
        self,
        mode: RotateMode | str = RotateMode.BEGIN,
        *,
        deadline_s: Duration = ROTATE_S,
        progress: Progress | None = None,
    ) -> AuthorityState:
        """Replace the authorities. Returns once all trackers that answer do what ``mode`` says.

        Raises :class:`Unavailable` if that takes longer; the trackers continue. Raises
        :class:`Conflict` if it cannot begin.
        """
        deadline, report = self._deadline(deadline_s), progress or (lambda text: None)
        known = self.authorities(deadline_s=deadline_s)
        # Another replacement may be under way. Without NOW, this call waits for the end of that.
        before = {RotateMode.NOW: known.id, RotateMode.BEGIN: known.in_use}.get(RotateMode(mode))
        self.call(RotateAuthorities(str(mode)), deadline_s=deadline_s)
        report("made new authorities" if mode != RotateMode.FINISH else "ends the old authorities")
        soon, reported = self._deadline(NOTICE_S), tuple[str, ...]()
        while True:
            state = self.authorities(deadline_s=deadline_s)
            if soon.over and state.lacking not in ((), reported):
                reported = state.lacking
                report(f"waiting for {', '.join(reported)} to get them")
            if state.id != before and not state.lacking and self._all_use(state.id, mode):
                return self.authorities(deadline_s=deadline_s)  # `state` may be from before that
            if deadline.left_s() <= PAUSE_S:
                who = ", ".join(state.lacking) or "some trackers"
                raise Unavailable(
                    f"{who} did not get the new authorities in time. They get them once they run "
                    f"and are connected. Remove a tracker that is gone for good"
                )
            self._requester.pause(PAUSE_S)

    def _all_use(self, wanted: str, mode: RotateMode | str) -> bool:
        """Return whether all trackers that answer use the authorities with the id ``wanted``. The
        other trackers follow when they are back."""
        for address in self._requester.rotation.addresses:
            try:
                body = self._requester.ask(address, Status(), self._deadline(ASK_S)).body
                found = body["authorities"]
            except P2PError, KeyError:
                continue
            if found["id"] != wanted or (mode != RotateMode.BEGIN and found["earlier"]):
                return False
        return True


def authority_state(body: Mapping[str, Any]) -> AuthorityState:
    """Decode the state of the certificate authorities from a reply to ``status``. Raises
    :class:`Unsupported` if the cluster has no identity."""
    found = body.get("authorities")
    if found is None:
        raise Unsupported("this cluster has no identity, so no authorities")
    own, ends, last = str(found["id"]), str(found["ends"]), found["rollover"]
    if last is None:
        return AuthorityState(own, ends, in_use=own)
    left_s = None if last["ends_ms"] is None else decode_key(last, "ends_ms", Seconds)
    lacking = tuple(map(str, last["lacking"]))
    return AuthorityState(str(last["id"]), ends, lacking, left_s, int(last["clients"] or 0), own)
