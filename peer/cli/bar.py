"""The progress line on a terminal: title, bar, percentage, remaining time and a note.

Only the title and the note are ever shortened. Widths are in terminal cells, of which a Chinese
character takes two.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Final

from rich.cells import cell_len
from rich.console import Console
from rich.progress import BarColumn, Progress, ProgressColumn, Task
from rich.table import Column
from rich.text import Text

BAR_CELLS_MIN: Final = 5
BAR_CELLS_MAX: Final = 40
CUT: Final = "..."
WINDOW_S: Final = 30.0
HOURS_MAX: Final = 999


def bars_on_stderr() -> Progress:
    """Return a progress display that draws on stderr. Its tasks need the field ``note``. Results
    stay on stdout, which may be a pipe."""
    console = Console(stderr=True)
    return Progress(Line(console), console=console, transient=True, redirect_stdout=False)


class Remaining:
    """Estimates the remaining time from the rate of the last :data:`WINDOW_S` seconds. Pauses
    count, because hosts report only every few seconds. Pure."""

    def __init__(self) -> None:
        self._samples = deque[tuple[float, float]]()
        self._total = 0.0

    def text(self, now_s: float, done: float, total: float) -> str:
        samples = self._samples
        if total != self._total or (samples and done < samples[-1][1]):  # another step begins
            samples.clear()
        self._total = total
        samples.append((now_s, done))
        while now_s - samples[0][0] > WINDOW_S:
            samples.popleft()
        then_s, before = samples[0]
        if done >= total > 0:
            return "0:00:00"
        left_s = (total - done) * (now_s - then_s) / (done - before) if done > before else math.inf
        if not 0 <= left_s < HOURS_MAX * 3600:
            return "-:--:--"
        minutes, seconds = divmod(math.ceil(left_s), 60)
        return f"{minutes // 60}:{minutes % 60:02}:{seconds:02}"


class Line(ProgressColumn):
    """A rich column that draws the whole progress line, for the current width of ``console``."""

    def __init__(self, console: Console) -> None:
        super().__init__(Column(no_wrap=True))
        self._console = console
        self._remaining = Remaining()

    def render(self, task: Task) -> Text:
        width = self._console.width
        bar_cells = min(max(width // 7, BAR_CELLS_MIN), BAR_CELLS_MAX)
        percent = f"{int(task.percentage):>3} %"
        remaining = self._remaining.text(task.get_time(), task.completed, task.total or 0)
        room = width - bar_cells - len(percent) - len(remaining) - 4  # spaces between them
        title = shortened(task.description, room // 2, keep_end=True)
        note = shortened(task.fields["note"], room - cell_len(title))
        parts = self._console.render(BarColumn(bar_cells)(task))
        bar = Text.assemble(*((part.text, part.style or "") for part in parts))
        bar.align("left", bar_cells)  # without colours, only the finished part is drawn
        return Text.assemble(title, " ", bar, f" {percent} ", remaining, " ", note)


def shortened(text: str, cells: int, *, keep_end: bool = False) -> str:
    """Shorten ``text`` to at most ``cells`` terminal cells. ``keep_end`` cuts out the middle,
    because names differ at the end."""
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
