"""The CPU time of a simulated swarm: what each step costs, and the queue for a processor."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Costs:
    """Seconds of CPU time, as ``python -m bench swarm-costs`` measures them."""

    release_s: float = 0.0
    """An agent learns of a version, stores it, switches to it and reports."""
    handshake_s: float = 0.0
    """Each end of a new connection."""
    greeting_s: float = 0.0
    """Each end, when a download begins to use a connection."""
    mib_s: float = 0.0
    """Both ends together, for a MiB of pieces."""
    idle_share: float = 0.0
    """An idle agent, in each second."""
    tracker_release_s: float = 0.0
    """The tracker, for each host of a release."""
    tracker_idle_share: float = 0.0
    """The tracker, for each idle host in each second."""
    commands_s: float = 0.0
    """The wall time of ``push`` and ``rollout --wait`` if only the first two holders exist."""


MEASURED = Costs(
    release_s=0.028,
    handshake_s=0.0024,
    greeting_s=0.0011,
    mib_s=0.011,
    idle_share=0.0023,
    tracker_release_s=0.0033,
    tracker_idle_share=2.6e-05,
    commands_s=0.78,
)
"""With 20 agents on two cores of an AMD EPYC."""
SENDER_PART = 0.3
"""The sender's part of :attr:`Costs.mib_s`, from the ``cpu`` case of ``bench report``."""


class Overloaded(ValueError):
    """The idle load alone needs more than a processor has."""


class Processor:
    """Does its work in the order of arrival, on the cores that the idle load leaves free."""

    __slots__ = ("_free_at_s", "_speed")

    def __init__(self, cores: float, idle_load: float) -> None:
        if idle_load >= cores:
            raise Overloaded(f"the idle load needs {idle_load:.1f} cores of {cores:g}")
        self._speed, self._free_at_s = cores - idle_load, 0.0

    def take(self, cpu_s: float, now_s: float) -> float:
        """Queue some work, and return the seconds until it is done."""
        self._free_at_s = max(self._free_at_s, now_s) + cpu_s / self._speed
        return self._free_at_s - now_s
