"""What an instance of a service is started with."""

import os
import sys

import pytest

from tracker_raft import BadRequest
from tracker_raft.testing import ServiceCluster
from tracker_raft.testing.service.command import ServiceCommand


def test_only_the_program_and_its_scripts_become_absolute(tmp_path):
    (tmp_path / "service.py").touch()
    (tmp_path / "data").touch()
    words = ["python", "service.py", "data", ".", "--port={web}", "{other}", "x" * 5000]
    command = ServiceCommand(words, ["web"], {}, [tmp_path / "empty", tmp_path])
    script = str(tmp_path / "service.py")
    assert command.words_for({"web": 80}) == [
        "python",
        script,
        "data",
        ".",
        "--port=80",
        *words[5:],
    ]


def test_an_instance_gets_its_own_places_and_none_of_the_users(tmp_path, monkeypatch):
    for name in "XDG_CACHE_HOME", "P2P_STATE_DIR", "P2P_IDENTITY", "P2P_NODE_JOIN", "MINE":
        monkeypatch.setenv(name, "mine")
    command = ServiceCommand(["x"], ["web"], {"P2P_UP": "1M"}, [tmp_path])
    found = command.environment(tmp_path / "n1", {"web": 80}, {"P2P_NODE_ID": "n1"})
    assert [name for name, value in found.items() if value == "mine"] == ["MINE"]
    assert (found["P2P_UP"], found["P2P_PORT_WEB"], found["P2P_NODE_ID"]) == ("1M", "80", "n1")
    assert [found["HOME"], found["TMPDIR"]] == [f"{tmp_path}/n1/{one}" for one in ("home", "tmp")]
    assert found["PYTHONPATH"].split(os.pathsep)[0] == str(tmp_path)


async def check(service):
    return False


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        ({"command": "python service.py"}, "list"),
        ({"command": []}, "list of its words"),
        ({"ports": ["web", "WEB"]}, "different names"),
        ({"ports": ["my web"]}, "different names"),
        ({"ports": [8080]}, "ports"),
        ({"instances": 2}, "odd number"),
        ({"healed": lambda: True}, "one argument"),
        ({"healed": check}, "async def"),
    ],
)
def test_a_wrong_argument_starts_nothing(arguments, why):
    with pytest.raises(BadRequest, match=why):
        ServiceCluster.up(**{"command": [sys.executable], **arguments})
