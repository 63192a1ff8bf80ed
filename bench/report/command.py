"""``python -m bench report``."""

from __future__ import annotations

import tempfile
import time
import tomllib
from collections.abc import Callable, Iterator
from dataclasses import asdict
from pathlib import Path
from subprocess import SubprocessError

import click

from bench.harness import measure
from bench.harness.memory import TMPFS
from bench.report import (
    busy,
    costs,
    crowds,
    data_sets,
    delegated,
    edits,
    first_push,
    fleet,
    idle,
    images,
    page,
    published,
    sending,
    sick,
    sizes,
    stores,
    thousands,
    training,
    transfers,
    turns,
    zones,
)
from bench.report.figure import Figure, Measured

Case = Callable[[Path, transfers.Scale], Iterator[Figure]]


def _named(*cases: Case) -> dict[str, Case]:
    return {case.__name__.replace("_", "-"): case for case in cases}


CASES: dict[str, Case] = {
    **{name: shape.measure for name, shape in fleet.SHAPES.items()},
    **{name: crowd.measure for name, crowd in crowds.CROWDS.items()},
    **_named(
        zones.zones,
        zones.zones_trunk,
        busy.names_40,
        busy.names_400,
        busy.hosts_40,
        busy.hosts_100,
        busy.hosts_200,
        transfers.large_file,
        costs.cpu,
        costs.lock,
        costs.lock_shard,
        transfers.small_file,
        transfers.capped_flows,
        transfers.far_seeder,
        transfers.memory,
        transfers.many_files,
        sending.send,
        first_push.first_push,
        training.step,
        turns.turn,
        delegated.failed_leader,
        delegated.hanging_disk,
        delegated.writes,
        idle.idle,
        stores.store,
        stores.store_20000,
        delegated.deltas,
        data_sets.data_set,
        edits.edit,
        edits.edit_100000,
        edits.edit_live,
        edits.edit_large,
        edits.edit_update,
        sizes.watches,
        sizes.tagged,
        sizes.wide_memory,
        delegated.mirror,
        images.image_fleet,
        images.image_requests,
        images.image_alone,
        images.image_memory,
        delegated.lost_copy,
        sick.sick_host,
    ),
    **{name: played.measure for name, played in thousands.FLEETS.items()},
}
ROUNDS = 3
LONG = frozenset(
    {*fleet.SHAPES, *crowds.CROWDS, "zones-trunk", "lock-shard", "image-fleet"} - {"model-5-core"}
)
"""A round of these cases can take minutes, so they have one unless ``--runs`` is given."""
IN_MEMORY = frozenset({*crowds.CROWDS, "image-fleet"})
"""The hosts of these cases keep their files in memory, or the one disk would set their pace."""
MACHINE = "{cores} cores ({cpu}), Linux {kernel}, Python {python}"


@click.command()
@click.option("--case", "chosen", multiple=True, type=click.Choice(tuple(CASES)))
@click.option(
    "--runs",
    type=click.IntRange(1),
    help=f"Rounds of each case. The default is {ROUNDS}, and 1 for the long cases.",
)
@click.option(
    "--scale",
    default=1.0,
    type=click.FloatRange(0, min_open=True),
    help="Multiply the sizes by this, for a quick look.",
)
@click.option("--write", is_flag=True, help="Replace these cases' rows in the documentation.")
@measure.common_options
def report(
    chosen: tuple[str, ...], runs: int | None, scale: float, write: bool, as_json: bool, out: Path
) -> None:
    """What users get: default settings, between hosts, beside rivals. Needs root."""
    if write and scale != 1:
        raise click.UsageError("--write publishes the usual sizes only: leave out --scale")
    result = measure.Result("report", {"runs": runs, "scale": scale})
    project = tomllib.loads((measure.ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    release, machine = project["project"]["version"], MACHINE.format(**result.machine)
    cases: dict[str, Measured] = {}
    for name in chosen or CASES:
        rows, begun_s = [], time.monotonic()
        rounds = runs or (1 if name in LONG else ROUNDS)
        parent = TMPFS if name in IN_MEMORY else None
        with tempfile.TemporaryDirectory(prefix="bench-", dir=parent) as folder:
            try:
                for figure in CASES[name](Path(folder), transfers.Scale(rounds, scale)):
                    rows.append(row := figure.row())
                    click.echo(page.line(row), err=True)
                    result.figures[figure.case] = {**asdict(figure), "ratio": row.ratio}
            except (OSError, ImportError, RuntimeError, SubprocessError) as error:
                told = "\n".join([str(error), *getattr(error, "__notes__", ())])
                click.echo(f"{name}: {told}", err=True)  # the other cases are still worth having
                result.absent[name] = str(error).partition("\n")[0]
        click.echo(f"{name} took {time.monotonic() - begun_s:.0f} s", err=True)
        if rows:
            cases[name] = Measured(release, machine, rows)
        if write and name not in result.absent and name not in page.FOR_TUNING:
            published.update(measure.ROOT, {name: cases[name]}, tuple(CASES))
    lines = [*page.table(cases), *(f"{name}: {why}" for name, why in result.absent.items())]
    lines += page.ceilings([row for one in cases.values() for row in one.rows])
    measure.finish(result, lines, as_json=as_json, out=out)
    if write and result.absent:
        raise click.ClickException(f"these cases keep their old rows: {', '.join(result.absent)}")
