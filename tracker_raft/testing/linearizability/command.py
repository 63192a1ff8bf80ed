"""The command ``python -m tracker_raft.testing.linearizability``: checks histories in files."""

from __future__ import annotations

from pathlib import Path

import click

from tracker_raft.cli.common import EXIT_INTERRUPTED, emit_json, error_text, given_path, json_option
from tracker_raft.cli.value_types import time_option
from tracker_raft.support.output.printing import echo, echo_lines, set_up
from tracker_raft.testing.linearizability.checker import TIME_LIMIT_S, Result, Verdict, check
from tracker_raft.testing.linearizability.history import History
from tracker_raft.testing.linearizability.jepsen import read_jepsen
from tracker_raft.testing.linearizability.models import KeyValue, Model, Queue, Register
from tracker_raft.testing.linearizability.operations import FaultInterval, TimedOperation
from tracker_raft.testing.linearizability.picture import picture

MODELS: dict[str, type[Model]] = {"register": Register, "key-value": KeyValue, "queue": Queue}
EXIT = {Result.LINEARIZABLE: 0, Result.NOT_LINEARIZABLE: 1, Result.UNKNOWN: 3}
EXIT_UNREADABLE = 2


@click.command(
    context_settings={"help_option_names": ["-h", "--help"]},
    help="""\
    Check whether the history in each FILE is linearizable.

    A FILE has JSON lines, as History.save writes them, or Jepsen's log lines of a register.

    Exit status: 0 all are linearizable, 1 one is not, 2 usage error or unreadable file, 3 a search
    reached its limit. If several apply, the first of 1, 2, 3.

    \b
    Examples:
      python -m tracker_raft.testing.linearizability etcd_*.log
      python -m tracker_raft.testing.linearizability run.jsonl --model key-value --picture run.svg
    """,
)
@click.argument("files", nargs=-1, required=True, type=given_path, metavar="FILE...")
@click.option(
    "--model",
    type=click.Choice(list(MODELS)),
    default="register",
    show_default=True,
    help="Type of the object that the operations used.",
)
@time_option(
    "--time-limit",
    "Time limit for each file. After that the result is unknown.",
    default=TIME_LIMIT_S,
)
@click.option(
    "--picture",
    "svg",
    type=given_path,
    metavar="SVG",
    help="Draw the counterexample, or a small history, to this file. For one FILE only.",
)
@json_option
def main(
    files: tuple[Path, ...], model: str, time_limit_s: float, svg: Path | None, as_json: bool
) -> None:
    if svg is not None and len(files) > 1:
        raise click.UsageError("--picture needs exactly one FILE")
    rules = MODELS[model]()
    ended = set()
    for path in files:
        try:
            operations, faults = _read(path)
            verdict = check(operations, rules, time_limit_s=time_limit_s)
            if svg is not None:
                svg.write_text(picture(verdict, rules, faults), encoding="utf-8")
        except KeyboardInterrupt:
            raise SystemExit(EXIT_INTERRUPTED) from None  # click would exit with 1, a result here
        except (OSError, ValueError) as error:  # continue with the other files
            text = error_text(error)
            if as_json:
                emit_json({"file": path, "error": text})
            echo(
                f"error: {text}" if isinstance(error, OSError) else f"error: {path}: {text}",
                err=True,
            )
            ended.add(EXIT_UNREADABLE)
            continue
        ended.add(EXIT[verdict.result])
        if as_json:
            emit_json({"file": path, **_as_json(verdict, rules)})
        else:
            echo_lines(f"{path}: {verdict}".split("\n"))
            if svg is not None:
                echo(f"picture in {svg}")
    raise SystemExit(next(status for status in (1, 2, 3, 0) if status in ended))


def _read(path: Path) -> tuple[list[TimedOperation], tuple[FaultInterval, ...]]:
    """Read the operations and faults from a file of JSON lines or a Jepsen log. Raises
    :class:`OSError`, and :class:`ValueError` for a file that holds no operation."""
    text = path.read_text(encoding="utf-8")
    if text.lstrip().startswith("{"):
        history = History.read(text.split("\n"))
        operations, faults = list(history), history.faults
    else:
        operations, faults = read_jepsen(text.split("\n")), ()
    if not operations:
        raise ValueError("no operations: expected JSON lines or a Jepsen log")
    return operations, faults


def _as_json(verdict: Verdict, model: Model) -> dict[str, object]:
    row: dict[str, object] = {
        "result": verdict.result,
        "operations": len(verdict.operations),
        "steps": verdict.steps,
    }
    if (example := verdict.counterexample) is not None:
        row["counterexample"] = {
            "key": example.key,
            "blocked": _operation(example.blocked, model),
            "core": [_operation(each, model) for each in example.core],
            "states": [repr(state) for state in example.states],
            "text": verdict.text,
        }
    return row


def _operation(operation: TimedOperation, model: Model) -> dict[str, object]:
    return {
        "client": operation.client,
        "operation": model.describe(operation.input, operation.output),
        "called": operation.called,
        "returned": operation.returned,
    }


def run() -> None:
    """Run the command as a program."""
    set_up()
    main(prog_name="python -m tracker_raft.testing.linearizability")
