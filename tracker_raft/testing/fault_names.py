"""The names of the faults, for type checkers and for completion in a shell. This module imports no
fault, so Tab stays quick."""

from typing import Final, Literal, TypeAlias, get_args

OfTrackersAndAgents: TypeAlias = Literal[
    "kill-leader",
    "kill-follower",
    "kill-majority",
    "kill-all",
    "pause-leader",
    "pause-majority",
    "restart-leader",
    "rolling-restart",
    "isolate-leader",
    "isolate-majority",
    "bridge",
    "mute-leader",
    "delay",
    "loss",
    "slow-disk",
    "hanging-disk",
    "full-disk",
    "failing-disk",
    "flip-bit",
    "lose-file",
    "lose-disk",
    "drift",
    "add-member",
    "replace-member",
    "kill-agent",
    "rot-store",
    "wipe-store",
    "fill-store",
    "freeze-agent",
    "slow-agent",
    "crash-loop-agent",
]
FaultName: TypeAlias = Literal[OfTrackersAndAgents, "cut-pieces", "cut-and-lose-disk"]
"""The name of a fault in ``NEMESES``, ``AGENT_NEMESES`` or ``SERVICE_NEMESES``. At run time it is a
plain string."""

FAULT_NAMES: Final[tuple[FaultName, ...]] = get_args(OfTrackersAndAgents)
"""The faults of ``p2p-cluster chaos``, which runs no service."""
