"""The operator as a source of faults: lists of members, tokens and directories are changed at
random, and the trackers start in any order.

What must never happen is checked all the time: trackers with different histories act as one
cluster, a directory loses writes to a stranger's log, or a client takes another founding for the
one that it knows. What must succeed is checked at the end: the operator puts the directories of one
cluster back, leaves the last edits in the options, and follows the advice of each refusal. That
cluster must then work, with all its writes and for its client.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from copy import replace
from functools import partial

from tests.sim.cluster import SimCluster
from tests.sim.machines import DataDirectory, Machine, Options
from tests.sim.operations import PIECE_BYTES, content_of
from tests.sim.run import library_globals
from tests.sim.violations import Rule, Violation
from tests.sim.world import World
from tracker_raft.errors import P2PError
from tracker_raft.identity.known_founding import KnownFounding
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.sessions import OpenSession
from tracker_raft.raft.proposals.pending import opened
from tracker_raft.raft.reconfiguration.history_keeper import MEMBERS_WAIT_S
from tracker_raft.versions import NEWEST

IDS = ("n1", "n2", "n3", "n4", "n5")
MODES = ("lists", "tokens", "secret")
STEPS = 7
LOOK_S = 0.05
SETTLE_S = 1.0
PATIENCE_S = 10.0


class NotPromised(Exception):
    """The run has met an exception of "Not promised", so it proves nothing from here on."""


class Site:
    """Five machines, their operator, and the oracle. ``story`` has what the operator did."""

    def __init__(self, seed: int, mode: str) -> None:
        self.world = World(seed)
        self.random = self.world.random
        self.mode = mode
        self.cluster = SimCluster(self.world, [])
        self.cluster.network.version = NEWEST
        self.machines = {one: Machine(self.cluster, one, secure=mode == "tokens") for one in IDS}
        self.cluster.nodes.update(self.machines)
        self.shelf: list[DataDirectory] = []
        self.written = 0
        self.acknowledged: dict[int, DataDirectory] = {}
        """The leader's directory for each acknowledged write."""
        self.story: list[str] = []
        self._histories: set[int] = set()
        self.clients: dict[int, KnownFounding] = {}
        """A client of each history, which keeps running and tries every tracker."""

    # -- time, and the oracle's first half ---------------------------------------------------------

    def until(self, condition: Callable[[], object], limit_s: float = PATIENCE_S) -> bool:
        end_s = self.world.now_s + limit_s
        while not condition() and self.world.now_s < end_s:
            self.world.run_until(self.world.now_s + LOOK_S)
            self._look()
        return bool(condition())

    def wait(self, seconds: float) -> None:
        self.until(lambda: False, seconds)

    def running(self) -> list[Machine]:
        return [one for one in self.machines.values() if one.replica is not None]

    def _look(self) -> None:
        for where, error in self.cluster.defects:
            raise Violation(Rule.EXCEPTION, f"{where}: {error!r}") from error
        for one in self.running():
            self._note_links(one)
        for one in self.running():
            self._note_writes(one)
            self._try_clients(one)
        for one in self.running():
            leader = self.machines.get(one.replica.leader or "")
            if leader is not None and leader.replica is not None:
                self._compare(one, leader)

    def _note_links(self, one: Machine) -> None:
        own = one.directory
        own.voters = one.replica.membership.in_force.voters
        for node in one.links.connected:
            other = self.machines[node]
            if other.replica is None or other.directory in own.partners:
                continue
            own.partners.add(other.directory)
            own.met.setdefault(node, other.storage_id)
            knows_another = (it.met.get(node, other.storage_id) for it in own.partners)
            is_emptied = any(found != other.storage_id for found in knows_another)
            is_founder = not one.replica.membership.index and not other.directory.writes
            if is_emptied and is_founder and own.writes:
                raise NotPromised(f"{one.node} never met {node}, and accepts its empty directory")

    def _note_writes(self, one: Machine) -> None:
        own = one.directory
        applied = {int(record.name) for record in one.replica.machine.records()}
        if applied and own.history not in (None, min(applied)):
            raise Violation(
                Rule.TWO_HISTORIES, f"{one.node} had the writes {own.writes}, and now has {applied}"
            )
        if applied and min(applied) not in self._histories:
            self._histories.add(min(applied))
            self._check_founding(one)
        own.writes |= applied

    def _try_clients(self, one: Machine) -> None:
        founding, own = one.replica.machine.founding, one.directory.history
        if founding is None or own is None:
            return
        self.clients.setdefault(own, KnownFounding())
        for history, client in self.clients.items():
            if (client.id or history == own) and client.accepts(founding) != (history == own):
                raise Violation(
                    Rule.OTHER_FOUNDING, f"the client of write {history}, at {one.node} with {own}"
                )

    def _check_founding(self, one: Machine) -> None:
        """With a secret, the first tracker with a write has met all voters, while they had none."""
        directory = one.directory
        blank = {it.node for it in (directory, *directory.partners) if not it.writes}
        if self.mode == "secret" and not blank >= set(directory.voters):
            raise Violation(Rule.SECOND_FOUNDING, f"{one.node} has met only {blank}")

    def _compare(self, one: Machine, leader: Machine) -> None:
        histories = {one.directory.history, leader.directory.history} - {None}
        if len(histories) > 1:
            raise Violation(
                Rule.TWO_HISTORIES,
                f"{one.node} with the writes {one.directory.writes} follows {leader.node} with "
                f"{leader.directory.writes}",
            )
        own, theirs = one.replica.machine, leader.replica.machine
        if own.applied == theirs.applied > 1 and own.state_hash != theirs.state_hash:
            raise Violation(
                Rule.TWO_HISTORIES, f"{one.node} and {leader.node} differ at entry {own.applied}"
            )

    def leaders(self) -> list[Machine]:
        return [one for one in self.running() if one.replica.engine.leads]

    def write(self, leader: Machine) -> int:
        self.written += 1
        number, directory = self.written, leader.directory
        publish = Publish(str(number), content_of(str(number)), 1, 100, PIECE_BYTES)

        def send(packed: bytes, done: Callable[..., None]) -> None:
            if leader.replica is not None:
                self._call(leader, leader.replica.submit, packed, leader.process.time() + 1, done)

        def has_session(reply, at) -> None:
            if session := opened(reply).get("ok", {}).get("session"):
                packed = pack_operation(session, 1, 1, publish.to_wire())
                self.world.after(0.0, None, send, packed, published)

        def published(reply, at) -> None:
            if "ok" in opened(reply):
                self.acknowledged[number] = directory

        send(pack_operation(0, 0, 0, OpenSession().to_wire()), has_session)
        return number

    def _call(self, leader: Machine, work: Callable[..., object], *args: object) -> None:
        with suppress(P2PError):
            leader.process.run(work, *args)

    # -- what the operator does --------------------------------------------------------------------

    def some(self, least: int = 1) -> list[Machine]:
        count = self.random.randint(least, len(IDS) if self.random.random() < 0.3 else 3)
        return [self.machines[node] for node in self.random.sample(IDS, count)]

    def restart(self, machines: list[Machine]) -> None:
        """Restart these trackers in any order, one by one or after all have stopped."""
        if self.random.random() < 0.5:
            for one in machines:
                one.kill()
        for one in self.random.sample(machines, len(machines)):
            one.kill()
            one.start()
            self.story.append(f"  {one.node} starts with {one.options}: {one.refusal or 'runs'}")
            self.wait(self.random.choice((0.0, 0.0, 0.1, SETTLE_S)))

    def found(self) -> None:
        """Set up a new cluster, as the guide says. The machines' directories go on the shelf."""
        machines = self.some()
        if (leaders := self.leaders()) and self.random.random() < 0.6:  # the same ids again
            machines = [self.machines[node] for node in leaders[0].directory.voters]
            self.random.shuffle(machines)
        ids = tuple(sorted(one.node for one in machines))
        secret = f"secret {self.random.randrange(2)}" if self.mode == "secret" else ""
        if self.mode != "tokens" and len(machines) > 2 and self.random.random() < 0.6:
            machines.pop().kill()  # it is late, and keeps what it has
        for one in machines:
            self._shelve(one, None)
            one.options = Options(members=() if self.mode == "tokens" else ids, secret=secret)
        if self.mode != "tokens":
            self.restart(machines)
            self.wait(MEMBERS_WAIT_S if secret and len(ids) == 1 else 0.0)
            return
        self.restart(machines[:1])
        self.wait(SETTLE_S)
        for one in machines[1:]:
            self.add(one, machines[0])

    def grow(self) -> None:
        if leaders := self.leaders():
            leader = self.random.choice(leaders)
            members = leader.replica.membership.in_force.nodes
            if spare := [node for node in IDS if node not in members]:
                self.add(self.machines[self.random.choice(spare)], leader)

    def edit_lists(self) -> None:
        """Give some trackers a longer, a shorter or a disjoint list."""
        machines = self.some()
        if (leaders := self.leaders()) and self.random.random() < 0.5:
            voters = self.random.choice(leaders).directory.voters
            machines += [self.machines[one] for one in voters if self.machines[one] not in machines]
        ids = {one.node for one in machines}
        if self.random.random() < 0.3:
            ids = set(self.random.sample(IDS, self.random.randint(0, len(IDS))))
        secret = self.random.choice([one.options.secret for one in machines])
        if self.mode == "secret":
            secret = secret or "secret 0"
        for one in machines:
            one.options = Options(members=tuple(sorted(ids)), secret=secret)
        self.restart(machines)

    def add_token(self) -> None:
        """Give some trackers the token of a running one, which may be of another cluster."""
        if running := self.running():
            source = self.random.choice(running)
            machines = [source] if self.random.random() < 0.5 else self.some()
            for one in machines:
                one.options = Options(join=source.directory.voters or (source.node,))
            self.restart(machines)

    def remove_token(self) -> None:
        machines = [one for one in self.machines.values() if one.options.join]
        for one in machines:
            one.options = replace(one.options, join=())
        self.restart(machines)

    def empty(self) -> None:
        machines = self.some()
        for one in machines:
            self._shelve(one, None)
        self.restart(machines)

    def lose_all_volumes(self) -> None:
        """All members start without their directories, perhaps told that the cluster exists."""
        if not (leaders := self.leaders()):
            return
        voters, secret = leaders[0].directory.voters, leaders[0].options.secret
        machines, found = [self.machines[node] for node in voters], self.random.random() < 0.5
        for one in machines:
            self._shelve(one, None)
            one.options = Options(members=voters, secret=secret, found=found)
        self.restart(machines)
        self.wait(MEMBERS_WAIT_S + SETTLE_S)
        if not found and any(one.replica.machine.founding for one in machines):
            raise Violation(Rule.SECOND_FOUNDING, f"{voters} found a cluster against the options")

    def keep_first_list(self) -> None:
        """A member starts without its directory and with a list of itself, while the others run or
        before they do. It must serve no cluster of its own once they have a leader."""
        large = [one for one in self.leaders() if len(one.directory.voters) > 2]
        if not large or not large[0].directory.authority:
            return
        leader, is_late = large[0], self.random.random() < 0.5
        members = [self.machines[node] for node in leader.directory.voters]
        first = members.pop(self.random.randrange(len(members)))
        secret, founding = leader.directory.authority, leader.replica.machine.founding
        for one in members if is_late else ():
            one.kill()
        self._shelve(first, None)
        first.options = Options(secret=secret)
        self.restart([first])
        self.wait(MEMBERS_WAIT_S + SETTLE_S)
        if is_late:
            self.restart(members)
            self.wait(MEMBERS_WAIT_S)
        own = first.replica.machine.founding
        is_led = any(one.replica.machine.founding == founding for one in self.leaders())
        if is_led and own not in (None, founding) and not (is_late and first.links.is_displaced):
            raise Violation(Rule.SECOND_FOUNDING, f"{first.node} serves a cluster of its own")

    def put_back(self) -> None:
        """Mount a directory from the shelf, which may be of another cluster or another tracker."""
        if self.shelf:
            directory = self.shelf.pop(self.random.randrange(len(self.shelf)))
            node = directory.node if self.random.random() < 0.8 else self.random.choice(IDS)
            if not directory.disk.names():
                node = directory.node
            self._shelve(self.machines[node], directory)
            self.restart([self.machines[node]])

    def stop(self) -> None:
        for one in self.some():
            one.kill()

    def start_all(self) -> None:
        self.restart([one for one in self.machines.values() if one.directory.disk.names()])

    def _shelve(self, one: Machine, directory: DataDirectory | None) -> None:
        if one.directory.disk.names():
            self.shelf.append(one.directory)
        one.mount(directory)

    def add(self, one: Machine, member: Machine) -> None:
        self._start_empty(one, member)
        self.until(partial(self._is_added, one, member), 3 * SETTLE_S)

    def _start_empty(self, one: Machine, member: Machine) -> None:
        """Start ``one`` with an empty directory, so that it waits for the cluster of ``member``."""
        voters, secret = member.directory.voters, member.directory.authority or ""
        self._shelve(one, None)
        one.options, one.directory.authority = Options(join=voters), secret
        if secret.startswith("secret"):
            one.options = Options(members=tuple(sorted({one.node, *voters})), secret=secret)
        one.start()
        self.story.append(f"  {one.node} is added with {one.options}")

    def _is_added(self, one: Machine, member: Machine) -> bool:
        """Take the next step of 'replace-node', and return whether ``one`` votes."""
        leader = self.machines.get(member.replica.leader or "") if member.replica else None
        if leader is None or leader.replica is None or one.replica is None:
            return False
        replica, deadline_s = leader.replica, leader.process.time() + 1
        held = replica.membership.in_force.member(one.node)
        if held is None:
            facts = one.node, one.storage_id, one.raft, one.raft
            self._call(leader, replica.add_member, *facts, deadline_s, lambda *_: None)
        elif held.storage_id != one.storage_id and not leader.links.linked(one.node):
            self._call(leader, replica.remove_member, one.node, deadline_s, lambda *_: None)
        return one.replica.membership.votes and replica.membership.is_settled

    def make_mistakes(self) -> None:
        actions = [self.found, self.found, self.grow, self.edit_lists, self.edit_lists, self.empty]
        actions += [self.put_back, self.put_back, self.stop, self.start_all]
        by_secret = [self.lose_all_volumes, self.keep_first_list]
        actions += by_secret if self.mode == "secret" else [self.add_token, self.remove_token]
        for action in (self.found, *self.random.choices(actions, k=self.random.randint(1, STEPS))):
            self.story.append(action.__name__)
            action()
            self.wait(SETTLE_S)
            for leader in self.leaders():
                self.story.append(f"  {leader.node} writes {self.write(leader)}")
            self.wait(0.2)

    # -- the oracle's second half ------------------------------------------------------------------

    def repair(self) -> bool:
        """Make one cluster work again by the advice of the refusals. Return False if no cluster has
        a majority of its directories left."""
        directories = [*self.shelf, *(one.directory for one in self.machines.values())]
        histories = sorted({one.history for one in directories} - {None})
        for history in self.random.sample(histories, len(histories)):
            own = [one for one in directories if one.history == history]
            newest = {one.node: one for one in sorted(own, key=lambda one: max(one.writes))}
            voters = max(own, key=lambda one: max(one.writes)).voters
            kept = [newest[node] for node in voters if node in newest]
            if all(one.voters == voters for one in kept) and 2 * len(kept) > len(voters):
                self._repair(history, kept, voters)
                return True
        return False

    def _repair(self, history: int, kept: list[DataDirectory], voters: tuple[str, ...]) -> None:
        self.story.append(f"repairs the cluster of write {history}: {voters}")
        machines = [self.machines[directory.node] for directory in kept]
        for one in self.machines.values():
            if one.directory.node != one.node or one.directory.history == history:
                one.mount(None)
        for one, directory in zip(machines, kept, strict=True):
            one.mount(directory)
        self.restart(machines)
        for one in machines:
            if one.refusal:
                self._follow_advice(one, voters)
        if not self.until(lambda: set(self.leaders()) & set(machines)):
            raise Violation(Rule.NO_PROGRESS, f"{voters} elect no leader")
        lost = [self.machines[node] for node in voters if self.machines[node] not in machines]
        for one in lost:
            self._start_empty(one, machines[0])
        for one in lost:
            if not self.until(partial(self._is_added, one, machines[0])):
                raise Violation(Rule.NO_REMEDY, f"{one.node} cannot be replaced")
        machines = [self.machines[node] for node in voters]
        wanted = {n for n, leader in self.acknowledged.items() if leader.history == history}
        self.until(lambda: set(self.leaders()) & set(machines))
        wanted |= {self.write(one) for one in self.leaders() if one in machines}
        if not self.until(lambda: all(wanted <= one.directory.writes for one in machines)):
            found = {one.node: one.directory.writes for one in machines}
            raise Violation(Rule.NO_PROGRESS, f"expected the writes {wanted}, found {found}")

    def _follow_advice(self, one: Machine, voters: tuple[str, ...]) -> None:
        if "Start it as before" in one.refusal:
            one.options = Options(secret=one.options.secret)
        elif "Start it with --join" in one.refusal:
            one.options = Options(join=voters)
        else:
            raise Violation(Rule.NO_REMEDY, f"{one.node}: {one.refusal}")
        self.restart([one])
        if one.refusal:
            raise Violation(Rule.NO_REMEDY, f"{one.node}, after the advice: {one.refusal}")


def play(seed: int, mode: str | None = None) -> str:
    """Play one seed, and return how far it came: ``repaired``, ``lost`` or ``not promised``. Raises
    :class:`Violation`, with the operator's story as a note."""
    with library_globals():
        site = Site(seed, mode or MODES[seed % len(MODES)])
        try:
            site.make_mistakes()
            return "repaired" if site.repair() else "lost"
        except NotPromised:
            return "not promised"
        except Violation as violation:
            violation.add_note("\n".join([f"seed {seed}, with {site.mode}:", *site.story]))
            raise
