"""Checks that published versions have their copies."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice

from tracker_raft.admin.doctor.diagnosis import Diagnosis, ok, problem, warning
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.unserved import CONTENTS_MAX, unserved
from tracker_raft.errors import NotFound, P2PError, TooFewHosts
from tracker_raft.fleet.client.shortfalls import Shortfall, shortfalls
from tracker_raft.fleet.client.staging_client import StagingClient
from tracker_raft.fleet.protocol.agents import AgentState
from tracker_raft.fleet.protocol.stores import is_instance
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.units import first_few


def check_copies(client: TrackerClient) -> list[Diagnosis]:
    """Check that all pushed and placed versions have their copies, and that peers serve the first
    names in the list of files."""
    try:
        short = shortfalls(client)
        records = [*islice(client.files(), CONTENTS_MAX)]
        is_partial = len(records) == CONTENTS_MAX
        for one in [one for one in short if not one.held][:CONTENTS_MAX]:
            try:
                records.append(client.lookup(f"{one.name}@v{one.version}"))
            except NotFound:  # removed meanwhile
                short.remove(one)
        lost = unserved(client, (one.content for one in records))
        agents = [*client.agents()]
    except P2PError as error:
        return [warning("copies", f"not checked: {error}", "an answer", "Run doctor again")]
    without = [*dict.fromkeys(one.versioned for one in records if one.content in lost)]
    late = sorted({one.host for one in agents if one.late_s})
    has_hosts = not all(is_instance(one.host, one.peer) for one in agents)
    # Agents leave the list an hour after their end, so missing copies alone mean a fleet too.
    is_fleet = has_hosts or (bool(short) and not agents)
    cure = _missing_hosts(client, short[0]) if short and is_fleet else ""
    found = judge_copies(short, without, is_partial=is_partial, cure=cure, is_fleet=is_fleet)
    return [*found, *judge_late(late)]


def _missing_hosts(client: TrackerClient, short: Shortfall) -> str:
    """Advise on the agents that are gone or may not keep a version, if there are any."""
    said = []
    with suppress(P2PError):
        agents = [*client.agents()]
        live = {one.host for one in agents if one.state is AgentState.LIVE}
        if gone := sorted({one.host for one in agents} - live):
            said.append(f"Start the agent on {first_few(gone)} again")
        try:
            StagingClient(client).check_push(short.name, copies=short.wanted)
        except TooFewHosts as error:
            if len(live) >= short.wanted:
                said.append(error.message.replace("; nothing was published", ""))
    return ". ".join(said)


def judge_copies(
    short: Sequence[Shortfall],
    without: Sequence[str],
    *,
    is_partial: bool = False,
    cure: str = "",
    is_fleet: bool = True,
) -> Iterator[Diagnosis]:
    """Yield the findings about the versions in ``short``, which lack copies, and in ``without``,
    which no peer has. The latter are written as ``a@v3``. ``is_partial`` says that only the first
    names were searched for them. ``cure`` is the advice if the cause is known. Without
    ``is_fleet``, only the instances of stores keep copies, and no advice mentions agents. Pure."""
    by_version = {f"{one.name}@v{one.version}": one for one in short}
    if lost := [one for one in without if one in by_version]:
        push = quoted_command("push", "PATH", "--name", _to_type(lost))
        advice = f"{cure or 'Start the agents that held the copies'}, or run {push}"
        if not is_fleet:
            advice = "Start the instances that held the copies, or put the files again"
        yield problem("copies", f"nobody has {first_few(lost)}", "all copies", advice)
    if few := [str(one) for version, one in by_version.items() if version not in lost]:
        advice = "If no transfer is running, start more agents or make room in their stores"
        if not is_fleet:
            advice = "Start the store's instances that have stopped, or add instances or room"
        yield warning(
            "copies", first_few(few), "all copies", f"{cure}. {advice}" if cure else advice
        )
    if left := [one for one in without if one not in by_version]:
        push = quoted_command("push", "PATH", "--name", _to_type(left))
        remove = quoted_command("rm", _to_type(left))
        share = quoted_command("share", "PATH", "--name", _to_type(left))
        advice = f"Serve it again with {share}, or remove it with {remove}"
        if is_fleet:
            advice += f". If you run agents, {push} stores it on them"
        yield warning("copies", f"nobody has {first_few(left)}", "a peer that serves it", advice)
    if not short and not without:
        names = f"each of the first {CONTENTS_MAX} names" if is_partial else "each name"
        yield ok("copies", f"no copy is missing, and the newest version of {names} is served")


def judge_late(hosts: Sequence[str]) -> Iterator[Diagnosis]:
    """Yield a finding about the hosts that are marked as late. Pure."""
    if hosts:
        found = f"{first_few(hosts)} fell behind with a copy, so other hosts get the next ones"
        advice = (
            f"Run {quoted_command('doctor')} there, and check its agent's log, its network and its "
            f"disk. The mark ends by itself"
        )
        yield warning("late hosts", found, "hosts that keep up", advice)


def _to_type(versions: Sequence[str]) -> str:
    """Return the version for an advised command, or a placeholder if there are several."""
    return versions[0] if len(versions) == 1 else "NAME@vN"
