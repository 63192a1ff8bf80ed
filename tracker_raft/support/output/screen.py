"""Shows lines that replace each other on a terminal, escaped like all that is printed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from tracker_raft.support.output.escape import shown


class Line(NamedTuple):
    """One line on the screen. ``style`` is a style of rich, such as ``bold red``."""

    text: str
    style: str = ""


Frame = Callable[[int, int], Iterable[Line]]
"""A function that makes the lines of the screen, given the terminal's numbers of columns and
rows."""


@contextmanager
def screen() -> Iterator[Callable[[Frame], None]]:
    """Use the whole terminal while the block runs. What it showed before comes back. Lines that do
    not fit are cut."""
    # Imported here: rich takes longer than all else of a command that only prints the lines.
    from rich.console import Console
    from rich.live import Live
    from rich.text import Text

    console = Console()
    with Live(console=console, screen=True, auto_refresh=False) as live:

        def show(frame: Frame) -> None:
            text = Text(no_wrap=True, overflow="ellipsis")
            for line in [*frame(console.width, console.height)][: console.height]:
                text.append(shown(line.text) + "\n", line.style)
            text.rstrip()
            live.update(text, refresh=True)

        yield show
