"""Defines what the choice of copies needs to know about the servers on the hosts. Pure.

A copy of a placed version is more than files when a server has loaded it: to move or evict it takes
that server out of service. The rollouts know which host runs what, and answer these questions.
"""

from __future__ import annotations

from collections.abc import Iterable


class Servers:
    """Tells the choice of copies what each host runs. This base class says that nothing runs. A
    subclass must answer from replicated state alone."""

    def is_limited(self, reference: str) -> bool:
        """Whether a placed reference has a concurrency limit (``--at-once``)."""
        return False

    def runs(self, reference: str, peer: str) -> bool:
        """Whether the host of an agent runs some version of a placed reference.

        A host for which this is false can lose its place. So it stays true while the host switches,
        after a switch has failed, and while its agent is gone. When the answer changes, call
        :meth:`~.table.CopyTable.servers_changed`.
        """
        return False

    def running_among(self, reference: str, peers: Iterable[str]) -> set[str]:
        """Return those of ``peers`` for which :meth:`runs` is true."""
        return {peer for peer in peers if self.runs(reference, peer)}

    def handing_over(self, peer: str, content: bytes) -> str:
        """The version, as ``NAME@vN``, for which an agent must keep this content until its
        successor runs. The text is empty if there is no such version."""
        return ""

    def is_placed_on(self, name: str, peer: str) -> bool:
        """Whether a placement of any reference of ``name`` selects this agent."""
        return False

    def is_released(self, name: str, content: bytes) -> bool:
        """Whether a placed reference of ``name`` names this content, and has not halted."""
        return False

    def has_halted(self, name: str, version: int) -> bool:
        """Whether the release of a version has halted, and no other reference is at it."""
        return False

    def was_undone(self, name: str, version: int) -> bool:
        """Whether a placed reference has gone back from its latest release of a version."""
        return False
