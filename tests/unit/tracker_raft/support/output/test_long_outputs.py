"""Tables and JSON lists take their rows one by one, and print all or nothing."""

import json
import tracemalloc
from functools import partial

import pytest

from tracker_raft import NoLeader
from tracker_raft.cli.common import emit_json_list
from tracker_raft.support.output import printing
from tracker_raft.support.output.printing import LINES_AT_ONCE, print_table


def test_an_optional_column_appears_only_if_it_has_a_cell(capsys):
    rows = [("a\tb", "", "", ""), ("{0}", "", "", "x")]
    print_table(("name", "size", "notes", "by"), rows, optional=("notes", "by"))
    assert capsys.readouterr().out == "name    size  by\na\\x09b\n{0}           x\n"


@pytest.mark.parametrize("count", [0, 1, LINES_AT_ONCE, 2 * LINES_AT_ONCE + 1])
def test_a_list_of_any_length_is_one_line_of_json(capsys, count):
    emit_json_list({"n": number, "id": b"\1"} for number in range(count))
    expected = [{"n": number, "id": "01"} for number in range(count)]
    assert capsys.readouterr().out == f"{json.dumps(expected)}\n"


@pytest.mark.parametrize("emit", [partial(print_table, ["name"]), emit_json_list])
def test_a_listing_that_fails_late_prints_nothing(capsys, emit):
    def rows():
        yield from [["a"]] * (2 * LINES_AT_ONCE)
        raise NoLeader("the majority has gone")

    with pytest.raises(NoLeader):
        emit(rows())
    assert capsys.readouterr().out == ""


def test_a_table_takes_little_more_memory_than_its_text(monkeypatch):
    monkeypatch.setattr(printing.click, "echo", len)
    print_table(["name"], [])
    count = 20 * LINES_AT_ONCE
    tracemalloc.start()
    try:
        print_table("abcd", ([f"{number:15}"] * 4 for number in range(count)))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 3 * count * 4 * 15
