"""The progress line on a terminal: title, bar, percentage, remaining time and a note.

Only the title and the note are ever shortened. Widths are in terminal cells, of which a Chinese
character takes two.
"""

from __future__ import annotations

from typing import Final

from rich.cells import cell_len
from rich.console import Console
from rich.progress import BarColumn, Progress, ProgressColumn, Task, TimeRemainingColumn
from rich.table import Column
from rich.text import Text

BAR_CELLS_MIN: Final = 5
BAR_CELLS_MAX: Final = 40
CUT: Final = "..."


def bars_on_stderr() -> Progress:
    """Its tasks need the field ``note``. Results stay on stdout, which may be a pipe."""
    console = Console(stderr=True)
    return Progress(Line(console), console=console, transient=True, redirect_stdout=False)


class Line(ProgressColumn):
    """The whole line as one column, laid out for the present width of ``console``."""

    def __init__(self, console: Console) -> None:
        super().__init__(Column(no_wrap=True))
        self._console = console
        self._remaining = TimeRemainingColumn()

    def render(self, task: Task) -> Text:
        width = self._console.width
        bar_cells = min(max(width // 7, BAR_CELLS_MIN), BAR_CELLS_MAX)
        percent, remaining = f"{int(task.percentage):>3} %", self._remaining.render(task)
        room = width - bar_cells - len(percent) - len(remaining) - 4  # spaces between them
        title = shortened(task.description, room // 2, keep_end=True)
        note = shortened(task.fields["note"], room - cell_len(title))
        parts = self._console.render(BarColumn(bar_cells)(task))
        bar = Text.assemble(*((part.text, part.style or "") for part in parts))
        bar.align("left", bar_cells)  # without colours, only the finished part is drawn
        return Text.assemble(title, " ", bar, f" {percent} ", remaining, " ", note)


def shortened(text: str, cells: int, *, keep_end: bool = False) -> str:
    """``text`` in at most ``cells``. ``keep_end``: cut the middle, as names differ at the end."""
    if cell_len(text) <= cells:
        return text
    if (room := cells - len(CUT)) < 0:
        return ""
    head = _head(text, room // 3 if keep_end else room)
    tail = _head(text[::-1], room - cell_len(head))[::-1] if keep_end else ""
    return f"{head}{CUT}{tail}"


def _head(text: str, cells: int) -> str:
    head = text[:cells]
    while cell_len(head) > cells:
        head = head[:-1]
    return head
