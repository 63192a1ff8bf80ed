"""Decides whether a push begins, waits, commits or gives up, and what it advises. Pure.

Rules
-----
* A push commits only while its files are served and enough agents hold them.
* A failure that a host reported before the push began ends nothing: the host tries again first.
* A signer is refused beforehand only if every host is known to refuse it: of those that may keep a
  copy, or of a placement that the push moves. If only some may refuse it, the push warns.
* Repeating is advised only where the same push can succeed with nothing else changed.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import Final, NamedTuple

from peer.fleet.agent.signers import FIRST_ONLY, SIGNERS_LABEL
from peer.fleet.pushing.request import NotPushed
from peer.fleet.pushing.restarts import has_labels, takers
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.fleet.client.crash_loops import CrashLoops, is_moving
from tracker_raft.fleet.client.old_failures import OldFailures
from tracker_raft.fleet.client.results import AgentRecord, RolloutHost
from tracker_raft.fleet.protocol.agents import AgentState
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.fleet.protocol.placements import RolloutState

RENEWALS_PER_LEASE: Final = 4
NAMED_MAX: Final = 10
POLL_S: Final = 0.2
POLL_MIN_S: Final = 0.005
BRIEF_S: Final = 0.05
BRIEF_SHARE: Final = 1 / 5
POLL_SHARE: Final = 1 / 100

REPEAT: Final = "Repeat the push to continue"
MORE_TIME: Final = f"{REPEAT}, or raise --timeout (deadline_s), which limits the total time"
WHEN_WRITTEN: Final = "Push again when no program writes to the files"
MORE_HOSTS: Final = "Start 'p2p-cluster agent' on more hosts, or ask for fewer copies (--copies)"
MORE_ROOM: Final = (
    "Free disk space on those hosts, or run their agents with a larger --limit or a smaller "
    "--reserve. Or give up versions that you no longer need, with 'p2p-cluster rm NAME@vN', "
    "'unplace NAME' or 'retention --versions N'. Once a push has room, its --keep N drops this "
    "name's older versions from then on. Tagged ones stay: free those with "
    "'p2p-cluster untag NAME@TAG' first"
)
REACHABLE: Final = "The hosts must be able to reach this machine: see --listen and --advertise"
CONNECT: Final = (
    "Run 'p2p-cluster doctor' here and on the hosts that cannot connect, and push again once they "
    "can"
)
NO_BASE: Final = (
    "Start an agent that holds the base. If 'store verify' finds damage there, push or --remove "
    "those files too"
)
SEE_HOSTS: Final = "Run 'p2p-cluster doctor' on these hosts, and push again once they are repaired"
ADMIT: Final = "The hosts must first accept this signer: 'p2p-cluster trust --help' says how"


class Step(Enum):
    WAIT = auto()
    COMMIT = auto()
    ABORT = auto()


class Decision(NamedTuple):
    step: Step
    why: str = ""
    """The reason why the push aborts. It is empty for other steps."""
    cure: str = ""
    lacks_hosts: bool = False
    """The abort is for hosts that are missing or have failed, so another agent could avert it."""


class Waiting:
    """Decides whether a push that waits for its copies goes on waiting, commits or aborts.
    ``found`` is the state of the copies at the start. Times are monotonic."""

    def __init__(self, found: VersionCopies, now_s: float, until_s: float = math.inf) -> None:
        self._old = OldFailures(found.hosts, now_s)
        self._loops = CrashLoops(is_moving)
        self._until_s = until_s

    def next(self, found: VersionCopies, now_s: float, broken: str = "") -> Decision:
        """Decide the next step from the trackers' latest answer. ``broken`` says why the files are
        no longer served, if they are not."""
        if broken:
            return Decision(Step.ABORT, f"the files are no longer served: {broken}", WHEN_WRITTEN)
        if is_held(found):
            return Decision(Step.COMMIT)
        if not found.wanted:
            return Decision(Step.ABORT, "its copies are no longer kept", REPEAT)
        hosts = self._old.as_waiting(found.hosts, now_s)
        if why := replace(found, hosts=hosts).obstacle:
            cures = cures_for(found.hosts) or [MORE_HOSTS]
            return Decision(Step.ABORT, why, ". ".join(cures), lacks_hosts=True)
        if looping := self._loops.among(found.hosts):
            why = f"the agent on {looping[0].host} keeps restarting, and makes no progress"
            return Decision(Step.ABORT, why, "See its log, repair or stop it, and push again")
        if now_s < self._until_s:
            return Decision(Step.WAIT)
        going = sum(one.state is not RolloutState.FAILED for one in found.hosts)
        cures = cures_for(found.hosts) if going < found.wanted else []
        if any(one.state is RolloutState.FETCHING and one.message for one in found.hosts):
            cures.append(CONNECT)
        return Decision(Step.ABORT, "the time limit has passed", ". ".join(cures) or MORE_TIME)


def renewal_s(lease_s: float) -> float:
    """The pause between two renewals of a staged version."""
    return lease_s / RENEWALS_PER_LEASE


def poll_s(waited_s: float) -> float:
    """Return the pause before a push asks for its copies again. It grows with the wait, so a short
    push ends soon after its last copy, and a long one asks the trackers rarely."""
    brief_s = min(max(BRIEF_SHARE * waited_s, POLL_MIN_S), BRIEF_S)
    return min(max(POLL_SHARE * waited_s, brief_s), POLL_S)


def is_held(found: VersionCopies) -> bool:
    """Return whether enough agents hold the version for the push to commit. The copy on this
    machine does not stand in for one that another host is still fetching."""
    others = [one.state for one in found.hosts if one.peer != found.apart]
    possible = len(others) - others.count(RolloutState.FAILED)
    return found.is_complete and others.count(RolloutState.HAS) >= min(found.wanted, possible)


def cures_for(hosts: Iterable[RolloutHost]) -> list[str]:
    """Return one piece of advice for each kind of failure among ``hosts``."""
    failures = (one for one in hosts if one.state is RolloutState.FAILED)
    return [*dict.fromkeys(map(_cure_for, failures))]


def _cure_for(host: RolloutHost) -> str:
    if host.has_failed_with(FailureCode.UNTRUSTED_SIGNER):
        return ADMIT
    if host.has_failed_with(FailureCode.NO_ROOM):
        return MORE_ROOM
    return REACHABLE if host.has_failed_with(FailureCode.NO_SOURCE) else SEE_HOSTS


def all_refuse_strangers(able: Iterable[AgentRecord], holders: Collection[str]) -> bool:
    """Return whether every agent is known to refuse a new signer of a name. ``holders`` are the
    agents that hold a version of it; any other agent may take the new signer for the first."""
    return all(one.labels.get(SIGNERS_LABEL) == FIRST_ONLY and one.peer in holders for one in able)


def some_refuse_strangers(agents: Iterable[AgentRecord], holders: Collection[str]) -> bool:
    """Whether an agent knows the name, and does not say that it accepts other signers."""
    said = (one.labels.get(SIGNERS_LABEL, FIRST_ONLY) for one in agents if one.peer in holders)
    return FIRST_ONLY in said


def _matching(agents: Iterable[AgentRecord], on: str | None) -> list[AgentRecord]:
    return [one for one in agents if one.state is AgentState.LIVE and has_labels(one, on)]


def too_few(agents: Sequence[AgentRecord], copies: int | None, on: str | None) -> str:
    """Return a message with advice if there are too few agents for a push, and otherwise empty
    text."""
    matching, able = len(_matching(agents, on)), len(takers(agents, on))
    if able >= (copies or 1):
        return ""
    if not _matching(agents, None):
        return (
            "no agent runs that could keep a copy; nothing was published. Start 'p2p-cluster agent "
            "--detach' on this or another host, or use 'p2p-cluster share PATH', which needs no "
            "agent"
        )
    if not matching:
        return (
            f"no agent has the labels {on}; nothing was published. 'p2p-cluster agents' shows "
            f"their labels"
        )
    there = "1 agent runs" if matching == 1 else f"{matching} agents run"
    there += f" with {on}" * bool(on)
    if matching >= (copies or 1):
        return (
            f"{_wanted(copies)}, and {there}, {matching - able} of them drained; nothing was "
            f"published. Use 'p2p-cluster drain HOST --undo', or start agents on more hosts"
        )
    return f"{_wanted(copies)}, and {there}; nothing was published. {MORE_HOSTS}"


def too_small(
    able: Sequence[AgentRecord], copies: int | None, size_bytes: int
) -> list[AgentRecord]:
    """The agents whose whole stores are smaller than a content, if too few others are left."""
    small = [one for one in able if size_bytes > (one.store_limit_bytes or math.inf)]
    return small if len(able) - len(small) < (copies or 1) else []


def _wanted(copies: int | None) -> str:
    return "1 copy is wanted" if (copies or 1) == 1 else f"{copies} copies are wanted"


def not_held(
    found: VersionCopies, decision: Decision, what: str, left: str, staying: str = ""
) -> NotPushed:
    """Return the error that says why the push of ``what`` has failed, with the hosts that lack
    their copy. ``left`` describes the state that the failure leaves, and ``staying`` the versions
    that fill those hosts."""
    lacking = [one for one in found.hosts if one.state is not RolloutState.HAS]
    cause = f"{what} has {found.held} of {found.wanted} copies: {decision.why}"
    hosts = f" ({described(lacking)})" if lacking else ""
    advice = [*filter(None, (staying, decision.cure))]
    error = NotPushed(". ".join([f"{cause}{hosts}; {left}", *advice]))
    error.lines = f"{cause}; {left}", *_states(lacking), *advice
    return error


def described(hosts: Sequence[RolloutHost]) -> str:
    """Describe the state of ``hosts`` in one line, failures first: ``gpu1: no room for 4 GB; gpu2:
    fetching, 45 %``."""
    return "; ".join(_states(hosts))


def _states(hosts: Sequence[RolloutHost]) -> list[str]:
    ordered = sorted(hosts, key=lambda one: one.state is not RolloutState.FAILED)
    texts = [
        f"{one.host}: {one.message or one.state}"
        + f", {one.percent} %" * (one.state is RolloutState.FETCHING)
        for one in ordered[:NAMED_MAX]
    ]
    return [*texts, *[f"{len(hosts) - NAMED_MAX} more"] * (len(hosts) > NAMED_MAX)]
