"""Draws a history as a self-contained SVG file. Pure.

Each client has a lane, and each operation a bar from its call to its return. Numbered dots show
when the operations take effect in the order found; the last lane has the state after them. Faults
are bands. The time axis is not linear: it is stretched for labels of short operations, and idle
periods are shortened.

A counterexample starts shortly before its core. Of a long history, only the beginning is drawn.
"""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections.abc import Hashable, Iterable, Mapping, Sequence
from html import escape
from typing import Final

from msgspec import Struct, field

from tracker_raft.support.output.escape import shown
from tracker_raft.testing.linearizability.checker import Result, Verdict
from tracker_raft.testing.linearizability.counterexample import (
    state_text,
    states_text,
    time_text,
)
from tracker_raft.testing.linearizability.models import Model
from tracker_raft.testing.linearizability.operations import FaultInterval, TimedOperation

OPERATIONS_MAX: Final = 200
"""The most operations that are drawn of a history without a counterexample. A larger picture would
be unreadable."""
CONTEXT: Final = 12
"""The number of latest operations that are drawn as context, even if the contradiction does not
need them."""
LABEL_CHARS_MAX: Final = 40
TITLE_CHARS_MAX: Final = 160
CHAR_PX: Final = 7.25
"""The width of one character of the fixed-width font at 12 px."""
LANE_PX: Final = 46
BAR_PX: Final = 28
GUTTER_PX: Final = 28
HEAD_PX: Final = 116
TICKS_PX: Final = 96
"""The least distance between two labels on the time axis."""
TIME_DIGITS: Final = 4
"""The number of decimals in the labels of the time axis."""
QUIET_PX: Final = 70
"""The greatest width of a period in which nothing happens."""

COLOURS: Final = {
    # selector: (property, light, dark)
    ".paper": ("fill", "#ffffff", "#0d1117"),
    ".ink": ("fill", "#1f2328", "#e6edf3"),
    ".soft": ("fill", "#59636e", "#9198a1"),
    ".line": ("stroke", "#e4e8ec", "#21262d"),
    ".plain": ("fill", "#f3f5f7", "#161b22"),
    ".plain ": ("stroke", "#c5ccd3", "#3d444d"),
    ".core": ("fill", "#ddf1ff", "#0c2d4d"),
    ".core ": ("stroke", "#3b93dd", "#3f8fd6"),
    ".bad": ("fill", "#ffe4e1", "#4a1416"),
    ".bad ": ("stroke", "#d1242f", "#f85149"),
    ".state": ("fill", "#eaf6ec", "#10281a"),
    ".state ": ("stroke", "#8bc79a", "#2b6b40"),
    ".dot": ("fill", "#1a5fa8", "#79b8f5"),
    ".number": ("fill", "#ffffff", "#0d1117"),
    ".fault": ("fill", "#f5a524", "#d98e1b"),
    ".alarm": ("fill", "#c01c28", "#ff7b72"),
}
STYLE: Final = """
text{font:12px ui-monospace,SFMono-Regular,Menlo,Consolas,"DejaVu Sans Mono",monospace}
text.title{font:600 17px system-ui,"Segoe UI",Helvetica,Arial,sans-serif}
text.small{font:12px system-ui,"Segoe UI",Helvetica,Arial,sans-serif}
text.number{font:600 9px system-ui,"Segoe UI",Helvetica,Arial,sans-serif;text-anchor:middle}
text.end{text-anchor:end}
.open{stroke-dasharray:5 4}
.fault{fill-opacity:.16}
"""


class _Scene(Struct):
    """The operations, states and titles that one picture shows."""

    operations: Sequence[TimedOperation]
    began: float
    ended: float
    title: str
    subtitle: str
    points: Mapping[int, float] = field(default_factory=dict)
    """The time at which each operation takes effect, by the operation's ``id``."""
    states: Sequence[tuple[float, Hashable]] = ()
    """Each state with the time at which it begins. It is empty if the history has several parts,
    which each have their own state."""
    core: frozenset[int] = frozenset()
    blocked: int | None = None

    def kind(self, operation: TimedOperation) -> str:
        if id(operation) == self.blocked:
            return "bad"
        return "core" if id(operation) in self.core else "plain"


