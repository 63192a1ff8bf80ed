"""The agents of a ``ChaosCluster`` with the limits of :mod:`peer_limits`."""

import os
from pathlib import Path

import pytest

from tracker_raft.cluster.command_process import CommandProcess
from tracker_raft.cluster.process import child_environment
from tracker_raft.fleet.testing import agents


@pytest.fixture(autouse=True)
def patient_agents(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also for the commands of ``Agents.run``."""

    def start(label, _module, words, directory, environment):
        places = child_environment().get("PYTHONPATH"), str(Path(__file__).parents[1])
        environment = {**environment, "PYTHONPATH": os.pathsep.join(filter(None, places))}
        return CommandProcess(label, "peer_limits", words, directory, environment)

    monkeypatch.setattr(agents, "CommandProcess", start)
