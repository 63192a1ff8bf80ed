"""A TrackerNode reads the variables of the command ``node`` as that does."""

from pathlib import Path

import pytest

from tracker_raft import BadArgument, TrackerNode
from tracker_raft.cli.node import node
from tracker_raft.node.environment import VARIABLES, arguments_in

PREFIX = "P2P_NODE_"


def test_it_knows_every_variable_of_the_command_but_those_of_the_log():
    of_command = {one.envvar for one in node.params if one.envvar} | {"P2P_NODE_SECRET"}
    assert VARIABLES.keys() == of_command - {"P2P_NODE_LOG_LEVEL", "P2P_NODE_LOG_FORMAT"}


def test_the_values_have_the_forms_of_the_command():
    variables = {
        "DATA_DIR": "data\r",
        "ID": "a",
        "MEMBERS": "a=h:1  b=h:2",
        "FOUND": "False",
        "SECURE": "",
        "ELECTION_TIMEOUT": "500",
        "SECRET": "text",
        "SECRET_FILE": "file",
    }
    assert arguments_in({PREFIX + key: one for key, one in variables.items()}, {"node": "b"}) == {
        "data_dir": "data",
        "node": "b",
        "members": ["a=h:1", "b=h:2"],
        "found": False,
        "election_timeout_s": 0.5,
        "secret": Path("file"),
    }


def test_each_variable_is_an_argument(monkeypatch):
    for name in VARIABLES:
        monkeypatch.setenv(name, "pinned" if "TRUST" in name else "1")
    assert TrackerNode.from_environment().id == "1"


@pytest.mark.parametrize("name", ["DATA_DIR", "FOUND", "ELECTION_TIMEOUT"])
def test_an_error_names_the_variable(name):
    variables = {
        f"{PREFIX}DATA_DIR": "data",
        PREFIX + name: "" if name == "DATA_DIR" else "perhaps",
    }
    with pytest.raises(BadArgument, match=PREFIX + name):
        arguments_in(variables, {})