def picture(
    verdict: Verdict,
    model: Model,
    faults: Iterable[FaultInterval] = (),
) -> str:
    """Return an SVG picture of the history in ``verdict``. ``model`` is the model that it was
    checked against."""
    scene = _whole(verdict) if verdict.counterexample is None else _counterexample(verdict, model)
    return _Drawing(scene, model, faults).svg()


def _counterexample(verdict: Verdict, model: Model) -> _Scene:
    example = verdict.counterexample
    assert example is not None
    blocked, ended = example.blocked, example.blocked.returned
    assert ended is not None
    points = _points(example.order, ended)
    before = [each for each in example.operations if each.returned is not None]
    before.sort(key=lambda each: each.called)
    context = before[-CONTEXT:]
    began = min(each.called for each in (*example.core, *context))
    drawn = [
        each
        for each in example.operations
        if each.called >= began or points.get(id(each), began - 1) >= began
    ]
    states = [(points[id(each)], state) for each, state in example.order]
    part = "" if example.key is None else f" of {example.key!r}"
    left_out = len(example.operations) - len(drawn)
    return _Scene(
        operations=drawn,
        began=began,
        ended=ended,
        title=f"Not linearizable: {blocked.client}{part}, "
        + model.describe(blocked.input, blocked.output),
        subtitle="When it returned, the state could only be "
        + states_text(example.states)
        + (f". {left_out} earlier operations are not shown." if left_out else "."),
        points=points,
        states=states,
        core=frozenset(map(id, example.core)),
        blocked=id(blocked),
    )


def _whole(verdict: Verdict) -> _Scene:
    drawn = sorted(verdict.operations, key=lambda each: each.called)[:OPERATIONS_MAX]
    times = [time for each in drawn for time in (each.called, each.returned) if time is not None]
    began, ended = min(times, default=0.0), max(times, default=1.0)
    points: dict[int, float] = {}
    for order in verdict.orders:
        points |= _points(order, max(ended, *(each.called for each, _ in order), began))
    states = []
    if len(verdict.orders) == 1:
        states = [(points[id(each)], state) for each, state in verdict.orders[0]]
    count = len(verdict.operations)
    some = f"the first {len(drawn)} of " if len(drawn) < count else ""
    return _Scene(
        operations=drawn,
        began=began,
        ended=ended,
        title=verdict.result.value.capitalize(),
        subtitle=f"{some}{count} operations"
        if verdict.result is Result.LINEARIZABLE
        else verdict.text,
        points=points,
        states=states,
        core=frozenset(map(id, drawn)),
    )


def _points(order: Sequence[tuple[TimedOperation, Hashable]], ended: float) -> dict[int, float]:
    """Choose a time at which each operation of a valid order takes effect, by the operation's
    ``id``.

    Each time lies inside the operation's interval, and not before the previous one. Operations that
    must happen before the same return share the time until then evenly.
    """
    latest: list[tuple[float, int]] = []  # from the end: the time, and how many more share it
    limit, sharing = ended, 0
    for operation, _ in reversed(order):
        if operation.returned is not None and operation.returned < limit:
            limit, sharing = operation.returned, 0
        sharing += 1
        latest.append((limit, sharing))
    points, last = {}, float("-inf")
    for (operation, _), (limit, sharing) in zip(order, reversed(latest), strict=True):
        earliest = max(last, operation.called)
        last = earliest + (limit - earliest) / (sharing + 1)
        points[id(operation)] = last
    return points


