"""Adds to the replies to reads what only clients act on, and no replicated rule. Pure."""

from __future__ import annotations

from hashlib import blake2b
from typing import Any, Final

import msgpack

from tracker_raft.fleet.protocol.agents import ReadAgents
from tracker_raft.fleet.protocol.copies import ReadCopies
from tracker_raft.fleet.protocol.placements import ReadRollout
from tracker_raft.fleet.protocol.turns import ReadSwitches
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.operation import Operation

STARTS: Final = 2**31 - 1
"""How many values ``start_id`` has. It fits a JSON number, and is no use as the agent's ``run``."""
_ROWS: Final[dict[type[Operation], str]] = {
    ReadRollout: "hosts",
    ReadCopies: "hosts",
    ReadAgents: "agents",
}
EXTENDED: Final[tuple[type[Operation], ...]] = (*_ROWS, ReadSwitches)


def with_extras(read: Operation, body: dict[str, Any], machine: TrackerMachine) -> dict[str, Any]:
    """Return the reply to one of the :data:`EXTENDED` reads. By ``soaks``, clients recognise a
    cluster that drops none of their arguments. An agent's ``start_id`` changes when it restarts.
    ``page`` is a hash of the hosts of a rollout, which are left out if the client has them."""
    if isinstance(read, ReadSwitches):
        return {**body, "soaks": True} if machine.features.soaks else body
    body = _with_starts(read, body, machine)
    if not isinstance(read, ReadRollout):
        return body
    page = blake2b(msgpack.packb(body["hosts"]), digest_size=8).hexdigest()
    return {**body, "page": page, **({"hosts": []} if page == read.unless else {})}


def _with_starts(read: Operation, body: dict[str, Any], machine: TrackerMachine) -> dict[str, Any]:
    def extended(row: dict[str, Any]) -> dict[str, Any]:
        holder = machine.placements.copies.holders.get(row["peer"])
        return row if holder is None else {**row, "start_id": holder.run % STARTS + 1}

    key = _ROWS[type(read)]
    return {**body, key: [*map(extended, body[key])]}
