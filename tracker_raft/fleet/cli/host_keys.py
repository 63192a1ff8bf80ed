"""Which key a host uses, for ``revoke``.

An agent declares its host name itself, so a name proves nothing. The trackers record the key of the
connection, which an agent cannot choose.
"""

from __future__ import annotations

from collections.abc import Sequence

import click

from tracker_raft.cli.common import APP
from tracker_raft.client.results import KeyState
from tracker_raft.errors import LocalError
from tracker_raft.fleet.client.results import AgentRecord
from tracker_raft.protocol.access import AccessRole
from tracker_raft.protocol.operation import ID_CHARS
from tracker_raft.support.output.hints import command_line
from tracker_raft.support.output.printing import print_table
from tracker_raft.support.output.units import first_few


class HostKeys:
    """The agents of a cluster, with their keys."""

    def __init__(self, agents: Sequence[AgentRecord], keys: Sequence[KeyState]) -> None:
        self._agents = agents
        self._keys = {one.key: one for one in keys}

    def _named(self, host: str) -> list[AgentRecord]:
        return [one for one in self._agents if host in (one.host, one.peer)]

    def _hosts_of(self, key: str) -> list[str]:
        return sorted({one.host for one in self._agents if one.key == key})

    def keys_of(self, host: str) -> list[KeyState]:
        """The keys of the agents with this host name or peer id."""
        used = dict.fromkeys(one.key for one in self._named(host))
        return [self._keys[key] for key in used if key in self._keys]

    def users_of(self, key: str) -> str:
        """The hosts that use a key, for a message; empty if there are none."""
        hosts = self._hosts_of(key)
        return f"host{'s' if len(hosts) > 1 else ''} {first_few(hosts)}" if hosts else ""

    def key_to_revoke(self, host: str, *, force: bool) -> str:
        """The id of the one key of ``host``; ``host`` itself if no agent has that name. Prints the
        candidates and raises if the choice needs a person."""
        if not self._named(host):
            return host
        known = self.keys_of(host)
        valid = [one for one in known if not one.revoked]
        if not valid:
            raise click.UsageError(
                f"the key of host {host} is already revoked; nothing was done"
                if known
                else f"the trackers do not report the key of host {host}; nothing was done. Revoke "
                f"the name or id that '{APP} certs' lists for it"
            )
        key = valid[0]
        if len(valid) > 1:
            why = f"{len(valid)} keys claim to be host {host}"
            cure = f"Choose one, and run '{APP} revoke ID'"
        elif key.role == AccessRole.TRACKER:
            why = f"host {host} uses the key of tracker {key.name}"
            cure = f"Stop its agent, or remove the tracker with '{APP} remove-node {key.name}'"
        elif key.role == AccessRole.OPERATOR:
            why = f"host {host} uses the key of operator {key.name}, who would lose access too"
            cure = f"To revoke that key anyway, run: {command_line('revoke', key.key[:ID_CHARS])}"
        elif len(self._hosts_of(key.key)) > 1 and not force:
            why = f"{self.users_of(key.key)} share one key"
            cure = "--force revokes all of these hosts"
        else:
            return key.key
        self._print(valid)
        raise LocalError(f"{why}; nothing was done. {cure}")

    def _print(self, keys: Sequence[KeyState]) -> None:
        rows = [
            (agent.host, agent.state, key.name, key.role, key.key[:ID_CHARS], agent.peer)
            for key in keys
            for agent in self._agents
            if agent.key == key.key
        ]
        print_table(("host", "state", "joined as", "role", "id", "peer"), rows, spare=("peer",))
