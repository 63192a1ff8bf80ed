"""Verdicts on small histories: what they say, what they draw, and the command that prints them."""

from __future__ import annotations

import json
from itertools import count
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner, Result

from tracker_raft.testing import placeholder
from tracker_raft.testing.linearizability import (
    UNKNOWN,
    FaultInterval,
    KeyValue,
    Model,
    NotLinearizable,
    Queue,
    Register,
    TimedOperation,
    assert_linearizable,
    check,
    command,
    picture,
)
from tracker_raft.testing.linearizability import Result as Judged
from tracker_raft.testing.linearizability.command import main
from tracker_raft.testing.linearizability.jepsen import read_jepsen

STALE = [
    TimedOperation("a", ("write", 1), None, 0.0, 1.0),
    TimedOperation("b", ("read",), 1, 1.5, 1.75),
    TimedOperation("a", ("write", 2), None, 2.0, 3.0),
    TimedOperation("c", ("write", 3), UNKNOWN, 2.5, None),
    TimedOperation("b", ("read",), 1, 4.0, 5.0),
]
"""The last read returns what the write of 2 had replaced."""

STALE_TEXT = """\
not linearizable: no order explains what this operation returned:
  b: read() → 1
When it returned, the state could only be 2 or 3.

These 2 operations contradict each other in every state the history reaches:
    called  returned
  2.000000  3.000000  a: write(2)
  4.000000  5.000000  b: read() → 1   <- impossible

The longest valid order, with the state after each operation:
      1  a: write(1)    1
      2  b: read() → 1  1
      3  a: write(2)    2
  stops  b: read() → 1"""


def log(*lines: str) -> list[str]:
    return [f"INFO  jepsen.util - {line}" for line in lines]


GOOD_LOG = log("0\t:invoke\t:write\t1", "0\t:ok\t:write\t1", "1 :invoke :read nil", "1 :ok :read 1")
BAD_LOG = [*GOOD_LOG, *log("1\t:invoke\t:read\tnil", "1\t:ok\t:read\tnil")]


def test_a_counterexample_can_be_read() -> None:
    """Broken: whoever finds a failed test has to search the history by hand."""
    verdict = check(STALE, Register())
    assert str(verdict) == STALE_TEXT
    with pytest.raises(NotLinearizable, match="These 2 operations contradict each other"):
        assert_linearizable(STALE, Register())


def test_only_the_part_that_is_wrong_is_shown() -> None:
    """Broken: the operations of all other names stand between the two that matter."""
    history = [
        TimedOperation(each.client, (each.input[0], name, *each.input[1:]), output, *times)
        for name in ("x", "y")
        for each in STALE
        for output in [2 if name == "x" and each.output == 1 and each.called == 4 else each.output]
        for times in [(each.called, each.returned)]
    ]
    example = check(history, KeyValue()).counterexample
    assert example is not None
    assert example.key == "y"
    assert {each.input[1] for each in example.operations} == {"y"}


class Counter(Model):
    initial = 0

    def step(self, state: Any, input: Any, output: Any) -> tuple[bool, int]:
        return (output == state, state) if input == "read" else (output is None, state + 1)


def test_a_long_chain_of_causes_is_cut_with_the_state_before_it() -> None:
    """Broken: where no few operations are the reason, a report has thousands, or no reason."""
    history = [TimedOperation("a", "add", None, 2 * n, 2 * n + 1) for n in range(50)]
    history.append(TimedOperation("b", "read", 45, 100, 101))
    verdict = check(history, Counter())
    assert verdict.counterexample is not None
    assert verdict.counterexample.states == (50,)
    assert verdict.counterexample.core == tuple(history[-8:])
    assert "The last 8 operations. Before them the state was 43:" in str(verdict)


def test_a_search_that_is_given_up_is_never_a_pass() -> None:
    """Broken: a history that is too hard passes a test."""
    open_at_once = [TimedOperation(f"c{n}", ("enqueue", n), None, 0, 100) for n in range(12)]
    history = [*open_at_once, TimedOperation("r", ("dequeue",), 99, 101, 102)]
    seconds = count()
    verdict = check(history, Queue(), time_limit_s=5, clock=lambda: float(next(seconds)))
    assert verdict.result is Judged.UNKNOWN
    assert not verdict
    assert str(verdict).startswith("unknown: the search was given up after 5 s")
    assert not check(history, Queue(), configurations_max=100)
    with pytest.raises(NotLinearizable, match="unknown"):
        assert_linearizable(history, Queue(), time_limit_s=0)


