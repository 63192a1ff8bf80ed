"""Prints the output of commands, escaped by :mod:`tracker_raft.support.output.escape`.

A house rule forbids ``click.echo``, ``print`` and rich tables in other modules, so that no command
can omit the escaping. Logs are formatted in :mod:`tracker_raft.support.output.log_format`, progress
bars in ``peer.cli.display``.
"""

from __future__ import annotations

import logging
import sys
import threading
import traceback
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import batched
from types import TracebackType

import click

from tracker_raft.support.output.escape import shown, shown_lines
from tracker_raft.support.output.log_format import TextLines
from tracker_raft.support.system.late_imports import LATE_IMPORT

LIBRARIES = ("tracker_raft", "peer")
WIDTH_UNKNOWN = 1_000_000
"""The line width assumed for output to a file or a pipe, so that everything fits."""
LINES_AT_ONCE = 1_000
"""The number of rows of a long output that share one write."""
COMPLETER = f"{__name__}.completer"
"""The key in click's ``meta`` of the function that adds the user's options to suggested commands
(:func:`with_typed_options`)."""


def echo(text: object = "", *, err: bool = False) -> None:
    """Print one escaped line on stdout, or with ``err`` on stderr. There, suggested commands get
    the options that selected this cluster."""
    click.echo(shown(with_typed_options(text) if err else text), err=err)


def with_typed_options(text: object) -> str:
    """Add the options that selected this cluster to the commands that ``text`` suggests.
    :func:`echo` does not do this on stdout, which carries data, so a hint there must call this
    itself."""
    context = click.get_current_context(silent=True)
    complete = context.meta.get(COMPLETER) if context else None
    return str(complete(str(text)) if complete else text)


def echo_lines(lines: Iterable[object], *, err: bool = False) -> None:
    """Print each item as a line."""
    for line in lines:
        echo(line, err=err)


def echo_part(text: str) -> None:
    """Print part of a file on stdout, without adding line breaks."""
    click.echo(shown_lines(text), nl=False)


def echo_json(line: str, *, err: bool = False) -> None:
    """Print a line from ``json.dumps`` on stdout, or on stderr, uncut. It is ASCII and needs no
    escaping."""
    click.echo(line, err=err)


def echo_json_list(items: Iterable[str]) -> None:
    """Print texts from ``json.dumps`` as one line with their list. Nothing is printed if ``items``
    raises."""
    parts = [", ".join(some) for some in batched(items, LINES_AT_ONCE, strict=False)]
    for at, part in enumerate(parts or [""]):
        click.echo(f"{', ' if at else '['}{part}", nl=False)
    click.echo("]")


def print_table(
    columns: Sequence[str],
    rows: Iterable[Sequence[object]],
    *,
    spare: Sequence[str] = (),
    optional: Collection[str] = (),
) -> None:
    """Print aligned columns with uncut cells. Nothing is printed if ``rows`` raises.

    ``spare``: columns that may be omitted, in this order, until the rows fit the terminal. A last
    line names them. A file or a pipe gets all columns, unless ``COLUMNS`` sets its width.
    ``optional``: columns that are omitted if all their cells are empty.
    """
    with LATE_IMPORT:
        import shutil
    table = _Table(columns, rows, optional)
    left_out = table.narrow(shutil.get_terminal_size((WIDTH_UNKNOWN, 0)).columns, spare)
    for some in batched(table.lines(), LINES_AT_ONCE, strict=False):
        click.echo("\n".join(map(shown, some)))
    if left_out:
        echo(f"left out on this narrow terminal: {', '.join(left_out)}")


def aligned(
    columns: Sequence[str], rows: Iterable[Sequence[object]], room: int, spare: Sequence[str] = ()
) -> tuple[list[str], list[str]]:
    """The lines of a table that fits into ``room`` characters, if omitting ``spare`` columns is
    enough; and the omitted columns."""
    table = _Table(columns, rows)
    left_out = table.narrow(room, spare)
    return [*table.lines()], left_out


class _Table:
    """Escaped cells. A listing may have millions, so each row is one text with a tab between its
    cells, which no escaped cell contains."""

    def __init__(
        self,
        columns: Sequence[str],
        rows: Iterable[Sequence[object]],
        optional: Collection[str] = (),
    ) -> None:
        self._columns, self._rows = columns, ["\t".join(columns)]
        widest = [0] * len(columns)
        for row in rows:
            self._rows.append("\t".join(cells := [*map(shown, row)]))
            widest = [*map(max, widest, map(len, cells), strict=True)]
        self._widths = {
            name: max(width, len(name))
            for name, width in zip(columns, widest, strict=True)
            if width or name not in optional
        }

    def narrow(self, room: int, spare: Sequence[str]) -> list[str]:
        """Omit ``spare`` columns until the lines fit into ``room``, and return those."""
        widths, left_out = self._widths, set[str]()
        for name in spare:
            if sum(widths.values()) + 2 * (len(widths) - 1) <= room:
                break
            del widths[name]
            left_out.add(name)
        return [name for name in self._columns if name in left_out]

    def lines(self) -> Iterator[str]:
        places = ((at, self._widths.get(name)) for at, name in enumerate(self._columns))
        line = "  ".join(f"{{{at}:<{width}}}" for at, width in places if width is not None)
        return (line.format(*row.split("\t")).rstrip() for row in self._rows)


# -- output of Python itself ----------------------------------------------------------------------


def set_up() -> None:
    """Set up the process of a command.

    Escapes tracebacks, log warnings, and characters that the terminal's encoding lacks. Programs
    that use the packages as libraries do not call this.
    """
    for stream in (sys.stdout, sys.stderr):
        reconfigure = getattr(stream, "reconfigure", None)
        if reconfigure is not None:
            reconfigure(errors="backslashreplace")
    if sys.excepthook is sys.__excepthook__:
        sys.excepthook = _defect
    if threading.excepthook is threading.__excepthook__:
        threading.excepthook = _defect_in_thread
    for library in LIBRARIES:  # silent as libraries; a command shows their warnings
        logger = logging.getLogger(library)
        for handler in logger.handlers[:]:
            if isinstance(handler, logging.NullHandler):
                logger.removeHandler(handler)
    if logging.lastResort is not None:
        logging.lastResort.setFormatter(TextLines("%(message)s"))


def print_traceback(error: BaseException) -> None:
    """Print the traceback of ``error`` on stderr, as Python does."""
    text = "".join(traceback.format_exception(error))
    click.echo(shown_lines(text), err=True, nl=False)


def _defect(kind: type[BaseException], error: BaseException, place: TracebackType | None) -> None:
    print_traceback(error.with_traceback(place))


def _defect_in_thread(arguments: threading.ExceptHookArgs) -> None:
    if arguments.exc_value is not None and arguments.exc_type is not SystemExit:
        name = arguments.thread.name if arguments.thread is not None else "?"
        echo(f"Exception in thread {name}:", err=True)
        print_traceback(arguments.exc_value)
