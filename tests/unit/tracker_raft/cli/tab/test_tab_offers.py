"""What Tab offers for nodes and names, and that every command offers them."""

import re
from bisect import bisect_right
from contextlib import nullcontext

import click
import pytest
from click.testing import CliRunner
from machine_client import MachineClient

from peer.cli.group import main
from tracker_raft.cli.tab import sources
from tracker_raft.cli.tab.parameters import SOURCES
from tracker_raft.cli.tab.segments import PAGE, PAGES_MAX, next_segments
from tracker_raft.errors import NoTracker
from tracker_raft.testing import placeholder

LOOKS_COMPLETED = re.compile(r"\b(NODE|ID|NAME|PREFIX|REFERENCE)\b")
NEW_NODES = "add-node node, node members, node node, replace-node new, restore node"
OTHER_THINGS = (
    "agent oci_share, agent signed_by, follow signed_by, get signed_by, path signed_by, "
    "invite name, join name, namespace close-mirror lines, node cluster, recover cluster, "
    "restore cluster, revoke who, user quota who, user revoke who"
)
"""These name a user, a key, a cluster or a registry."""


def parameters(command, path=()):
    for one in command.params:
        if not getattr(one, "is_flag", False) and one.type is click.STRING:
            yield " ".join([*path, one.name]), one.metavar or one.name.upper()
    for name, inner in getattr(command, "commands", {}).items():
        yield from parameters(inner, (*path, name))


@pytest.mark.full
def test_every_parameter_that_takes_a_node_or_a_name_has_offers():
    """Add a new one to the table of ``tab/parameters.py``, or to the exceptions here."""
    taking = {name for name, shown in parameters(main) if LOOKS_COMPLETED.search(shown)}
    assert taking - {*f"{NEW_NODES}, {OTHER_THINGS}".split(", ")} == SOURCES.keys()


@pytest.fixture
def tab(monkeypatch):
    client = MachineClient()
    for name in ("m", "my file", "-m", "team/a/b", "team/c"):
        client.publish(name, **placeholder(name))
    client.tag("m@v1", "stable")
    client.bind_origin("team/at-origin", "https://origin.invalid/file")
    asking = nullcontext(lambda read, decode: decode(client.call(read).body))
    monkeypatch.setattr(sources, "_asking", lambda ctx: asking)

    def press(*parts):
        """Ask as the script of click does, which earlier releases have installed."""
        env = {"COMP_WORDS": "\n".join(["p2p-cluster", *parts]), "COMP_CWORD": str(len(parts))}
        env["_P2P_CLUSTER_COMPLETE"] = "bash_complete"
        result = CliRunner().invoke(main, [], prog_name="p2p-cluster", env=env)
        assert (result.exit_code, result.stderr) == (0, "")
        return [line.removeprefix("plain,") for line in result.stdout.split()]

    return press


def test_each_command_gets_the_forms_that_it_takes(tab):
    assert tab("watch", "") == ["m", "team/"], "that script cannot quote, and '-m' is an option"
    assert tab("ls", "--trackers", "h", ":", "1", "team/") == [
        "team/a/",
        "team/at-origin",
        "team/c",
    ]
    assert tab("tag", "m", "@") == ["@stable", "@v1"]
    assert tab("rm", "m", "@") == ["@v1"]
    assert tab("untag", "m") == ["m@"]
    assert tab("untag", "m", "@", "s") == ["@stable"]
    assert tab("audit", "--name", "=", "t") == ["team/"]
    assert tab("watch", "m", "@") == tab("rm", "unknown", "@") == []


def offers(names, typed, answers=PAGES_MAX):
    asked = []

    def page(after):
        asked.append(after)
        assert len(asked) <= PAGES_MAX
        if len(asked) > answers:
            raise NoTracker("the time is over")
        rest = names[bisect_right(names, after) :]
        return rest[:PAGE], len(rest) > PAGE

    return next_segments(typed, page), len(asked)


def test_a_large_folder_takes_one_page():
    names = [f"{folder}/{number:04}" for folder in "abc" for number in range(1_000)]
    assert offers(names, "") == ({"a/", "b/", "c/"}, 4)


def inserted(found):
    """Return the longest text with which all offers begin."""
    first, last = min(found), max(found)
    return next(first[:n] for n in range(len(first), -1, -1) if last.startswith(first[:n]))


@pytest.mark.parametrize("form", ["run-{:06}", "run-{:06}/file"])
def test_the_shell_inserts_only_what_all_names_begin_with(form):
    names = [form.format(number) for number in range(20_000)]
    found, pages = offers(names, "r")
    assert inserted(found) == "run-0" and pages < 10
    assert inserted(offers(names, "r", answers=1)[0]) == "r"
    assert offers(names, "r", answers=0)[0] == set()
