"""What must hold after every event of a run.

One leader a term; an index once committed keeps its term and bytes; nothing is applied that is not
committed; replicas that applied the same index have the same state hash; nothing raises inside of a
tracker. What must hold of the whole run: :mod:`tests.sim.history`.
"""

from __future__ import annotations

from tests.sim.admissions import Admissions
from tests.sim.cluster import SimCluster, SimNode
from tests.sim.history import Acknowledged, History
from tests.sim.members import Changes
from tests.sim.steadiness import Steadiness
from tests.sim.violations import Rule, Violation
from tracker_raft.raft.engine.engine import Engine, Role
from tracker_raft.raft.log.journal import NO_OP
from tracker_raft.raft.replica import Replica


def is_leading(node: SimNode) -> bool:
    """Whether it takes itself for the leader."""
    return node.replica is not None and node.replica.engine.role is Role.LEADER


class Watch:
    """Looks at a cluster after every event."""

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        self.leaders: dict[int, str] = {}
        self.committed: dict[int, tuple[int, bytes]] = {}
        self.hashes: dict[int, str] = {}
        self.committed_s: dict[int, float] = {}
        """When an index was first seen committed."""
        self.history = History()
        self.changes = Changes(tuple(cluster.ids))
        self.admissions: Admissions | None = None
        """Who was let in and shut out, if that is simulated."""
        self.bound: dict[str, bytes] = {}
        """Names that clients bound to an origin: :class:`tests.sim.origins.OriginReader`."""
        self.elections = 0
        self.steadiness = Steadiness(cluster)
        self._newest = 1
        """The newest index that anybody committed."""
        self._votes: dict[str, tuple[int, int, str | None]] = {}
        """(run, term, whom it voted for) of each node."""
        self._looked: dict[str, tuple[int, int, int]] = {}
        """(run, commit, applied) of each node when it was looked at last."""
        self._states: dict[str, tuple[object, ...]] = {}
        """The same, with its role, term, vote and members."""

    @property
    def acknowledged(self) -> list[Acknowledged]:
        return self.history.acknowledged

    def look(self) -> None:
        """After an event only nodes whose processes ran can have changed."""
        if self.cluster.defects:
            where, error = self.cluster.defects[0]
            if isinstance(error, Violation):
                raise error
            raise Violation(Rule.EXCEPTION, f"{where}: {error!r}") from error
        if problem := self.steadiness.look():
            raise Violation(Rule.DEPOSED, problem)
        ran = self.cluster.world.ran
        while ran:
            node = self.cluster.nodes[ran.popitem()[0]]
            if node.replica is None or node.process is None or not node.process.alive:
                continue
            engine, placed = node.replica.engine, node.replica.membership._placed
            role, term, voted_for = engine.role, engine.raftCurrentTerm, engine.voted_for
            commit, applied = engine.raftCommitIndex, node.replica.machine.applied
            state = (node.runs, role, term, voted_for, commit, applied, *placed)
            if self._states.get(node.node) == state:
                continue  # all that follows is about these
            self._states[node.node] = state
            if role is Role.LEADER:
                self._leader(node.node, term)
            self._vote(node, engine)
            self.changes.look(node, node.replica)
            if self._looked.get(node.node) == (node.runs, commit, applied):
                continue
            if applied > commit:
                raise Violation(
                    Rule.APPLIED_UNCOMMITTED, f"{node.node} applied {applied}, committed {commit}"
                )
            run, before, applied_before = self._looked.get(node.node, (0, 0, 0))
            if run != node.runs:  # a new process learns the commit index from a leader
                before = applied_before = 0
            if applied < applied_before:
                raise Violation(
                    Rule.WENT_BACK, f"{node.node} had applied {applied_before}, now {applied}"
                )
            journal = node.replica.journal
            if journal.durable_index > journal.last_index:
                raise Violation(
                    Rule.DURABLE_LOST,
                    f"{node.node} takes entry {journal.durable_index} for durable, its log ends at "
                    f"{journal.last_index}",
                )
            if commit < before or journal.last_index < commit:
                raise Violation(
                    Rule.LOG_TOO_SHORT,
                    f"{node.node} had committed {before}, its log ends at {journal.last_index}",
                )
            if commit > self._newest:
                self._check_majority(node, node.replica, commit)
            for index in range(
                max(before + 1 if before <= commit else 1, journal.first_index), commit + 1
            ):
                self._commits(node.node, index, journal[index - journal.first_index])
            if applied:
                self._hash(node.node, applied, node.replica.machine.state_hash)
                if self.admissions is not None:
                    same_members = self.changes.newest is None
                    self.admissions.look(node.replica.machine, same_members=same_members)
            self._looked[node.node] = (node.runs, commit, applied)

    def _check_majority(self, node: SimNode, replica: Replica, commit: int) -> None:
        """Whoever commits first has a majority of its voters behind it, on their disks."""
        self._newest = commit
        term = replica.journal.term_at(commit)
        voters = replica.membership._placed[-1].configuration.voters  # the newest of its log
        having = [one for one in voters if self.cluster.nodes[one].has_on_disk(commit, term or 0)]
        if 2 * len(having) <= len(voters):
            raise Violation(
                Rule.COMMITTED_BY_FEW,
                f"{node.node} committed {commit} of term {term}, on disk at {having} of {voters}",
            )

    def _vote(self, node: SimNode, engine: Engine) -> None:
        """One a term. A crash takes only what was not sent, unless it damages the disk."""
        run, term, voted = self._votes.get(node.node, (0, 0, None))
        if (run, term) != (node.runs, engine.raftCurrentTerm):
            run, term = node.runs, engine.raftCurrentTerm
            sent = {} if node.disk.damaged else self.cluster.network.votes
            voted = sent.get((node.storage_id, term))
        now = engine.voted_for or voted
        if voted not in (None, now):
            raise Violation(
                Rule.TWO_VOTES, f"{node.node} voted for {voted} in term {term}, then for {now}"
            )
        self._votes[node.node] = run, term, now

    def _leader(self, node: str, term: int) -> None:
        before = self.leaders.get(term)
        if before is None:
            self.elections += 1
            self.leaders[term] = node
            leading = [each for each in self.cluster.nodes.values() if is_leading(each)]
            if len(leading) > 1:
                self.cluster.world.counts["two nodes that lead in different terms"] += 1
        elif before != node:
            raise Violation(Rule.TWO_LEADERS, f"two leaders of term {term}: {before} and {node}")

    def _commits(self, node: str, index: int, entry: tuple[bytes, int, int]) -> None:
        command, at, term = entry
        if at != index:
            raise Violation(Rule.COMMITTED_TWICE, f"{node} has entry {at} at the place of {index}")
        if command == NO_OP and index in self.committed and self.committed[index][0] == term:
            return  # stands for the entry at the index of a snapshot
        before = self.committed.setdefault(index, (term, command))
        self.committed_s.setdefault(index, self.cluster.world.now_s)
        self.changes.note(index, command)
        if before != (term, command):
            raise Violation(
                Rule.COMMITTED_TWICE,
                f"{node} committed at index {index} term {term}, {len(command)} bytes; "
                f"term {before[0]}, {len(before[1])} bytes was committed there before",
            )

    def _hash(self, node: str, applied: int, state_hash: str) -> None:
        before = self.hashes.setdefault(applied, state_hash)
        if before != state_hash:
            raise Violation(
                Rule.OTHER_STATE, f"{node} has another state than others at index {applied}"
            )

    # -- at the end --------------------------------------------------------------------------------

    def unfinished(self) -> tuple[Rule, str] | None:
        """What has still to come after everything was healed, and what it breaks if it does not."""
        if problem := self.changes.unfinished(self.cluster):
            return problem
        replicas = [node.replica for node in self.cluster.nodes.values()]
        if self.admissions is None or self.changes.newest is not None:
            return None  # somebody who lost its directory may count as a member, and has no key
        for replica in replicas:
            last = None if replica is None else replica.machine.rollover.last
            if last is not None and not last.issued_ms and None not in replicas:
                return Rule.NO_PROGRESS, f"new authorities are not in use: {last}"
        return None

    def check_history(self) -> None:
        """Raises :class:`Violation`."""
        self.changes.check()
        if self.admissions is not None:  # first: whatever breaks here is another state, too
            replicas = [node.replica for node in self.cluster.nodes.values() if node.replica]
            machines = sorted((one.machine for one in replicas), key=lambda one: one.applied)
            self.admissions.check(self.committed, machines)
        self.history.check(self.committed, self.hashes, self.committed_s)
