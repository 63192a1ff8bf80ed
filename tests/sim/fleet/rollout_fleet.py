"""A fleet at the present cluster version whose hosts run one model, and what its operator does."""

from __future__ import annotations

from tests.sim.fleet.promises import Promise
from tests.sim.fleet.rollout_checks import NAME, RolloutChecks
from tests.sim.fleet.servers import SwitchFleet
from tracker_raft.versions import NEWEST

SETTLE_S = 900.0
"""A command may hang, and then a host may wait for its longest pause."""


class RolloutFleet(SwitchFleet):
    VERSION, CHECKS = NEWEST, RolloutChecks
    LIMIT_S = 120.0

    def __init__(self, directory):
        super().__init__(directory)
        self.placements: dict[str, int] = {}
        """The number of copies by selector; 0: all hosts that match."""
        self.limit: int | str | None = None
        self.drained: set[str] = set()
        self.skipped: set[str] = set()

    def settle(self, seconds=SETTLE_S, promise=Promise.FINISHES):
        super().settle(seconds, promise)

    def rollout(self):
        return self.operator.rollout(NAME)

    def serving(self, content=None):
        """The hosts whose servers run this version, or any."""
        found = {host: host.server.serves.get(NAME) for host in self.hosts.values() if host.server}
        return [host for host, one in found.items() if one and content in (None, one)]

    # -- the operator -----------------------------------------------------------------------------

    def place(self, at_once=None, on="", copies=0):
        self.operator.place(
            NAME, **{"on": on} if on else {}, copies=copies or None, at_once=at_once
        )
        self.placements[on], self.limit = copies, at_once or self.limit

    def unplace(self, on):
        self.operator.unplace(NAME, on)
        del self.placements[on]
        self.checks.may_lose_links()

    def preheat(self, reference, on=""):
        self.operator.place(reference, **{"on": on} if on else {}, ttl_s="1d", fetch_only=True)

    def release(self, failure=None):
        content = super().release("m", failure)
        self.checks.after_push()
        return content

    def retry(self):
        return super().retry(NAME)

    def undo(self):
        """As ``rollout --undo``, without the wait. Returns the content, or None."""
        if not (version := self.rollout().undo):
            return None
        self.tag(f"m@v{version}")
        return self.versions[f"m@v{version}"].content

    def skip(self, peer):
        self.operator.skip_host(NAME, peer)
        self.skipped.add(peer)

    def drain(self, host, undo=False):
        self.operator.drain(host.peer, undo=undo)
        (self.drained.discard if undo else self.drained.add)(host.peer)

    def relabel(self, host, zone):
        host.zone = zone
        self.checks.may_lose_links(host)
        if host.is_up:
            host.core.heartbeat.relabel({"zone": zone})

    def remove(self, versioned):
        self.operator.remove(versioned)
        self.checks.begin_rollout(NAME)
        self.tags = {tag: one for tag, one in self.tags.items() if one != versioned}
