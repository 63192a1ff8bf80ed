"""Keeps the host's record of the trackers' silence true while no job asks them.

Otherwise a job could take a short silence for the rest of an outage that has ended long ago.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from peer.fleet.agent.heartbeat import Heartbeat
from peer.fleet.agent_socket.location import silence_beside
from peer.fleet.fetching.tracker_silence import TrackerSilence
from peer.tasks import Scope

LOOK_S: Final = 1.0
"""The agent asks the trackers within this time after a job has recorded a silence."""


def follow_silences(
    scope: Scope, socket: Path, cluster: Callable[[], list[str]], heartbeat: Heartbeat
) -> TrackerSilence:
    """Record the outcome of each heartbeat, and send one when a job has had no answer. Return the
    record."""
    silence = TrackerSilence([socket], cluster)
    heartbeat.on_answer, heartbeat.on_unanswered = silence.note_answer, silence.note_unanswered

    def step(_now_s: float) -> None:
        if silence.length_s():
            heartbeat.probe()

    scope.on_changes("agent-silences", step, lambda: [silence_beside(socket)], LOOK_S)
    return silence
