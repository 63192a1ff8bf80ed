"""``--help`` is short, ``--help-all`` is whole, and nothing else depends on the difference."""

import re

import click
import pytest
from click.shell_completion import ShellComplete
from click.testing import CliRunner

from peer.cli.group import main
from tracker_raft.cli import group as cluster_cli
from tracker_raft.cli.short_help import FIRST_COMMANDS, RARE_OPTIONS


def screen(*words, program=main):
    result = CliRunner().invoke(program, words, prog_name="p2p-cluster")
    assert result.exit_code == 0, result.output
    return result.stdout


def commands_in(text):
    return re.findall(r"^  ([a-z][a-z-]+)  ", text, re.MULTILINE)


def explained_in(text):
    section = text.partition("\nOptions:\n")[2].partition("\n\n")[0]
    return set(re.findall(r"^  (?:-\w, )?(--[\w-]+)", section, re.MULTILINE))


def completions(*words, typed=""):
    found = ShellComplete(main, {}, "p2p-cluster", "_").get_completions([*words], typed)
    return {one.value for one in found}


def test_help_lists_a_few_commands_and_leads_to_all():
    text = screen("--help")
    listed = commands_in(text)
    assert listed == " ".join(FIRST_COMMANDS.values()).split()
    assert listed.index("share") < listed.index("join") < listed.index("up")
    assert listed[-3:] == ["agent", "push", "place"]
    assert len(listed) <= 17
    assert f"'p2p-cluster --help-all' lists all {len(main.commands)} commands." in text
    assert CliRunner().invoke(main, [], prog_name="p2p-cluster").output == text


def test_the_program_of_the_trackers_lists_only_its_own_commands():
    text = screen("--help", program=cluster_cli.main)
    assert commands_in(text)[:4] == ["join", "invite", "up", "status"]
    assert "Share and fetch" not in text


@pytest.mark.parametrize("name", RARE_OPTIONS)
def test_a_rare_option_is_named_by_help_explained_by_help_all_and_completed(name):
    rare = set(RARE_OPTIONS[name].split())
    whole, short = screen(name, "--help-all"), screen(name, "--help")
    assert explained_in(whole) - explained_in(short) == rare | {"--help-all"}
    assert rare <= set(short.partition("which --help-all explains:")[2].split())
    assert rare | {"--help-all"} <= completions(name, typed="--")
    assert not any(one.required for one in main.commands[name].params if rare & set(one.opts))


@pytest.mark.full
def test_every_command_takes_help_all_and_none_explains_many_options_without_it():
    for name, command in main.commands.items():
        for path in ([name], *([name, inner] for inner in getattr(command, "commands", ()))):
            assert screen(*path, "--help-all").startswith("Usage: p2p-cluster ")
            assert len(explained_in(screen(*path, "--help"))) <= 15, path


@pytest.mark.parametrize(
    ("path", "more"),
    [
        (["rm"], "In a fleet, "),
        (["user", "revoke"], "In a fleet, "),
        (["namespace"], "close-mirror"),
    ],
)
def test_only_help_all_has_the_fleets_part_and_help_leads_to_it(path, more):
    short = screen(*path, "--help")
    assert more not in short
    assert short.endswith(f"'p2p-cluster {' '.join(path)} --help-all' shows more.\n")
    assert more in screen(*path, "--help-all")


def test_rare_commands_and_options_are_completed_and_suggested():
    assert completions() == completions("help") == set(main.commands)
    assert completions("help", "store", typed="g") == {"gc"}
    assert completions("help", "get") == set()
    assert "'p2p-cluster rotate-ca'" in CliRunner().invoke(main, ["rotate"]).output
    assert "--sequential" in CliRunner().invoke(main, ["get", "a", "--sequental"]).output


@pytest.mark.parametrize("path", [(), ("get",), ("store",), ("store", "gc"), ("publish",)])
def test_the_command_help_shows_the_same_screens(path):
    assert screen("help", *path) == screen(*path, "--help")
    whole = screen(*path, "--help-all")
    assert screen("help", *path, "--all") == screen("help", *path, "--help-all") == whole


def test_help_ignores_the_arguments_of_a_command():
    assert screen("help", "get", "models/a") == screen("get", "--help")
    assert screen("get", "", "--help-all") == screen("get", "--help-all")


@pytest.mark.parametrize(
    ("words", "said"),
    [(["pull"], "Did you mean 'p2p-cluster get NAME'?"), (["store", "xyzzy"], "No such command")],
)
def test_help_for_an_unknown_command_is_a_usage_error(words, said):
    result = CliRunner().invoke(main, ["help", *words])
    assert result.exit_code == click.UsageError.exit_code
    assert said in result.output


def test_no_help_screen_has_a_control_character():
    """Broken: a mark for click that does not begin a paragraph is printed."""

    def paths(command, *words):
        yield words
        for name, one in getattr(command, "commands", {}).items():
            yield from paths(one, *words, name)

    screens = {words: screen(*words, "--help-all") for words in paths(main)}
    assert ("namespace", "grant") in screens
    assert [words for words, text in screens.items() if re.search(r"[\0-\t\v-\x1f]", text)] == []


def test_replace_node_says_what_the_same_id_costs():
    assert "NODE is removed first" in " ".join(screen("replace-node", "--help").split())
