"""``python -m bench year``: is the last of thousands of releases like the thousandth?

The run has six equal parts. It compares each process that has lived through all of them: its CPU
time in the second part and in the last, and what it holds at their ends.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

import click

from bench.harness import measure as harness
from bench.harness.homes import Stopped
from bench.year.calendar import library
from bench.year.fleet import Fleet, Footprint

PARTS: Final = 6
BROKEN_EVERY: Final = 10
GOAL: Final = 1.2
BOUNDS: Final = (
    "A tracker's bounds: 16,384 changes, 16,384 dropped contents, 10,000 audit rows, and a "
    "snapshot after each 16 MiB of log."
)
Measured = dict[tuple[str, int], Footprint]


def release(fleet: Fleet, number: int) -> None:
    is_broken = number % BROKEN_EVERY == BROKEN_EVERY // 2
    label = f"{'broken' if is_broken else 'good'} {number}"
    if (outcome := fleet.release(label)) != ("undone" if is_broken else "complete"):
        raise Stopped(f"the release {label!r} ended with: {outcome}")
    if not is_broken:
        fleet.await_serving(label)


def crowded_cost(fleet: Fleet, others: int) -> float:
    """Return the CPU time of a server that stores ``others``, over that of one that does not."""
    servers, before = fleet.crowd_store(others), fleet.footprints()
    for number in range(1 + others // 50):
        release(fleet, number)
    used = {key[0]: one.cpu_s - before[key].cpu_s for key, one in fleet.footprints().items()}
    return used[servers[0]] / used[servers[1]]


def live(fleet: Fleet, releases: int, weeks: int) -> Iterator[Measured]:
    """Make the releases, and yield the footprints after each part. Raises :class:`Stopped`."""
    faults = fleet.restart_server, fleet.replace_server, fleet.move_tracker
    each, week = releases // PARTS, 0
    for number in range(1, each * PARTS + 1):
        release(fleet, number)
        part, rest = divmod(number, each)
        if not rest:
            if part in (2, PARTS):
                fleet.await_freed()
            click.echo(f"release {number}, week {week}", err=True)
            yield fleet.footprints()
        while week < number * weeks / releases and number < each * PARTS:
            faults[week % len(faults)]()
            for _ in range(2 if week % 4 == 2 else 1):  # one week in four has no release
                fleet.pass_week()
                week += 1


def compared(parts: list[Measured]) -> Iterator[tuple[str, Footprint, Footprint]]:
    """Yield each lasting process with its early and its late footprint."""
    for key in sorted(parts[0].keys() & parts[-1].keys()):
        early, late = (
            parts[at][key]._replace(cpu_s=parts[at][key].cpu_s - parts[at - 1][key].cpu_s)
            for at in (1, -1)
        )
        yield key[0], early, late


@click.command()
@click.option("--releases", default=3000, show_default=True, type=click.IntRange(2 * PARTS))
@click.option("--weeks", default=52, show_default=True, type=click.IntRange(0))
@click.option("--others", default=2000, show_default=True, type=click.IntRange(0))
@harness.common_options
def year(releases: int, weeks: int, others: int, as_json: bool, out: Path) -> None:
    """What grows in a year of releases, while hosts and trackers come and go."""
    if library() is None:
        raise click.ClickException("libfaketime is missing; run 'apt-get install libfaketime'")
    if os.geteuid():
        raise click.ClickException("the hosts' small disks are mounts; run this as root")
    result = harness.Result("year", {"releases": releases, "weeks": weeks, "others": others})
    with tempfile.TemporaryDirectory(prefix="year-") as top, closing(Fleet(Path(top))) as fleet:
        try:
            fleet.start()
            parts = [*live(fleet, releases, weeks)]
            crowded = crowded_cost(fleet, others) if others else None
        except (Stopped, TimeoutError) as error:
            raise click.ClickException(str(error)) from None
    lines = [f"Every good release has arrived. The end beside the first third (goal: {GOAL}):"]
    for name, early, late in compared(parts):
        result.samples += (
            harness.Sample(name, n, o._asdict()) for n, o in enumerate((early, late), 1)
        )
        rows = zip(Footprint._fields, early, late, strict=True)
        ratios = {what: last / (first or 1) for what, first, last in rows}
        result.figures[name] = ratios
        lines.append(f"{name:10} " + ", ".join(f"{what} {n:.2f}" for what, n in ratios.items()))
    if crowded is not None:
        result.figures["crowded"] = {"cpu_s": crowded}
        lines.append(f"With {others} other versions in the store: cpu_s {crowded:.2f}")
    harness.finish(result, [*lines, BOUNDS], as_json=as_json, out=out)
