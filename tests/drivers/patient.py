"""A client of trackers that a slow machine does not make give up, or turn to another tracker."""

from __future__ import annotations

from functools import partial

from waiting import LIMIT_S

from tracker_raft.client import TrackerClient
from tracker_raft.config import ClientConfig

PATIENT = ClientConfig(
    deadline_s=LIMIT_S, connect_timeout_s=LIMIT_S, silence_s=LIMIT_S, attempt_timeout_s=LIMIT_S
)
patient_client = partial(TrackerClient, config=PATIENT)