class _Axis:
    """Maps times to horizontal positions. It stretches the axis so that each label fits between its
    two times."""

    def __init__(
        self, times: Iterable[float], widths: Iterable[tuple[float, float, float]]
    ) -> None:
        self._times = sorted(set(times))
        span = self._times[-1] - self._times[0] or 1
        room: dict[int, list[tuple[int, float]]] = {}
        for begins, ends, width in widths:
            room.setdefault(self._index(ends), []).append((self._index(begins), width))
        self._places = [0.0]
        for index in range(1, len(self._times)):
            time = self._times[index] - self._times[index - 1]
            place = self._places[-1] + min(QUIET_PX, max(5, 700 * time / span))
            for begins_at, width in room.get(index, ()):
                if begins_at < index:
                    place = max(place, self._places[begins_at] + width)
            self._places.append(place)

    def _index(self, time: float) -> int:
        return bisect_left(self._times, time)

    def __call__(self, time: float) -> float:
        """Return the position of ``time`` in pixels from the left. It must be one of the axis's own
        times."""
        return self._places[min(self._index(time), len(self._places) - 1)]

    def ticks(self, times: Iterable[float]) -> Iterable[tuple[float, float]]:
        """Yield ``(time, position)`` for the axis's labels: the last of ``times``, and as many
        others as fit."""
        *others, last = sorted(set(times))
        room_from, room_to = 0.0, self(last) - TICKS_PX
        for time in others:
            place = self(time)
            if room_from <= place <= room_to:
                yield time, place
                room_from = place + TICKS_PX
        yield last, self(last)


