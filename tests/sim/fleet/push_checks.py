"""What must hold for pushes. It looks at a name as a reader does, after each log entry."""

from __future__ import annotations

from typing import NamedTuple

import msgpack

from tests.sim.fleet.promises import Promise, require
from tracker_raft.errors import NotFound, OutcomeUnknown
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.fleet.protocol.staging import EndStage, Stage

NAME = "m"
"""What all simulated publishers push."""
BARE = ""


class Seen(NamedTuple):
    references: dict[str, bytes]
    """The content of each tag, and of :data:`BARE`."""
    versions: dict[int, bytes]


class PushChecks:
    def __init__(self, fleet):
        self._fleet = fleet
        self.seen = Seen({}, {})
        self.committed: list[bytes] = []
        self.versions_kept = 100
        self._places: dict[bytes, float] = {}
        """By content: when its push began. A retry keeps that time."""
        self._unfinished: set[bytes] = set()
        self._owners: dict[str, float] = {}
        """By reference: when the push began that set it."""
        self._committers, self._refused = set(), set()

    def _follow(self, push, operation):
        """Trackers can tell a retry once a stage has arrived, until a commit is confirmed."""
        if isinstance(operation, Stage):
            if push.anew or push.content not in self._unfinished:
                self._places[push.content] = push.began_s
            self._unfinished.add(push.content)
        elif isinstance(operation, EndStage) and operation.finished:
            self._unfinished.discard(push.content)

    def _look(self):
        reader = self._fleet.operator
        try:
            newest = reader.lookup(NAME)
        except NotFound:
            return Seen({}, {})
        versions = {one.version: bytes(one.content) for one in reader.versions(NAME)}
        tagged = {tag: versions[number] for tag, number in dict(newest.tags).items()}
        return Seen({BARE: bytes(newest.content), **tagged}, versions)

    def after_entry(self, operation):
        before, now = self.seen, self._look()
        self.seen, push = now, self._fleet.sender_of(operation)
        if push is not None:
            self._follow(push, operation)
        if now == before:
            return
        self._check_retention(before, now, push)
        require(push and push.commits(operation), Promise.STAGED, f"{operation} changed the name")
        self._check_whole(now, push)
        place = self._places[push.content]
        for reference, _ in now.references.items() - before.references.items():
            said = f"{push} took {reference or 'the bare name'} from a push that began later"
            require(self._owners.get(reference, place) <= place, Promise.ORDER, said)
            self._owners[reference] = place
        self.committed.append(push.content)
        self._committers.add(push)
        self._check_refused(push)

    def _check_retention(self, before, now, push):
        left = [
            one for one in now.versions.values() if one in (*self.committed, push and push.content)
        ]
        if dropped := before.versions.keys() - now.versions.keys():
            said = f"v{min(dropped)} was dropped, and {len(left)} complete versions are left"
            require(len(left) >= self.versions_kept, Promise.STAGED, said)

    def _check_whole(self, now, push):
        version = self._fleet.contents[push.content]
        held = sum(host.holds(version) for host in self._fleet.hosts.values())
        require(held >= (push.copies or 1), Promise.WHOLE, f"{push} committed with {held} copies")
        for tag in push.tags:
            is_moved = now.references.get(tag) == push.content
            require(is_moved, Promise.WHOLE, f"{push} committed without its tag {tag}")

    def ended(self, push):
        """What it tells its user is true."""
        if push.pushed is not None:
            is_there = push.content in self.committed
            require(is_there, Promise.TRUE, f"{push} succeeded, and nothing was committed")
        elif not isinstance(push.error, OutcomeUnknown):
            self._refused.add(push)
            self._check_refused(push)

    def _check_refused(self, push):
        is_wrong = push in self._refused and push in self._committers
        require(not is_wrong, Promise.TRUE, f"{push} committed, and said: {push.error}")

    def leftovers(self):
        """What still alarms, retries or takes room for versions that were never committed."""
        fleet = self._fleet
        given_up = {one.content for one in fleet.pushes} - {*self.committed}
        for one in fleet.operator.missing_copies():
            if one.version not in self.seen.versions:
                yield f"v{one.version} lacks copies"
        for peer, host in fleet.hosts.items():
            if given_up & AgentClient(fleet.operator).held_copies(peer).needed:
                yield f"{peer} may not evict it"
            assigned = msgpack.packb(fleet.trackers.run(AwaitAssignments(peer)))
            if any(content in assigned for content in given_up):
                yield f"it is still assigned to {peer}"
            if given_up & host.transfers.fetching:
                yield f"{peer} still fetches it"
