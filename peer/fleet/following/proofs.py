"""Asks what the rollout of a reference has proved, for a subscriber that cannot take turns."""

from __future__ import annotations

from typing import Final

from peer.fleet.following.plan import Proof
from peer.following.options import LOG, FollowingPeer, FollowOptions
from peer.tasks import Cancel
from tracker_raft.client.transport.outages import NO_ANSWER, Outage, Trouble
from tracker_raft.errors import P2PError, Refused
from tracker_raft.fleet.protocol.releases import ReadProof
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import interrupted_by

ASK_S: Final = 3.0
TAKE_TURNS: Final = (
    "To take turns, run it beside an agent that has the reference placed: as the agent's user, or "
    "in its --server-group with P2P_AGENT=PATHS/@agent.sock. To follow the tag, pass fresh=True"
)


class Proofs:
    def __init__(self, peer: FollowingPeer, options: FollowOptions, outage: Outage) -> None:
        self.last = Proof()
        sources = peer.fetcher.sources
        self._client, self._host, self._options = sources.trackers, sources.host, options
        self._outage, self._apart = outage, Trouble(LOG, options.name)
        self._answered_s = time.monotonic()

    def look(self, obstacle: str, until: Cancel) -> bool:
        """Bring :attr:`last` up to date, and return False if no tracker has answered. ``obstacle``
        says why the subscriber takes no turns. Raises once the subscriber's deadline has passed."""
        options = self._options
        if options.fresh or options.offline or self._host.linked(options.name) is not None:
            self.last = Proof()  # the link of a stopped agent has had its turn
            return True
        try:
            with interrupted_by(until):
                found = self._client.call(ReadProof(options.name), deadline_s=ASK_S).body
        except Refused as error:
            if self.last.binds:
                self._apart.began(f"keeps its version, and keeps trying: {error}", error.code)
                return False
            found = {}  # otherwise the next look-up meets the same refusal
        except P2PError as error:
            if self.last.binds and isinstance(error, NO_ANSWER):
                if time.monotonic() - self._answered_s >= (options.deadline_s or float("inf")):
                    raise
                self._outage.failed(error)
            return False
        if self.last.binds:
            self._outage.answered()
        good = FileRecord.from_wire(found["last_good"]) if "last_good" in found else None
        self.last = Proof(bool(found.get("at_once")), bool(found.get("servers")), good)
        self._answered_s = time.monotonic()
        if self.last.is_paced and obstacle:
            self._warn(obstacle)
        return True

    def _warn(self, obstacle: str) -> None:
        loads = "No server takes turns, so it loads each version untested, and stops no rollout"
        if self.last.binds:
            loads = "It loads only the versions that the rollout has proved"
        text = f"hosts take turns (--at-once), but this subscriber cannot, because {obstacle}"
        self._apart.began(f"{text}. {loads}. {TAKE_TURNS}", self.last.binds)