class _Drawing:
    """Renders one scene as SVG, from top to bottom."""

    def __init__(self, scene: _Scene, model: Model, faults: Iterable[FaultInterval]) -> None:
        self._scene = scene
        self._model = model
        self._faults = [
            (
                fault.name,
                max(fault.began, scene.began),
                scene.ended if fault.ended is None else min(fault.ended, scene.ended),
            )
            for fault in faults
            if fault.began <= scene.ended and (fault.ended is None or fault.ended >= scene.began)
        ]
        self._lanes = _lanes(scene.operations, scene.ended)
        self._states = _changes(scene.states, scene.began, scene.ended)
        names = [*(name for name, _ in self._lanes), "state"]
        self._left = GUTTER_PX + CHAR_PX * max(map(len, map(shown, names))) + 20
        self._axis = self._make_axis()
        self._parts: list[str] = []
        self._bars: dict[int, tuple[float, float]] = {}
        """The top and the right end of each drawn bar, by the ``id`` of its operation."""

    def _make_axis(self) -> _Axis:
        scene, times, widths = self._scene, [self._scene.began, self._scene.ended], []
        for _, lane in self._lanes:
            for operation, ends in lane:
                begins = max(operation.called, scene.began)
                times += [begins, ends]
                widths.append((begins, ends, CHAR_PX * len(self._label(operation)) + 18))
        times += [time for time in scene.points.values() if scene.began <= time <= scene.ended]
        for _, began, ended in self._faults:
            times += [began, ended]
        edges = [*(time for time, _ in self._states), scene.ended]
        for (time, state), ends in zip(self._states, edges[1:], strict=True):
            times.append(time)
            widths.append((time, ends, CHAR_PX * min(24, len(state_text(state))) + 16))
        return _Axis(times, widths)

    def _x(self, time: float) -> float:
        return self._left + self._axis(min(max(time, self._scene.began), self._scene.ended))

    def _label(self, operation: TimedOperation) -> str:
        return shown(self._model.describe(operation.input, operation.output), LABEL_CHARS_MAX)

    def _add(self, tag: str, text: str | None = None, **attributes: object) -> None:
        named = " ".join(
            f'{name.rstrip("_").replace("_", "-")}="'
            + (f"{value:.1f}" if isinstance(value, float) else escape(str(value)))
            + '"'
            for name, value in attributes.items()
        )
        inside = "/>" if text is None else f">{escape(shown(text))}</{tag}>"
        self._parts.append(f"<{tag} {named}{inside}")

    def svg(self) -> str:
        scene = self._scene
        rows = len(self._lanes) + bool(self._states)
        floor = HEAD_PX + rows * LANE_PX
        right = self._x(scene.ended)
        title, subtitle = (
            shown(scene.title, TITLE_CHARS_MAX),
            shown(scene.subtitle, TITLE_CHARS_MAX),
        )
        text_px = max(9.0 * len(title), 6.6 * len(subtitle), 640.0)
        width, height = max(right + GUTTER_PX, GUTTER_PX * 2 + text_px), floor + 56
        self._add("rect", class_="paper", width=width, height=height)
        self._add("text", title, class_="ink title", x=GUTTER_PX, y=34)
        self._add("text", subtitle, class_="soft small", x=GUTTER_PX, y=56)
        self._draw_faults(floor)
        self._draw_ticks(floor)
        last = None
        for number, (client, lane) in enumerate(self._lanes):
            top = HEAD_PX + number * LANE_PX
            self._draw_lane("" if client == last else client, top, right)
            for operation, ends in lane:
                self._draw_bar(operation, ends, top + 12)
            last = client
        if self._states:
            self._draw_states(floor - LANE_PX, right)
        self._draw_dots()
        self._draw_legend(floor + 34)
        head = (
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{width:.0f}" height="{height:.0f}" '
            f'viewBox="0 0 {width:.0f} {height:.0f}" role="img">'
        )
        return "\n".join([head, f"<style>{_style()}</style>", *self._parts, "</svg>", ""])

    def _draw_ticks(self, floor: float) -> None:
        scene = self._scene
        times = [max(scene.began, each.called) for each in scene.operations]
        for time, place in self._axis.ticks([*times, scene.began, scene.ended]):
            x = self._left + place
            side = "end" if time == scene.ended else "start"
            self._add("line", class_="line", x1=x, x2=x, y1=HEAD_PX - 8, y2=floor)
            text = time_text(time, TIME_DIGITS)
            self._add("text", text, class_=f"soft small {side}", x=x, y=HEAD_PX - 14)

    def _draw_faults(self, floor: float) -> None:
        for name, began, ended in self._faults:
            x, width = self._x(began), max(3.0, self._x(ended) - self._x(began))
            top = HEAD_PX - 42
            self._add("rect", class_="fault", x=x, y=top, width=width, height=floor - top)
            self._add("text", name, class_="ink small", x=x + 6, y=top + 14)

    def _draw_lane(self, name: str, top: float, right: float) -> None:
        y = top + LANE_PX
        self._add("line", class_="line", x1=GUTTER_PX, x2=right, y1=y, y2=y)
        self._add("text", name, class_="ink", x=GUTTER_PX, y=top + 29)

    def _draw_bar(self, operation: TimedOperation, ends: float, top: float) -> None:
        x, kind = self._x(operation.called), self._scene.kind(operation)
        width = max(3.0, self._x(ends) - x)
        shape = kind
        if operation.returned is None:
            shape, whole_width = f"{kind} open", width
            width = min(width, CHAR_PX * len(self._label(operation)) + 18)
            y = top + BAR_PX / 2
            self._add("line", class_=shape, x1=x + width, x2=x + whole_width, y1=y, y2=y)
        self._bars[id(operation)] = (top, x + width)
        whole = self._model.describe(operation.input, operation.output)
        when = f"{time_text(operation.called)} to {time_text(operation.returned)}"
        self._parts.append(
            f"<g><title>{escape(shown(f'{operation.client}: {whole}, {when}'))}</title>"
        )
        self._add("rect", class_=shape, x=x, y=top, width=width, height=BAR_PX, rx=5)
        colour = {"plain": "soft", "core": "ink", "bad": "alarm"}[kind]
        self._add("text", self._label(operation), class_=colour, x=x + 9, y=top + 20)
        self._parts.append("</g>")

    def _draw_states(self, top: float, right: float) -> None:
        self._draw_lane("state", top, right)
        edges = [*(time for time, _ in self._states), self._scene.ended]
        for (time, state), ends in zip(self._states, edges[1:], strict=True):
            x, width = self._x(time), self._x(ends) - self._x(time)
            self._add("rect", class_="state", x=x, y=top + 14, width=width, height=BAR_PX - 4)
            chars = int((width - 10) / CHAR_PX)
            if chars > 0:
                self._add(
                    "text", shown(state_text(state), chars), class_="ink", x=x + 6, y=top + 29
                )

    def _draw_dots(self) -> None:
        scene = self._scene
        order = sorted((time, key) for key, time in scene.points.items() if key in self._bars)
        number = 0
        for time, key in order:
            if scene.began <= time <= scene.ended:
                number += 1
                x, (y, bar_ends) = self._x(time), self._bars[key]
                if x > bar_ends:  # on the dashed line of an unknown outcome
                    y += BAR_PX / 2
                self._add("circle", class_="dot", cx=x, cy=y, r=7.5)
                self._add("text", str(number), class_="number", x=x, y=y + 3.2)

    def _draw_legend(self, y: float) -> None:
        says = []
        if self._scene.points:
            says.append("Dots: when each operation takes effect, in a valid order.")
        if self._scene.blocked is not None:
            says.append("Blue: the operations that contradict the red one.")
        if any(each.returned is None for each in self._scene.operations):
            says.append("Dashed: outcome unknown.")
        self._add("text", " ".join(says), class_="soft small", x=GUTTER_PX, y=y)