def test_a_history_without_answers_proves_nothing() -> None:
    """Broken: an application that never answered passes its chaos test."""
    lost = [TimedOperation("a", ("write", 1), UNKNOWN, 0, None)]
    for history in ([], lost):
        assert check(history, Register())
        with pytest.raises(AssertionError, match="no operation returned"):
            assert_linearizable(history, Register())


def test_a_model_that_calls_a_write_a_read_is_refused() -> None:
    """Broken: a mistake in a model changes verdicts and is not seen."""

    class Wrong(Register):
        def read_only(self, input: object, output: object) -> bool:
            return True

    with pytest.raises(ValueError, match="not read-only"):
        check(STALE, Wrong())


# -- pictures -------------------------------------------------------------------------------------


def texts(svg: str) -> list[str]:
    """What can be read in it; it is well-formed."""
    return [element.text or "" for element in ElementTree.fromstring(svg).iter() if element.text]


def test_a_picture_shows_clients_operations_faults_and_states() -> None:
    """Broken: the picture leaves out what the verdict is about."""
    faults = [FaultInterval("kill <leader>", 1.0, 2.5), FaultInterval("long ago", -9.0, -8.0)]
    seen = texts(picture(check(STALE, Register()), Register(), faults))
    assert seen[2] == "Not linearizable: b, read() → 1"
    assert {"a", "b", "c", "state", "write(2)", "write(3) → ?", "kill <leader>"} <= set(seen)
    assert "long ago" not in seen


def test_a_picture_holds_nothing_that_runs_or_loads() -> None:
    """Broken: a history from elsewhere runs a script in the browser of who looks at it."""
    evil = "</text><script>alert(1)</script>\x1b"
    history = [TimedOperation(evil, ("write", evil), None, 0, 1)]
    svg = picture(check(history, Register()), Register())
    tags = {element.tag.rpartition("}")[2] for element in ElementTree.fromstring(svg).iter()}
    assert tags <= {"svg", "style", "rect", "text", "line", "circle", "g", "title"}
    assert "http" not in svg.replace("http://www.w3.org/2000/svg", "")


@pytest.mark.parametrize("limit", [-1.0, 60.0], ids=["unknown", "linearizable"])
def test_a_history_without_counterexample_is_drawn_whole(limit: float) -> None:
    """Broken: only failures can be looked at."""
    history = read_jepsen(GOOD_LOG)
    seen = texts(picture(check(history, Register(), time_limit_s=limit), Register()))
    assert {"write(1)", "read() → 1"} <= set(seen)


# -- Jepsen's lines and the command ---------------------------------------------------------------


def test_jepsens_words_mean_what_they_mean_there() -> None:
    """Broken: verdicts on foreign histories are about other histories."""
    lines = [
        "something else",
        *log("0\t:invoke\t:cas\t[1 2]", "0\t:fail\t:cas\t[1 2]"),
        *log("1  :invoke  :read  nil", "1  :fail  :read  :timed-out"),
        *log("2\t:invoke\t:write\t4", "2\t:info\t:write\t:timed-out"),
        *log("3\t:invoke\t:write\t5", "3\t:fail\t:write\t:refused"),
        *log("4\t:invoke\t:read\tnil", "4\t:ok\t:read\tnil", "5\t:invoke\t:write\t6"),
    ]
    seen = [
        (each.client[-1], each.input, repr(each.output), each.called, each.returned)
        for each in read_jepsen(lines)
    ]
    assert seen == [
        ("0", ("cas", 1, 2), "False", 2, 3),
        ("2", ("write", 4), "?", 6, None),
        ("4", ("read",), "None", 10, 11),
        ("5", ("write", 6), "?", 12, None),
    ]


