"""Splits the hosts of a benchmark into two sites, which one link joins."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

from bench.harness.hosts import Host

ENDS = "outward", "inward"
"""The devices at the trunk's ends, named after the direction in which each sends."""


class Trunk:
    """Moves the hosts ``far`` to a bridge of their own. All their traffic with the other hosts then
    takes one link, which carries ``mbit`` in each direction, or is unlimited."""

    def __init__(self, far: Sequence[Host], mbit: int | None) -> None:
        hub = far[0].hub
        assert hub is not None
        self._devices = Path(f"/proc/{hub.pid}/net/dev")
        outward, inward = ENDS
        hub.ip(
            "link add far type bridge",
            "link set far up",
            f"link add {outward} type veth peer name {inward}",
            f"link set {outward} master hub up",
            f"link set {inward} master far up",
            *(f"link set {host.name} master far" for host in far),
        )
        if mbit is not None:
            for end in ENDS:
                shaper = f"qdisc replace dev {end} root tbf rate {mbit}mbit burst 128k latency 50ms"
                subprocess.run([*hub.enter, "tc", *shaper.split()], check=True)

    def crossed_bytes(self) -> int:
        """Return what has crossed so far in both directions, with all headers."""
        table = self._devices.read_text()
        return sum(int(table.partition(f"{end}:")[2].split()[8]) for end in ENDS)
