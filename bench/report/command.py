"""``python -m bench report``."""

from __future__ import annotations

import tempfile
from dataclasses import asdict
from pathlib import Path
from subprocess import CalledProcessError

import click

from bench.harness import measure
from bench.report import delegated, page, transfers
from bench.report.figure import Figure

CASES = {
    case.__name__.replace("_", "-"): case
    for case in (
        transfers.large_file,
        transfers.small_file,
        transfers.far_seeder,
        transfers.memory,
        transfers.many_files,
        transfers.swarm,
        delegated.failed_leader,
        delegated.writes,
        delegated.deltas,
        delegated.mirror,
        delegated.lost_copy,
    )
}
PAGE = measure.ROOT / "docs" / "performance.md"


@click.command()
@click.option("--case", "chosen", multiple=True, type=click.Choice(tuple(CASES)))
@click.option("--runs", default=5, show_default=True, type=click.IntRange(1))
@click.option(
    "--scale",
    default=1.0,
    type=click.FloatRange(0, min_open=True),
    help="Multiply the sizes by this, for a quick look.",
)
@click.option("--write", is_flag=True, help="Put the table and the plot into docs/performance.md.")
@measure.common_options
def report(
    chosen: tuple[str, ...], runs: int, scale: float, write: bool, as_json: bool, out: Path
) -> None:
    """What users get: default settings, between hosts, beside rivals. Needs root."""
    if write and (chosen or scale != 1):
        raise click.UsageError("--write takes one whole run: leave out --case and --scale")
    result = measure.Result("report", {"runs": runs, "scale": scale})
    figures: list[Figure] = []
    for name in chosen or CASES:
        with tempfile.TemporaryDirectory(prefix="bench-") as folder:
            try:
                for figure in CASES[name](Path(folder), transfers.Scale(runs, scale)):
                    click.echo(page.table([figure])[-1], err=True)
                    figures.append(figure)
            except (OSError, ImportError, RuntimeError, CalledProcessError) as error:
                click.echo(f"{name}: {error}", err=True)  # the other cases are still worth having
                result.absent[name] = str(error).partition("\n")[0]
    result.figures = {one.case: {**asdict(one), "ratio": one.ratio} for one in figures}
    lines = [*page.table(figures), *(f"{name}: {why}" for name, why in result.absent.items())]
    measure.finish(result, lines, as_json=as_json, out=out)
    if write:
        section = page.section(figures, result.machine, result.absent)
        PAGE.write_text(page.replaced(PAGE.read_text(encoding="utf-8"), section), encoding="utf-8")
        (PAGE.parent / page.PLOT).write_text(page.plot(figures), encoding="utf-8")
