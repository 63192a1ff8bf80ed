"""Keeps copies that no other host can fetch from counting, whatever release their agent runs.

A loopback address is right for a cluster on one machine, and useless once it has other hosts. The
source of a request cannot tell these apart: a tunnel makes a remote peer look local, and the
published port of a container makes a local one look remote. The other peers' addresses can.

The tracker that receives a request decides, and changes the request before it is logged. So the
state machine has no rule for this, and every release replays the log alike.

Rules
-----
* An agent is *cut off* if it announces a loopback address while another host has a lease. No agent
  is cut off at a tracker that listens on loopback alone.
* Its joins are logged as partial, so its copies do not count. It still gets what is placed on it.
* Its reports are logged with a failure for each kept version that it is chosen for. So the trackers
  choose another agent, and a push shows the cure.
* When the verdict changes, the agent has to join again. If it has become cut off, its lease is not
  renewed, because only a new lease can list a whole copy as partial.
"""

from __future__ import annotations

from collections.abc import Callable
from copy import replace
from typing import Final

from msgspec import structs

from tracker_raft.config import Address
from tracker_raft.fleet.protocol.agents import REPORTS_MAX, AgentReport, FetchState, ReportAgent
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.swarm import Join, JoinMany
from tracker_raft.server.loopback_peers import is_on_loopback, network_hosts
from tracker_raft.support.net import own_addresses

CUT_OFF: Final = (
    "it serves on a loopback address, so no other host can fetch its copy. Restart its agent with "
    "--listen and an address of the network"
)


def is_here(host: str) -> bool:
    """Whether a peer's host is this machine. It resolves no name, so it never waits."""
    number = own_addresses.number_of(host)
    return own_addresses.is_own(number) if number else own_addresses.is_own_name(host)


class Reach:
    """Decides which agents other hosts cannot reach, and adjusts their requests for that.
    ``bind`` is the tracker's listening address.

    In each method, ``is_near`` says whether the request came from the tracker's machine.
    """

    def __init__(
        self,
        machine: Callable[[], TrackerMachine],
        bind: Address,
        is_here: Callable[[str], bool] = is_here,
    ) -> None:
        self._machine, self._is_here = machine, is_here
        self.applies = not own_addresses.says_loopback(bind.host)
        """Whether the tracker listens on more than loopback, so that these checks apply. If this is
        false, the caller must skip the other methods."""

    def join(self, wanted: Join | JoinMany, is_near: bool) -> Join | JoinMany:
        """Return the join to log, marked as partial if other hosts cannot reach the agent."""
        if wanted.complete and self._is_cut_off(wanted.peer, wanted.address, is_near):
            return structs.replace(wanted, complete=False)
        return wanted

    def report(self, said: ReportAgent, is_near: bool) -> ReportAgent:
        """Return the report to log. If other hosts cannot reach the agent, add a failure for each
        kept version that it lacks. The agent's own failures stay."""
        lease = self._machine().overview().lease_of(said.peer)
        if lease is None or not self._is_cut_off(said.peer, lease.address, is_near):
            return said
        failed = {one.content: one for one in said.reports if one.state == FetchState.FAILED}
        lacked = self._machine().placements.copies.demands.lacked_by(said.peer)
        codes = dict(said.codes)
        for content in sorted({one.content for one in lacked} - failed.keys()):
            failed[content] = AgentReport(content, FetchState.FAILED, message=CUT_OFF)
            codes[content] = FailureCode.UNREACHABLE
        others = (one for one in said.reports if one.content not in failed)
        reports = (*failed.values(), *others)[:REPORTS_MAX]
        coded = ((one.content, codes[one.content]) for one in reports if one.content in codes)
        return replace(said, reports=reports, codes=tuple(coded))

    def must_lapse(self, peer: str, is_near: bool) -> bool:
        """Return whether an agent's lease must not be renewed, because it lists a whole copy that
        other hosts cannot reach."""
        lease = self._machine().overview().lease_of(peer)
        if lease is None or not self._is_cut_off(peer, lease.address, is_near):
            return False
        return any(lease.contents.values())

    def must_join_again(self, peer: str, is_near: bool) -> bool:
        """Whether an agent is no longer cut off, but its copies are still listed as partial. The
        first join ends this, or an agent with many copies would begin again and again."""
        machine = self._machine()
        lease, holders = machine.overview().lease_of(peer), machine.placements.copies.holders
        if lease is None or holders.get(peer) is None or any(lease.contents.values()):
            return False
        if self._is_cut_off(peer, lease.address, is_near):
            return False
        return any(peer in holders.of(one) for one in lease.contents)

    def _is_cut_off(self, peer: str, address: str, is_near: bool) -> bool:
        machine = self._machine()
        if not is_on_loopback(address) or not machine.placements.counts_served_copies_of(peer):
            return False
        return any(not (is_near and self._is_here(one)) for one in network_hosts(machine))
