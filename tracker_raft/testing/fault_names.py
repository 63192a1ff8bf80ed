"""The names of the faults, for type checkers and for completion in a shell. This module imports no
fault, so Tab stays quick."""

from typing import Final, Literal, TypeAlias, get_args

FaultName: TypeAlias = Literal[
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
"""The name of a fault in ``NEMESES`` or ``AGENT_NEMESES``. At run time it is a plain string."""

FAULT_NAMES: Final[tuple[FaultName, ...]] = get_args(FaultName)
