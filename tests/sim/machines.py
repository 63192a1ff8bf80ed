"""Machines whose settings and directories an operator can change: simulated nodes that start as a
tracker does, from their options and from what their directory has stored."""

from __future__ import annotations

from copy import replace
from dataclasses import dataclass, field

from tests.sim.cluster import SimCluster, SimNode
from tests.sim.disk import SimDisk
from tests.sim.network import SimLinks
from tests.sim.world import Process
from tracker_raft.config import Member, NodeConfig
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.membership.known_identities import KnownIdentities
from tracker_raft.raft.membership.refusals import Refusal
from tracker_raft.raft.startup.load import LoadedState
from tracker_raft.raft.startup.stored_members import StoredMembers


@dataclass(frozen=True, slots=True)
class Options:
    """What a tracker is started with."""

    members: tuple[str, ...] = ()
    """The ids that it lists beside its own."""
    join: tuple[str, ...] = ()
    """The trackers that its token or ``--join`` names."""
    secret: str = ""
    found: bool = True


@dataclass(eq=False, slots=True)
class DataDirectory:
    """A directory, which an operator can put aside, empty, or mount on another machine."""

    disk: SimDisk
    storage_id: str
    node: str
    """The machine for which it was made."""
    authority: str | None = None
    """Whose certificate it has. It is None before the first start, and empty without identity."""
    writes: set[int] = field(default_factory=set)
    """The writes that it was seen to apply."""
    met: dict[str, str] = field(default_factory=dict)
    partners: set[DataDirectory] = field(default_factory=set)
    """The directories that it was linked with."""
    voters: tuple[str, ...] = ()

    @property
    def history(self) -> int | None:
        """The oracle's name for its history: the first write that it has applied."""
        return min(self.writes, default=None)


class Met:
    """The stored storage ids of the founders, in the form that the simulated links use."""

    def __init__(self, known: KnownIdentities) -> None:
        self._known = known

    def get(self, node: str, default: str = "") -> str:
        return self._known.storage_ids.get(node, default)

    def setdefault(self, node: str, storage_id: str) -> str:
        try:
            self._known.check(node, storage_id)
        except BadRequest:
            return self.get(node)
        return storage_id


class CertifiedLinks(SimLinks):
    """Links that need a certificate of their authority. A node that waits to join trusts only the
    nodes that its settings name, and with a secret the members that call it."""

    authority: str | None = None
    is_displaced = False
    """Whether its tracker has stopped serving clients."""

    def _called_by(self, hello: NodeHello) -> None:
        assert self.allowed is not None
        if self.allowed.outdates_list(hello, self.hints):
            self.hints.append(hello.node)
            self.allow(self.allowed)
        self.owner.called_by(hello)
        self.is_displaced |= self.owner.is_displaced_by(hello)

    def judge(self, hello: NodeHello) -> Refusal | None:
        other = self.network.nodes.get(hello.node)
        assert self.allowed is not None
        if isinstance(other, CertifiedLinks) and other.authority != self.authority:
            return Refusal("a certificate of another cluster")
        if self.authority and other is not None and self.node in other.others:
            self.network.world.after(
                0.0, self.process, self._called_by, other.owner.introduced(hello)
            )
        is_named = hello.node in self.hints or self.allowed.is_shown(hello.node, hello.storage_id)
        if self.allowed.joining and not is_named:
            return Refusal("its settings do not name that node")
        return super().judge(hello)

    def report_problem(self, node: str, reason: str) -> None:
        """Ignore it: the oracle judges what comes of another log."""


class Machine(SimNode):
    """A node with options and a directory. ``refusal`` says why its last start was refused."""

    is_upgraded = False
    """Whether it stores no history, so that each start finds a directory of an older release."""

    def __init__(self, cluster: SimCluster, node: str, *, secure: bool) -> None:
        super().__init__(cluster, node)
        self.secure = secure
        self.options = Options()
        self.refusal = ""
        self.mount(None)

    @property
    def storage_id(self) -> str:
        return self.directory.storage_id

    def mount(self, directory: DataDirectory | None) -> None:
        """Stop the tracker, and give the machine this directory, or an empty one."""
        self.kill()
        self.storage_ids += 1
        storage_id = f"birth {self.storage_ids} of {self.node}"
        empty = DataDirectory(SimDisk(self.cluster.world), storage_id, self.node)
        self.directory = directory or empty
        self.disk, self.journal = self.directory.disk, None
        self.removed, self.fatal, self.refusal = False, None, ""

    def _build(self, process: Process) -> None:
        self.refusal = ""
        try:
            super()._build(process)
        except LocalError as error:
            self.refusal = error.message
            process.kill()

    def _config(self, recovered: LoadedState) -> NodeConfig:
        options, plain = self.options, self.cluster.config_of(self.node, (self.node,))
        named = sorted({self.node, *options.members, *options.join})
        members = tuple(Member(node, plain.raft_bind) for node in named)
        config = replace(
            plain, members=members, joining=bool(options.join), may_found=options.found
        )
        stored = StoredMembers(self.disk, recovered)
        self._known, self.history = stored.known, None if self.is_upgraded else stored.history
        config = stored.applied_to(replace(config, by_secret=bool(options.secret)))
        self._certify()
        return config

    def _certify(self) -> None:
        """Give a new directory its certificate: from the secret, from the cluster that it joins, or
        of a new cluster."""
        if self.directory.authority is not None:
            return
        options, machines = self.options, self.cluster.nodes
        found = (machines[node].directory.authority for node in options.join if node != self.node)
        joined = next(filter(None, found), "")
        is_first = self.secure and not (options.join or set(options.members) - {self.node})
        self.directory.authority = options.secret or joined or (self.storage_id if is_first else "")

    def _links(self, process: Process, me: NodeHello) -> SimLinks:
        links = CertifiedLinks(self.cluster.network, process, self.runs, me, Met(self._known))
        links.authority = self.directory.authority
        return links
