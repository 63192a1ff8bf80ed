"""Which command a name gets, and which settings an agent refuses at its start."""

import os

import pytest
from click.testing import CliRunner

from peer.fleet.agent.shell_commands import check_commands, shell_commands
from peer.fleet.cli.agent import agent
from tracker_raft.errors import BadRequest
from tracker_raft.fleet.switch_settings import command_and_limit
from tracker_raft.settings import Settings

FILE = """
on_switch = "all"
switch_timeout = "2m"
[switch.m]
command = "bare"
timeout = 30
[switch."m@stable"]
command = "exact"
[switch."m@test"]
command = false
[switch."llama-3.1"]
timeout = "1h"
"""


@pytest.fixture
def file(tmp_path):
    (tmp_path / "own").mkdir(mode=0o755)
    path = tmp_path / "own" / "p2p.toml"
    path.write_text(FILE)
    path.chmod(0o644)
    return path


@pytest.mark.parametrize(
    ("name", "chosen"),
    [
        ("m@stable", ("exact", 30)),
        ("m@next", ("bare", 30)),
        ("m", ("bare", 30)),
        ("m@test", (None, 30)),
        ("llama-3.1@v2", ("variable", 3600)),
        ("m/other", ("variable", 120)),
    ],
)
def test_the_most_specific_setting_counts(file, name, chosen):
    given = Settings.load(file, {"P2P_ON_SWITCH": "variable"})
    assert command_and_limit(name, given.switch, given.on_switch, given.switch_timeout_s) == chosen


def test_a_file_in_the_working_directory_sets_nothing(file, monkeypatch):
    monkeypatch.chdir(file.parent)
    monkeypatch.setenv("HOME", str(file.parent))
    monkeypatch.setenv("XDG_CONFIG_HOME", ".")
    (file.parent / "p2p-cluster").symlink_to(".")
    assert shell_commands(Settings.load(environment={}), file.parent, print) is None


@pytest.mark.parametrize(
    ("text", "options", "cure"),
    [
        ("", ["--on-switch", " "], "empty; write one"),
        ("", ["--on-switch", "echo 'a"], "is not valid"),
        ("", ["--switch-timeout", "0"], "more than 0"),
        ('on_switch = ["a", "b"]', [], "as one text"),
        ('on_switch = "a\\u0000"', [], "NUL"),
        ('switch_timeout = "soon"', [], "such as 30s"),
        ("switch_timeout = true", [], "such as 30s"),
        ('switch = "a"', [], "a table for each name"),
        ('[switch]\nm = "a"', [], "with command or timeout"),
        ('[switch.m]\ncommand = ""', [], "command = false"),
        ("[switch.m]\ncommand = true", [], "as one text"),
        ('[switch.m]\nzone = "a"', [], "above the first table"),
        ('[switch.llama-3.1]\ncommand = "a"', [], '[switch."llama-3.1"]'),
        ('[switch."m@"]\ncommand = "a"', [], "expected 1 to 63"),
        ('[switch."models/*"]\ncommand = "a"', [], "give each name"),
        ('[switch."hf://a/b"]\ncommand = "a"', [], "give a published name"),
    ],
)
def test_a_wrong_setting_is_refused_before_anything_is_made(file, text, options, cure):
    file.write_text(text)
    store = file.parent / "store"
    words = ["--trackers", "127.0.0.1:1", "--config", str(file), "--store", str(store)]
    result = CliRunner().invoke(agent, [*words, *options])
    assert result.exit_code == 2
    assert cure in result.stderr
    assert not store.exists()


@pytest.mark.parametrize("by_link", [False, True])
def test_commands_come_only_from_a_file_that_nobody_else_can_change(file, tmp_path, by_link):
    (link := tmp_path / "link").symlink_to("own/p2p.toml")

    def check(paths=None):
        check_commands(Settings.load(link if by_link else file, {}), tmp_path / "store", paths)

    check()
    with pytest.raises(BadRequest, match="publishers fill"):
        check(paths=file.parent)
    file.parent.chmod(0o777)
    with pytest.raises(BadRequest, match=f"chmod go-w {file.parent}'"):
        check()
    file.parent.chmod(0o1777)
    check()
    file.chmod(0o646)
    with pytest.raises(BadRequest, match=f"chmod go-w {file}'"):
        check()
    file.write_text('zone = "a"')
    check()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files away")
@pytest.mark.parametrize(("owner", "cure"), [((54321, 0), "54321 owns"), ((0, 54321), "chmod")])
def test_a_file_of_another_user_or_a_shared_group_is_refused(file, tmp_path, owner, cure):
    file.chmod(0o664)
    os.chown(file, *owner)
    with pytest.raises(BadRequest, match=cure):
        check_commands(Settings.load(file, {}), tmp_path / "store", None)