@pytest.mark.parametrize(
    ("lines", "problem"),
    [
        (["0 :ok :read 1"], "line 1: process 0 ends a read that it did not call"),
        (["0 :invoke :read nil", "0 :invoke :read nil"], "line 2: process 0 calls before"),
        (["0 :invoke :write x"], "line 1: 'x' is neither a number nor nil"),
        (["0 :invoke :cas 7"], r"line 1: '7' is not a pair \[old new\]"),
    ],
)
def test_a_broken_log_is_refused_by_line(lines: list[str], problem: str) -> None:
    """Broken: half of a log is judged as if it were all."""
    with pytest.raises(ValueError, match=problem):
        read_jepsen(log(*lines))


def run(*arguments: object) -> Result:
    return CliRunner().invoke(main, list(map(str, arguments)))


@pytest.fixture
def logs(tmp_path: Path) -> tuple[Path, Path]:
    good, bad = tmp_path / "good.log", tmp_path / "bad.log"
    good.write_text("\n".join(GOOD_LOG))
    bad.write_text("\n".join(BAD_LOG))
    return good, bad


def test_the_exit_status_is_the_verdict(logs: tuple[Path, Path], tmp_path: Path) -> None:
    """Broken: a script takes a history that is wrong, or was not judged, for a good one."""
    good, bad = logs
    assert run(good).exit_code == 0
    assert run(good, bad).exit_code == 1
    together = {"client": "a", "called": 0, "returned": 9, "output": None}
    rows = [{**together, "input": ["enqueue", number]} for number in range(12)]
    rows.append({"client": "b", "input": ["dequeue"], "called": 10, "returned": 11, "output": 99})
    (tmp_path / "queue.jsonl").write_text("\n".join(map(json.dumps, rows)))
    given_up = run("--model", "queue", "--time-limit", "0.001", tmp_path / "queue.jsonl")
    assert given_up.exit_code == 3, given_up.output


def test_json_and_picture_come_from_the_command(logs: tuple[Path, Path], tmp_path: Path) -> None:
    """Broken: scripts have to parse prose."""
    good, bad = logs
    svg = tmp_path / "bad.svg"
    result = run("--json", "--picture", svg, bad)
    row = json.loads(result.output)
    assert row["result"] == "not linearizable"
    assert row["counterexample"]["blocked"]["operation"] == "read() → None"
    assert "read() → None" in texts(svg.read_text(encoding="utf-8"))
    assert json.loads(run("--json", good).output) == {
        "file": str(good),
        "result": "linearizable",
        "operations": 2,
        "steps": json.loads(run("--json", good).output)["steps"],
    }


def test_wrong_use_is_told_from_a_verdict(logs: tuple[Path, Path], tmp_path: Path) -> None:
    """Broken: an unreadable file looks like a history that is not linearizable."""
    good, bad = logs
    (tmp_path / "empty").write_text("no operation\n")
    (tmp_path / "bytes").write_bytes(b"\xff\xfe\x00")
    (tmp_path / "torn").write_text('{"client": "a"')
    for arguments, problem in [
        ([], "Missing argument"),
        ([tmp_path / "none"], "No such file"),
        ([tmp_path / "empty"], "no operations"),
        ([tmp_path / "bytes"], "can't decode"),
        ([tmp_path / "torn"], "line 1"),
        (["--model", "queue", good], "is not an operation of a queue"),
        (["--picture", tmp_path / "x.svg", good, bad], "needs exactly one FILE"),
        (["--picture", tmp_path / "none" / "x.svg", good], "No such file"),
    ]:
        result = run(*arguments)
        assert result.exit_code == 2, (arguments, result.output)
        assert problem in result.output, (arguments, result.output)
    assert run(tmp_path / "none", bad).exit_code == 1


def test_ctrl_c_is_no_verdict(logs: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: a check that was stopped looks like a history that is not linearizable."""

    def stopped(*args: object, **kwargs: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(command, "check", stopped)
    assert run(logs[0]).exit_code == 130


def test_a_report_spells_a_content_id_in_one_way() -> None:
    """Broken: writes show escaped bytes and reads show digits, so nobody can match them."""
    old, new = (placeholder(text)["content"] for text in ("old", "new"))
    history = [
        TimedOperation("a", ("write", bytes(old)), None, 0.0, 1.0),
        TimedOperation("a", ("write", new), None, 2.0, 3.0),
        TimedOperation("b", ("read",), old, 4.0, 5.0),
    ]
    text = str(check(history, Register()))
    assert f"write(ContentId('{old.hex()[:8]}" in text
    assert "\\x" not in text
