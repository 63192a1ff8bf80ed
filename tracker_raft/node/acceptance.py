"""Follows whether the other trackers accept this one, and tells its owner what to do if not.

Rules
-----
* Refusals count only if the refusing trackers leave this one no majority. A tracker with a history
  ignores those of trackers that have none.
* An empty tracker that is refused as no member waits to be added. If those refusals end and no
  member has accepted it, it is a founder again.
* A tracker that waits to be added is never shut out for being unknown, or for having a new
  directory: ``add-node`` and ``replace-node`` need it to run.
* Every other lasting refusal needs new settings or another directory, so it shuts the tracker out.
* An empty tracker with a secret takes the name of the cluster that its list leads to. A restore
  gives a cluster a new name, and the one configuration must go on working.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Protocol

from tracker_raft.config import Address, NodeConfig
from tracker_raft.errors import BadRequest
from tracker_raft.raft.membership.configuration import is_majority
from tracker_raft.raft.membership.refusals import Cause, HeardRefusal
from tracker_raft.raft.reconfiguration import history_keeper
from tracker_raft.raft.replica import Replica
from tracker_raft.raft.transport.links import TcpLinks
from tracker_raft.support.output.hints import command_line

log = logging.getLogger(__name__)

LASTING_S: Final = 3.0
"""How long a tracker must have been refused, or have waited, before its owner is told."""
FRESH_S: Final = 5.0
"""How long a refusal counts. A running tracker repeats it at least once a second."""
LOOK_S: Final = 1.0
_WAITS: Final = frozenset({Cause.NO_MEMBER, Cause.LOST_MEMORY})


class StandingHost(Protocol):
    """What :class:`AcceptanceMonitor` needs from its tracker."""

    is_embedded: bool

    def shut_out(self, reason: str) -> None:
        """Act on refusals that only new settings or another directory can end."""

    def rename(self, cluster: str) -> None:
        """Start again as a tracker of ``cluster``, if the settings leave the name open."""


class AcceptanceMonitor:
    """Judges the refusals that one tracker hears. ``now`` is the time of its event loop."""

    def __init__(
        self,
        config: NodeConfig,
        replica: Replica,
        links: TcpLinks,
        host: StandingHost,
        now: Callable[[], float],
    ) -> None:
        self._config = config
        self._replica = replica
        self._links = links
        self._host = host
        self._now = now
        self._heard: dict[str, tuple[HeardRefusal, float]] = {}
        self._shut_out_s: float | None = None
        self._named_s: float | None = None
        self._reported = ""
        self._timer: asyncio.TimerHandle | None = None
        links.on_refused = self._refused
        if config.by_secret or not config.may_found:
            self._look_later(LASTING_S)

    def close(self) -> None:
        self._links.on_refused = lambda node, refusal: None
        if self._timer is not None:
            self._timer.cancel()

    # -- what the others say -----------------------------------------------------------------------

    def _refused(self, node: str, refusal: HeardRefusal) -> None:
        if node not in self._links.others:
            return
        now_s, is_blank = self._now(), self._is_blank
        if not self._shutting_out():  # the refusals before this one have ended
            self._shut_out_s = None
        self._heard[node] = refusal, now_s
        if is_blank and refusal.cause is Cause.OTHER_NAME and refusal.firm:
            self._consider_name(refusal.cluster, now_s)
        if is_blank and not self._links.allowed.joining and self._blocking({Cause.NO_MEMBER}):
            self._replica.wait_to_join(True)
            self._look_later(0.0)
        if refusals := self._shutting_out():
            self._shut_out_s = now_s if self._shut_out_s is None else self._shut_out_s
            reason = self._why_shut_out(refusals)
            if now_s - self._shut_out_s >= LASTING_S and reason != self._reported:
                self._reported = reason
                self._host.shut_out(reason)

    def _consider_name(self, cluster: str, now_s: float) -> None:
        """Take the name ``cluster`` if more trackers with a history have it than have the present
        one. They get a moment to answer."""
        self._named_s = now_s if self._named_s is None else self._named_s
        names = [one.cluster for one in self._current().values() if one.firm]
        is_ahead = names.count(cluster) > names.count(self._config.cluster)
        if now_s - self._named_s >= LOOK_S and is_ahead and not self._has_met_history():
            self._host.rename(cluster)

    def _has_met_history(self) -> bool:
        """Whether it is linked with a tracker that has a history, or is too old to say."""
        stated = map(self._links.history_of, self._links.connected)
        return any(history is None or history.firm for history in stated)

    @property
    def _is_blank(self) -> bool:
        replica = self._replica
        return replica.journal.last_index <= 1 and not replica.membership.history.firm

    def _current(self) -> dict[str, HeardRefusal]:
        is_firm, since_s = self._replica.membership.history.firm, self._now() - FRESH_S
        return {
            node: refusal
            for node, (refusal, at_s) in sorted(self._heard.items())
            if at_s >= since_s and node in self._links.refused and (refusal.firm or not is_firm)
        }

    def _blocking(self, causes: set[Cause]) -> dict[str, HeardRefusal]:
        """Return the refusals with these causes, if they leave this tracker no majority."""
        refusals = {node: one for node, one in self._current().items() if one.cause in causes}
        listed = [member.node for member in self._config.members]
        voters = self._replica.membership.in_force.voters or listed
        return {} if is_majority(set(voters) - refusals.keys(), voters) else refusals

    def _shutting_out(self) -> dict[str, HeardRefusal]:
        passing = _WAITS if self._links.allowed.joining else {Cause.NO_MEMBER}
        return self._blocking(set(Cause) - passing)

    @property
    def trackers(self) -> list[str]:
        """The client addresses of the members for which this tracker waits. Their certificates have
        shown that they are of its secret."""
        found = []
        for refusal in self._current().values() if self._config.by_secret else ():
            with suppress(BadRequest):
                if refusal.cause in _WAITS:
                    found.append(str(Address.parse(refusal.endpoint)))
        return found

    # -- what the owner is told --------------------------------------------------------------------

    def why_waiting(self) -> str:
        """Say why this tracker is no voter, and which call makes it one."""
        node, own = self._config.node, str(self._config.client_advertised)
        current = self._current().values()
        if found := next((one for one in current if one.cause is Cause.LOST_MEMORY), None):
            return (
                f"the cluster knows another directory as {node}. This one waits for "
                f"{self._call(found, 'replace-node', node, own)}. That needs a majority of the old "
                f"directories; without one, use 'recover'"
            )
        if found := next((one for one in current if one.cause is Cause.NO_MEMBER), None):
            return (
                f"the cluster does not have {node} as a member, and no list of members changes "
                f"that. It waits for {self._call(found, 'add-node', own)}"
            )
        listed = self._replica.membership.history.founds
        if listed == (node,):
            wait_s = history_keeper.MEMBERS_WAIT_S
            return f"it founds a cluster unless members of one call within {wait_s:g} s"
        if missing := [self._why_missing(one, listed) for one in listed if one != node]:
            reasons = "; ".join(filter(None, missing)) or "they are meeting"
            return f"a cluster is founded once all of {', '.join(listed)} have met: {reasons}"
        if self._is_blank and not self._config.may_found and not self._has_met_history():
            return (
                f"{self._config.data_dir} has no data, and no member of the cluster has answered. "
                f"Mount its volume, start the other members, or restore a backup. To found a new "
                f"cluster, start all trackers once without --no-found"
            )
        return "the cluster has not added it as a voter"

    def _why_missing(self, node: str, listed: tuple[str, ...]) -> str:
        history = self._links.history_of(node)
        if history is None:
            return f"it has no connection to {node}"
        if history.founds and history.founds != listed:
            return f"{node} lists {', '.join(history.founds)}, and all need the same list"
        if history.founds:
            return ""
        why = "has a history already" if history.firm else "says that the cluster exists"
        return f"{node} {why}, so this one waits for it"

    def _call(self, member: HeardRefusal, command: str, *words: str) -> str:
        if self._host.is_embedded:
            call = f"{command.replace('-', '_')}({', '.join(map(repr, words))})"
            return f"{call} of a member's client"
        config = self._config
        place = ("--trackers", member.endpoint)
        if config.identity is not None:
            place = ("--data-dir", str(config.data_dir))
        return f"'{command_line(command, *words, *place)}'"

    def _why_shut_out(self, refusals: dict[str, HeardRefusal]) -> str:
        first = next(iter(refusals.values()))
        return (
            f"no majority accepts it, because of {', '.join(refusals)}: {first.reason}. "
            f"{self._remedy(first)}"
        )

    def _remedy(self, refusal: HeardRefusal) -> str:
        config = self._config
        way_in = "the cluster's secret or a join token"
        if config.identity is None and refusal.endpoint:
            way_in = f"--join {refusal.endpoint}"
        match refusal.cause:
            case Cause.LOST_MEMORY if self._is_blank:
                own = str(config.client_advertised)
                call = self._call(refusal, "replace-node", config.node, own)
                return f"Start it with {way_in}, and then use {call}"
            case Cause.OTHER_USER:
                return "Or run all trackers as one user"
            case Cause.OTHER_LIST:
                return (
                    "Give all founders the same list. A directory that has met another founder "
                    "keeps its first list, so empty it if it has no data"
                )
            case Cause.OTHER_NAME if not self._is_blank:
                return (
                    f"If {config.data_dir} was restored or recovered, keep it: it may have the "
                    f"only copy. {self._way_of_the_others()}. Otherwise correct the addresses of "
                    f"the other trackers, or move it aside"
                )
            case Cause.OTHER_NAME:
                return (
                    f"Correct the addresses of the other trackers, or start it with --cluster "
                    f"{refusal.cluster} and an empty directory"
                )
            case Cause.OTHER_AUTHORITY if config.by_secret:
                return (
                    "Its secret is of another cluster, or from before a 'rotate-ca'. Start it with "
                    "the present one, which 'p2p-cluster show-secret --data-dir DIR' prints for "
                    "the directory of a member"
                )
            case Cause.OTHER_AUTHORITY | Cause.REVOKED:
                return f"Start it with an empty directory and {way_in}"
        return (
            f"If the others have lost their data, {config.data_dir} may have the only copy, and "
            f"'recover' makes a cluster of it. Otherwise move it aside, and start with {way_in}"
        )

    def _way_of_the_others(self) -> str:
        """Say how the other trackers come to the cluster of this one."""
        config = self._config
        if config.by_secret:
            return "Start the others with empty directories"
        return (
            f"Start it without --member. Start the others with --cluster {config.cluster} and "
            f"empty directories, and add them with --join and 'add-node'"
        )

    def _look_later(self, after_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(after_s, self._look)

    def _look(self) -> None:
        """Log why this tracker waits, whenever that has changed, until it is a member."""
        if not self._links.allowed.joining:
            return
        may_found = self._is_blank and not self._config.joining and not self._has_met_history()
        if may_found and not self._blocking({Cause.NO_MEMBER}):
            self._replica.wait_to_join(False)
            return
        founds_alone = len(self._replica.membership.history.founds) == 1
        if self._is_blank and not (founds_alone or self._shutting_out()):
            why = self.why_waiting()
            if why != self._reported:
                self._reported = why
                log.warning("tracker %s is not ready: %s", self._config.node, why)
        self._look_later(LOOK_S)
