"""Reads the part of a state machine that clients can observe."""

from __future__ import annotations

from typing import Any

import msgpack

from tracker_raft.machine.tracker_machine import TrackerMachine


def visible(machine: TrackerMachine) -> Any:
    """The state as a snapshot tells it, without the place in the log and the refusals' texts."""
    state: dict[str, Any] = {"time_ms": machine.time_ms, "version": machine.version}
    for block in machine.snapshot():
        message = msgpack.unpackb(block[4:])
        decoded = msgpack.unpackb(message["body"])
        match message["kind"]:
            case "head":
                state["opened"] = decoded["sessions_opened"]
            case "replies":
                state["replies"] = [
                    (*place, reply if isinstance(reply, bytes) else reply[0])
                    for *place, reply in decoded
                ]
            case "end":
                pass
            case kind:
                state[kind] = decoded
    return state