def _lanes(
    operations: Sequence[TimedOperation], ended: float
) -> list[tuple[str, list[tuple[TimedOperation, float]]]]:
    """Arrange the operations in rows, each a client with its operations and the ends of their bars.
    A client with overlapping operations gets several rows. A bar without a return reaches to the
    client's next call."""
    clients: dict[str, list[TimedOperation]] = {}
    for operation in sorted(operations, key=lambda each: each.called):
        clients.setdefault(operation.client, []).append(operation)
    lanes = []
    for client in sorted(clients, key=_natural):
        own: list[list[tuple[TimedOperation, float]]] = []
        calls = [each.called for each in clients[client]]
        for operation in clients[client]:
            ends = operation.returned
            if ends is None:
                later = bisect_right(calls, operation.called)
                ends = calls[later] if later < len(calls) else ended
            bar = (operation, min(ends, ended))
            free = next((lane for lane in own if lane[-1][1] <= operation.called), None)
            if free is None:
                own.append([bar])
            else:
                free.append(bar)
        lanes += [(client, lane) for lane in own]
    return lanes


def _natural(name: str) -> list[tuple[int, str]]:
    """Return a sort key that compares numbers by value, so that client 2 comes before client 10."""
    return [(int(part) if part.isdecimal() else -1, part) for part in re.split(r"(\d+)", name)]


def _changes(
    states: Sequence[tuple[float, Hashable]], began: float, ended: float
) -> list[tuple[float, Hashable]]:
    """Return the states between ``began`` and ``ended`` with their start times, without consecutive
    repeats."""
    changes: list[tuple[float, Hashable]] = []
    for time, state in states:
        if time < began:
            changes = [(began, state)]
        elif time <= ended and (not changes or changes[-1][1] != state):
            changes.append((time, state))
    return changes


def _style() -> str:
    light = "".join(f"{name}{{{what}:{colour}}}" for name, (what, colour, _) in COLOURS.items())
    dark = "".join(f"{name}{{{what}:{colour}}}" for name, (what, _, colour) in COLOURS.items())
    return f"{STYLE}{light}\n@media (prefers-color-scheme:dark){{{dark}}}"
