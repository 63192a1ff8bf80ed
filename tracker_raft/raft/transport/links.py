"""The connections between trackers: dialling, identity, keeping them up. No PySyncObj here.

Each pair of members has one link. While it is missing both dial, with exponential back-off, so one
stale name does not keep them apart. :mod:`tracker_raft.raft.transport.precedence` decides between
connections that cross. The first frame in both directions is a
``hello`` that names the cluster, the node and its *boot*, a random id of this run of the process. A
member that answers with another boot is not the process that was known.

:mod:`tracker_raft.protocol.wire` has the frames, ``docs/internals/tracker-protocol.md`` the
messages. A frame that does not decode, is too large or comes from a stranger closes the connection
and is logged once; it never reaches the replica. With an identity, each side shows the certificate
of its node id (:mod:`tracker_raft.raft.transport.link_tls`). Without one, whoever reaches the Raft
port and knows the cluster's name can claim the id of a member that was never linked.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import ssl
from collections.abc import Callable, Coroutine
from copy import replace
from functools import partial
from typing import Any

from tracker_raft.config import Address, NodeConfig
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.interfaces import Reconnect
from tracker_raft.raft.membership import attested
from tracker_raft.raft.membership.configuration import NodeFacts
from tracker_raft.raft.membership.history import History
from tracker_raft.raft.membership.identity import NOT_SAID, NodeHello
from tracker_raft.raft.membership.known_identities import KnownIdentities
from tracker_raft.raft.membership.members import AllowedNodes, Membership, TrustedNodes
from tracker_raft.raft.membership.refusals import (
    KEEP_ONE,
    Cause,
    HeardRefusal,
    Refusal,
    lost_memory,
    plain,
)
from tracker_raft.raft.transport import precedence, probes
from tracker_raft.raft.transport.link import LinkOwner, TrackerLink
from tracker_raft.raft.transport.link_tls import LinkTls, is_of_another_authority
from tracker_raft.raft.transport.port import RaftPort
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.net import sockets
from tracker_raft.support.net.tls import explain
from tracker_raft.support.output.rare_log import RareLog
from tracker_raft.support.system import tasks
from tracker_raft.versions import SERVED, SOFTWARE_SINCE, UPGRADE_ALL

log = logging.getLogger(__name__)

PING_PERIOD_S = 1.0
SILENCE_MAX_S = 4.0
"""A link without any message for this long is closed; both sides ping every second."""
RECEIVE_BYTES = 256 * 1024
ALONE_S = 10.0
"""How long a tracker may have no link before it logs a warning. It warns again each time that
duration has doubled."""


class TcpLinks:
    """All links of one tracker. ``owner`` is set before :meth:`start`."""

    owner: LinkOwner

    def __init__(
        self,
        config: NodeConfig,
        boot: str,
        storage_id: str,
        known: KnownIdentities,
        boundary: Boundary | None = None,
        tls: LinkTls | None = None,
    ) -> None:
        self.config = config
        self.tls = tls or LinkTls()
        self.buffer = memoryview(bytearray(RECEIVE_BYTES))
        self.boundary = boundary or Boundary()
        self.loop = asyncio.get_running_loop()
        self.rare_log = RareLog(self.loop.time)
        membership = Membership(config, storage_id)
        me = NodeHello(config.node, boot, str(config.client_advertised), storage_id, ())
        own = next(member for member in config.members if member.node == config.node)
        self.me = replace(membership.hello(me), raft=str(own.raft))
        self.allowed = membership.allowed()
        self._shown_list: Message | None = None
        self._removal_notices = probes.RemovalNotices(self, self.loop.time)
        self._vouched: dict[str, str] = {}
        """The storage ids of the nodes that answered at the addresses in the settings, while this
        node waits to join."""
        self._settings = {one.node: one.raft for one in config.members if one is not own}
        self.refused: dict[str, str] = {}
        """The reason why each unlinked member refuses this node or is refused by it. It is kept
        until they link."""
        self._known = known
        self.others: dict[str, None] = dict.fromkeys(self._settings)
        """Ids of the nodes that this one links with, as far as it knows them."""
        self._hellos: dict[str, NodeHello] = {}
        """The last hello of each node."""
        self._said_addresses: dict[str, str] = {}
        """The address that each node reported last."""
        self._dialling: dict[str, asyncio.Task[None]] = {}
        self._started = False
        self._live: dict[str, TrackerLink] = {}
        self._unsent: list[TrackerLink] = []
        """Links with queued messages, until :meth:`flush`."""
        self._connected: tuple[str, ...] = ()
        """Ids of the linked nodes in order; read in every step."""
        self._boots: dict[str, str] = {}
        self._probed: set[str] = set()
        """Nodes that are being probed."""
        self._alone_s: float | None = None
        self._alone_report_s = ALONE_S
        self._strangers: set[TrackerLink] = set()
        self._tasks: set[asyncio.Task[None]] = set()
        self._wanted: dict[str, asyncio.Event] = {}
        """An event for each member, which is set to dial it at once when it shows that it runs."""
        self.on_authorities: Callable[[Message], None] = lambda message: None
        """The callback that takes the keys of new certificate authorities from a linked tracker."""
        self.pings: Callable[[str], Message] = lambda node: {}
        """The callback that returns the fields of a ping to a node, other than its type."""
        self.on_ping: Callable[[str, Message], None] = lambda node, message: None
        """The callback that takes the pings of linked trackers."""
        self.on_refused: Callable[[str, HeardRefusal], None] = lambda node, refusal: None
        """The callback that takes each lasting refusal of this node. Refusals are repeated."""
        self.on_called: Callable[[NodeHello], None] = lambda hello: None
        """The callback that takes the hello of each tracker that has shown its certificate, even if
        that is refused then."""
        self.hello: Callable[[], NodeHello] = lambda: self.me
        """The callback that returns the hello for a new link."""
        self._update_trusted()
        self._port = RaftPort(config, lambda place: TrackerLink(self, None, place), self.tls)

    async def start(self) -> None:
        """Listen and begin to dial. Raises :class:`LocalError` when the port is not available."""
        await self._port.listen()
        self._started = True
        self._keep_all_dialled()
        self._announce_self()
        self._run_forever("keeping connections alive", self._keep_alive)

    def _keep_all_dialled(self) -> None:
        wanted = self.others.keys()
        for node in wanted - self._dialling.keys():
            self._wanted[node] = asyncio.Event()
            self._dialling[node] = self._run_forever("dialling", partial(self._keep_dialling, node))
        for node in self._dialling.keys() - wanted:
            self._dialling.pop(node).cancel()
            self._wanted.pop(node)

    def _announce_self(self) -> None:
        """Probe the unlinked nodes whose dial has precedence, so that they learn where this node
        runs and dial it now. All known addresses are tried, because both nodes may have moved."""
        for node in self.others:
            if node > self.config.node and node not in self._live:
                self._look_for(node)

    def _look_for(self, node: str) -> None:
        if node not in self._probed:
            self._probed.add(node)
            self._run("probing", self._probe_all(node))

    async def _probe_all(self, node: str) -> None:
        try:
            for address in self._addresses(node):
                await self._probe(node, address, lambda reconnect: None)
        finally:
            self._probed.discard(node)

    async def close(self) -> None:
        """Stop listening and dialling, and close every link."""
        self._port.close()
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for link in [*self._live.values(), *self._strangers]:
            link.close("this tracker stops")
        await asyncio.sleep(0)

    # -- sending ---------------------------------------------------------------------------------

    @property
    def connected(self) -> tuple[str, ...]:
        return self._connected

    def linked(self, node: str) -> bool:
        return node in self._live

    def newest_version(self, node: str) -> int:
        link = self._live.get(node)
        return 0 if link is None or link.hello is None else link.hello.newest

    def send(self, node: str, message: Message) -> bool:
        """Queue a message; False when there is no link. :meth:`flush` writes it."""
        link = self._live.get(node)
        if link is None:
            return False
        if link.send(message):
            self._unsent.append(link)
        return True

    def key_of(self, node: str) -> str:
        """The id of the key that the tracker linked as ``node`` has proved to own; empty if there
        is none."""
        link = self._live.get(node)
        return "" if link is None else link.key

    @property
    def secure(self) -> tuple[str, ...]:
        """Ids of the nodes that are linked with TLS."""
        return tuple(node for node in self._connected if self._live[node].is_secure)

    def flush(self) -> None:
        if self._unsent:
            links, self._unsent = self._unsent, []
            for link in links:
                link.flush()

    def backlog(self, node: str) -> int:
        link = self._live.get(node)
        return 0 if link is None else link.backlog

    def allow(self, allowed: AllowedNodes) -> None:
        """Link with these nodes from now on; links with any other are closed."""
        self.allowed = allowed
        self._shown_list = None
        self._removal_notices.update(allowed.gone)
        index, joining = allowed.in_force.index, allowed.joining
        voters = allowed.in_force.configuration.voters
        self.me = replace(self.me, members=voters, index=index, joining=joining)
        self.me = replace(self.me, history=allowed.history)
        others = [member.node for member in allowed.others]
        if joining:
            others += self._settings
        self.others = dict.fromkeys(others)
        for link in list(self._live.values()):
            self._judge_again(link)
        self._update_trusted()
        self._forget_the_gone()
        if self._started:
            self._keep_all_dialled()
            self._announce_self()

    def _judge_again(self, link: TrackerLink) -> None:
        if link.hello is None:
            return
        refusal = self.judge(link.hello, dialled=link.expected is not None)
        if refusal is not None:
            if refusal.removed:
                link.tell_refused(refusal)
            link.close(refusal.reason)

    def history_of(self, node: str) -> History | None:
        link = self._live.get(node)
        return None if link is None or link.hello is None else link.hello.history

    def restated(self, node: str, history: History) -> None:
        if (link := self._live.get(node)) is not None and link.hello is not None:
            link.hello = self._hellos[node] = replace(link.hello, history=history)
            self._judge_again(link)

    def _forget_the_gone(self) -> None:
        known = {self.config.node, *self.others, *self._live}
        for table in (self.refused, self._hellos, self._said_addresses, self._boots):
            for node in table.keys() - known:
                table.pop(node)

    def identity(self, node: str) -> NodeFacts:
        """Return the known storage id and addresses of ``node``, which may be this node."""
        said = self.me if node == self.config.node else self._hellos.get(node)
        if said is None:
            return NodeFacts(storage_id=self._known.storage_ids.get(node, ""))
        present = said is self.me or (node in self._live and self.is_member(node))
        return NodeFacts(said.storage_id, said.raft, said.endpoint, present, said.joining)

    def is_member(self, node: str) -> bool:
        """Return whether the process linked as ``node`` has that member's data directory, so that
        its votes count."""
        return node in self._trusted.members

    def may_lead(self, node: str) -> bool:
        """Return whether ``node`` may lead, as far as this node can tell."""
        return node in self._trusted.leaders

    def may_campaign(self, node: str) -> bool:
        """Return whether ``node`` may request votes, as far as this node can tell."""
        return node in self._trusted.candidates

    def _update_trusted(self) -> None:
        storage_ids = {node: said.storage_id for node, said in self._hellos.items()}
        self._trusted = TrustedNodes(self.allowed, storage_ids, self._known.storage_ids)

    def known_storage_id(self, node: str) -> str:
        """The storage id of a founding member, or of a node that answered while this one waits to
        join; empty if there was no contact."""
        return self._vouched.get(node) or self._known.storage_ids.get(node, "")

    def shown_list(self) -> Message | None:
        """Return the sealed message that shows other nodes the committed member list, or None while
        the members still come from the settings."""
        settled = self.allowed.settled
        if self._shown_list is None and settled.index:
            cluster = self.config.cluster
            self._shown_list = attested.attest(
                cluster, settled.index, settled.configuration, settled=True
            )
        return self._shown_list

    @property
    def trackers(self) -> list[str]:
        """Client addresses of the voters, as far as they are known."""
        members = self.allowed.in_force.configuration.completed(self.identity).members
        return [member.endpoint for member in members if member.votes and member.endpoint]

    def drop(self, node: str, reason: str) -> None:
        """Close the link with a member that does not follow the protocol."""
        if (link := self._live.get(node)) is not None:
            link.close(reason)

    # -- what links report -----------------------------------------------------------------------

    def accepted(self, link: TrackerLink) -> None:
        self._strangers.add(link)

    def gives_way(self, hello: NodeHello, *, dialled: bool) -> bool:
        """Return whether the new connection that brought ``hello`` must close in favour of the
        existing link with its sender."""
        own, held = self.config.node, self._live.get(hello.node)
        if held is None or held.hello is None:
            return False
        return not precedence.replaces(
            new=precedence.Contender(own if dialled else hello.node, hello.boot),
            held=precedence.Contender(own if held.expected else hello.node, held.hello.boot),
        )

    def adopt(self, link: TrackerLink) -> None:
        """Make ``link``, whose member has sent its hello, the link with that member. An older link
        delivers nothing more, and the owner learns of its end before it learns of the new one."""
        assert link.hello is not None
        self._port.adopted(link.place)
        node = link.hello.node
        self._strangers.discard(link)
        old = self._live.pop(node, None)
        self._connected = tuple(sorted(self._live))
        if old is not None:
            old.close("replaced by a newer connection")
            self.owner.link_down(node)
        other_run = self._boots.get(node, link.hello.boot) != link.hello.boot
        self._live[node] = link
        self._connected = tuple(sorted(self._live))
        self._boots[node] = link.hello.boot
        self._hellos[node] = link.hello
        self._said_addresses[node] = link.hello.raft
        self._update_trusted()
        self.owner.link_up(node, other_run=other_run)
        self._report_links()

    def _report_links(self) -> None:
        """Ping at once when a link comes or goes: the readiness of the others depends on it, and a
        new member knows the state of this one from the start."""
        for node, link in list(self._live.items()):
            if said := self.pings(node):
                link.send({**said, "type": "ping"})
                link.flush()

    def called_by(self, hello: NodeHello) -> None:
        """Take the hello of a tracker that has shown its certificate. One that shows a list to be
        outdated is dialled from now on, as if the list named it."""
        if self.allowed.outdates_list(hello, self._settings):
            with contextlib.suppress(BadRequest):
                self._settings[hello.node] = Address.parse(hello.raft)
                self.allow(self.allowed)
        self.on_called(hello)

    def is_known(self, hello: NodeHello) -> bool:
        """Whether the directory or the log of this node has the sender's storage id."""
        member = self.allowed.member(hello.node)
        logged = "" if member is None else member.storage_id
        is_met = hello.storage_id == (logged or self._known.storage_ids.get(hello.node))
        return is_met or self.allowed.is_shown(hello.node, hello.storage_id)

    def judge(self, hello: NodeHello, *, dialled: bool = False) -> Refusal | None:
        """Return why the node that sent ``hello`` must not be linked, or None. Remember the storage
        id of a founding member.

        ``dialled`` says that the sender answered at an address of that node.
        """
        node, storage_id = hello.node, hello.storage_id
        if hello.newest < SERVED:
            return Refusal(
                f"node {node!r} runs release {hello.software or '0.1.0'}, and {self.me.node!r} "
                f"links only with {SOFTWARE_SINCE[SERVED]} or later. {UPGRADE_ALL}"
            )
        if (refusal := self.allowed.judge(hello)) is not None or self.allowed.is_shown(
            node, storage_id
        ):
            return refusal
        if self.allowed.joining:
            return self._judge_for_joining(hello, dialled=dialled)
        member = self.allowed.in_force.configuration.member(node)
        is_known = self._known.storage_ids.get(node, storage_id) == storage_id
        if member is None or member.storage_id:
            # After a restart, the founders' list counts as the committed one, and has no ids.
            is_listed = self.allowed.settled.index or (member and member.is_of(storage_id))
            return None if is_listed or is_known else lost_memory(node)
        if hello.probe:
            return None if is_known else lost_memory(node)
        try:
            self._known.check(node, storage_id)
        except OSError as error:
            return Refusal(f"{self.me.node!r} cannot remember its members: {error}")
        except BadRequest:
            return lost_memory(node)
        return None

    def _judge_for_joining(self, hello: NodeHello, *, dialled: bool) -> Refusal | None:
        """Return why this node, which waits to join, refuses the sender of ``hello``, or None. It
        trusts only the nodes that answer at the addresses in its settings. With a secret, their
        certificates are enough: two nodes that wait would never answer each other."""
        if hello.node not in self._settings:
            return Refusal(
                f"{self.me.node!r} waits to join, and its settings do not name {hello.node!r}"
            )
        if dialled or (self.config.by_secret and hello.storage_id != NOT_SAID):
            self._vouched[hello.node] = hello.storage_id
        if self._vouched.get(hello.node) == hello.storage_id:
            return None
        self._look_for(hello.node)
        return Refusal(f"{self.me.node!r} waits to join, and looks for {hello.node!r} itself")

    def refused_by(self, node: str, message: Message) -> None:
        """Record the reason why ``node``, or another process at its address, refuses this node."""
        reason = plain(message.get("reason"))
        joins = message.get("joining") is True
        self.note_refusal(node, f"{node} refuses this node: {reason}", joins=joins)
        if message.get("node", node) == node and (heard := HeardRefusal.of(message)) is not None:
            self.on_refused(node, heard)
        if isinstance(shown := message.get("shown"), dict):
            asked = self.allowed.joining and node in self._settings
            self.owner.list_shown(shown, asked=asked)

    def note_tls_error(self, node: str, reason: str, error: ssl.SSLError) -> None:
        """Record that the handshake with ``node`` has failed. ``reason`` begins the text."""
        reason, is_foreign = f"{reason}: {explain(error)}", is_of_another_authority(error)
        self.note_refusal(node, f"{reason}. {KEEP_ONE}" if is_foreign else reason)
        if is_foreign:
            self.on_refused(node, HeardRefusal(Cause.OTHER_AUTHORITY, reason))

    def note_refusal(self, node: str, reason: str, *, joins: bool = False) -> None:
        """Keep the reason why there is no link with ``node`` for operators, and log it when it
        changes.

        ``joins`` says that ``node`` waits to join. Until it or this node has joined, refusals are
        normal.
        """
        if node in self.others and self.refused.get(node) != reason:
            self.refused[node] = reason
            if joins or self.allowed.joining:
                if (more := self.rare_log.due(f"not linked yet {node}")) is not None:
                    log.info("no connection to %s yet: %s%s", node, reason, more)
            elif (more := self.rare_log.due(f"refused {node}")) is not None:
                log.warning("no connection to %s: %s%s", node, reason, more)

    def report_problem(self, node: str, reason: str) -> None:
        """Record and log why a message of ``node`` cannot be accepted. Its link stays open."""
        self.refused[node] = reason
        if (more := self.rare_log.due(f"complaint {node}")) is not None:
            log.error("%s: %s%s", node, reason, more)

    def probed_by(self, hello: NodeHello) -> None:
        """Note the address of a member that sent a probe, and dial it now if it is not linked."""
        node, member = hello.node, self.allowed.in_force.configuration.member(hello.node)
        known = (
            self.known_storage_id(node)
            if member is None or not member.storage_id
            else member.storage_id
        )
        is_it = known in ("", hello.storage_id) or self.allowed.is_shown(node, hello.storage_id)
        has_moved = False
        if hello.raft and is_it:
            has_moved = hello.raft not in map(str, self._addresses(node)[:1])
            self._said_addresses[node] = hello.raft
        if node not in self._dialling or node in self._live:
            return
        if has_moved:  # a dial to its old address may hang
            self._dialling.pop(node).cancel()
            self._keep_all_dialled()
        else:
            self._wanted[node].set()

    def gone(self, link: TrackerLink) -> None:
        self._port.gone(link.place)
        self._strangers.discard(link)
        if link.hello is not None and self._live.get(link.hello.node) is link:
            del self._live[link.hello.node]
            self._connected = tuple(sorted(self._live))
            self.owner.link_down(link.hello.node)
            self._report_links()

    # -- dialling --------------------------------------------------------------------------------

    def _addresses(self, node: str) -> list[Address]:
        """Where ``node`` may be: as it reported, as the settings say, as the configurations say.
        The hello identifies the responder, so dialling a stale address is harmless."""
        setting = str(self._settings[node]) if node in self._settings else ""
        texts = (self._said_addresses.get(node), setting, *self.allowed.places(node))
        found = []
        for text in dict.fromkeys(text for text in texts if text):
            with contextlib.suppress(BadRequest):  # another one may be well-formed
                found.append(Address.parse(text))
        return found

    async def _keep_dialling(self, node: str) -> None:
        timing, attempts, failures, retries = self.config.timing, 0, 0, 0
        head_start_s = precedence.head_start_s(self.config.node, node)
        while True:
            await asyncio.sleep(head_start_s)
            if (held := self._live.get(node)) is not None:
                await asyncio.wait([held.done])
                await asyncio.sleep(timing.reconnect_min_s)
                failures = retries = 0
                continue
            if not (addresses := self._addresses(node)):
                await asyncio.sleep(timing.reconnect_max_s)
                continue
            address = addresses[attempts % len(addresses)]
            tls = self.tls.dial(node, failures // len(addresses))
            attempts, failures = attempts + 1, failures + 1
            try:
                async with asyncio.timeout(self.config.limits.hello_timeout_s):
                    link = await sockets.connect(lambda: TrackerLink(self, node), address, tls)
            except ssl.SSLError as error:
                self.note_tls_error(node, f"no TLS connection with {address}", error)
            except OSError, TimeoutError:
                pass
            else:
                try:
                    await link.done
                finally:
                    link.close("dialling stopped")  # cancelled before the other side sent its hello
                if link.hello is not None:
                    failures = retries = 0
            self._wanted[node].clear()
            wait_s = backoff_s(retries, timing.reconnect_min_s, timing.reconnect_max_s)
            retries += 1
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(wait_s * random.uniform(0.5, 1.0)):
                    await self._wanted[node].wait()

    def reconnect(self, node: str, done: Callable[[Reconnect], None]) -> None:
        """Try once to reach ``node``, and tell ``done`` whether the same process still runs
        there."""
        address = next(iter(self._addresses(node)), None)
        self._run("probing", self._probe(node, address, done))

    def _run(self, where: str, work: Coroutine[Any, Any, None]) -> None:
        self._track(tasks.once(self.loop, self.boundary, where, work))

    def _run_forever(
        self, where: str, work: Callable[[], Coroutine[Any, Any, None]]
    ) -> asyncio.Task[None]:
        return self._track(tasks.lasting(self.loop, self.boundary, where, work))

    def _track(self, task: asyncio.Task[None]) -> asyncio.Task[None]:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _probe(
        self, node: str, address: Address | None, done: Callable[[Reconnect], None]
    ) -> None:
        if address is None:
            done(Reconnect.NO_ANSWER)
            return
        showed, said = await probes.reconnect(self, node, address)
        if said is not None and said.node != node:
            showed, said = Reconnect.NO_ANSWER, None  # another node has this address now
        if said is not None:
            if self.allowed.joining and node in self._settings and said.storage_id != NOT_SAID:
                self._vouched[node] = said.storage_id
            if said.boot != self._boots.get(node):
                showed = Reconnect.OTHER_RUN
        done(showed)

    async def _keep_alive(self) -> None:
        while True:
            await asyncio.sleep(tasks.until_tick_s(PING_PERIOD_S))
            now_s = self.loop.time()
            self._announce_self()
            for member in self._removal_notices.due():
                self._run("a removal notice", self._removal_notices.send(member))
            self._report_alone(now_s)
            for node, link in list(self._live.items()):
                if now_s - link.received_s > SILENCE_MAX_S:
                    link.close(f"no message for {now_s - link.received_s:.1f} s")
                elif link.is_certified():
                    link.send({**self.pings(node), "type": "ping"})
                    link.flush()
            # One at a time, so that a leader keeps its majority.
            if old := next((one for one in self._live.values() if not one.is_current()), None):
                old.close("it begins anew, by the certificates that count now")

    # -- alone -----------------------------------------------------------------------------------

    @property
    def alone_s(self) -> float | None:
        """How long this node has been without any link. It is None if a node is linked, or there
        are no others."""
        return None if self._alone_s is None else self.loop.time() - self._alone_s

    def _report_alone(self, now_s: float) -> None:
        if self._live or not self.others:
            self._alone_s, self._alone_report_s = None, ALONE_S
            return
        if self._alone_s is None:
            self._alone_s = now_s
        elif now_s - self._alone_s >= self._alone_report_s:
            self._alone_report_s *= 2
            own = self.allowed.in_force.configuration.member(self.config.node)
            if own is not None and own.raft not in ("", self.me.raft):
                log.warning(
                    "this tracker has moved from %s to %s, and has reached no other (%s) for %.0f "
                    "s. If they have new addresses too, none can find another: restart each one "
                    "that has --join with --member ID=HOST:PORT for every tracker, including "
                    "itself. 'p2p-cluster doctor' prints these options",
                    own.raft,
                    self.me.raft,
                    ", ".join(self.others),
                    now_s - self._alone_s,
                )
                return
            log.warning(
                "none of the trackers that this one knows (%s) has been connected for %.0f s. If "
                "all of them were replaced, it was removed as well, or must be added again",
                ", ".join(self.others),
                now_s - self._alone_s,
            )
