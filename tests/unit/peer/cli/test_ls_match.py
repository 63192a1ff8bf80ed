"""``ls --match``, with the other options of ``ls`` and with what people type by mistake."""

import json
from contextlib import nullcontext

import pytest
from click.testing import CliRunner
from machine_client import MachineClient

from peer.cli.group import main
from tracker_raft.testing import placeholder

TRACKERS = "--trackers", "127.0.0.1:1"


@pytest.fixture
def ls(monkeypatch):
    client = MachineClient()
    for name in ("old/report", "team/Reports", "team/notes"):
        client.publish(name, **placeholder(name))
    client.publish("team/Reports", **placeholder("second"), replace=True)
    for name in ("team/report.csv", "team/data.csv"):
        client.bind_origin(name, "https://origin.invalid/file")
    monkeypatch.setattr("peer.cli.names.TrackerClient", lambda **_: nullcontext(client))
    return lambda *words: CliRunner().invoke(main, ["ls", *words, *TRACKERS])


def test_a_pattern_combines_with_a_prefix_versions_and_origins(ls):
    def rows(*words):
        return [
            f"{one['name']}@{one['version']}" for one in json.loads(ls(*words, "--json").stdout)
        ]

    assert rows("--match", "*report*") == ["old/report@1", "team/Reports@2", "team/report.csv@0"]
    assert rows("t", "--match", "reports", "--versions") == ["team/Reports@1", "team/Reports@2"]
    assert rows("team/notes@v1", "--match", "NOTE") == ["team/notes@1"]
    assert rows("team/notes@v1", "--match", "report") == rows("--match", "nothing") == []


@pytest.mark.parametrize(
    ("words", "status", "said"),
    [
        (["--match", "plan"], 0, "no name matches 'plan'\n"),
        (["--match", "plan"], 0, "folders too: p2p-cluster ls --match plan --inside --trackers"),
        (["old/", "--match", "*s*"], 0, "no name that starts with 'old/' matches '*s*'\n"),
        (["--match", "rep*"], 0, "inside names: p2p-cluster ls --match '*rep*' --trackers"),
        (["*report*"], 0, "to search: p2p-cluster ls --match '*report*' --trackers"),
        (["--match", "a.pdf", "b.pdf", "c.pdf"], 2, "Quote a pattern"),
        (["--match", ""], 2, "it is empty"),
        (["--match", "x" * 513], 2, "has 513 bytes, expected 0 to 512"),
    ],
)
def test_a_search_without_a_result_says_why(ls, words, status, said):
    result = ls(*words)
    assert (result.exit_code, result.stdout) == (status, "")
    assert said in result.stderr
