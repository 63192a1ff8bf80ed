"""Every option for a time, a size or a rate has the one parser of its kind."""

from __future__ import annotations

import re

import click
import pytest

from peer.cli.group import main
from tracker_raft.cli.value_types import RATE, Duration
from tracker_raft.support.values import size_of

TIMES = re.compile(r"timeout|deadline|--(for|every|since|minutes)\b|-after|_m?s\b|TIME|SECONDS")
COUNTS = {"--requests"}
"""Per second, which their names say as those of times do."""


def options(command=main, path=""):
    for one in command.params:
        if isinstance(one, click.Option) and not one.is_flag and one.opts[0] not in COUNTS:
            yield f"{path} {one.opts[0]}".strip(), one
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from options(command.get_command(context, name), f"{path} {name}")


def test_no_option_has_a_parser_of_its_own() -> None:
    times, sizes, rates = [], [], []
    for path, one in options():
        words = f"{one.opts[0]} {one.name} {one.metavar}"
        if re.search(r"RATE|--(up|down|rate)\b|bytes_s", words):
            assert one.type is RATE, path
            rates.append(path)
        elif re.search(r"SIZE|bytes|size|--limit", words):
            for text in "2TiB", "500Gi", "1.5 GB":
                assert one.type.convert(text, one, None) == size_of(text), path
            sizes.append(path)
        elif TIMES.search(words) or isinstance(one.type, click.types.FloatParamType):
            assert type(one.type) is Duration, path
            times.append(path)
    assert {"push --timeout", "path --deadline", "drain --timeout", "audit --since"} <= {*times}
    assert {"store gc --limit", "user quota --bytes"} <= {*sizes}
    assert {"get --up", "publish --rate"} <= {*rates}


def test_variables_of_a_tracker_may_come_from_windows(monkeypatch) -> None:
    given = {"DATA_DIR": "d", "LOG_LEVEL": "DEBUG", "ELECTION_TIMEOUT": "1s"}
    for name, value in given.items():
        monkeypatch.setenv(f"P2P_NODE_{name}", f"{value}\r")
    node = main.get_command(click.Context(main), "node")
    found = node.make_context("node", ["--id", "n1"]).params
    assert (str(found["data_dir"]), found["log_level"]) == ("d", "debug")
    assert found["election_timeout_ms"] == 1000


def test_a_bare_number_keeps_its_unit_and_limits_hold() -> None:
    found = dict(options())

    def read(path, text):
        return found[path].type.convert(text, None, None)

    assert read("get --timeout", "90") == read("rollout --timeout", "1m30s") == 90
    assert read("node --election-timeout", "1500") == read("up --election-timeout", "1.5s") == 1500
    assert read("chaos --minutes", "2") == read("chaos --minutes", "120s") == 2
    assert read("retention --unseeded-after", "0") == 0
    for path, text, cause in (
        ("get --timeout", "0", "more than 0"),
        ("watch --timeout", "2d", "at most 1d"),
        ("retention --unseeded-after", "0.1ms", "0, or at least 1s"),
        ("user quota --bytes", "1,5T", "comma"),
    ):
        with pytest.raises(click.BadParameter, match=cause):
            read(path, text)
