"""``python -m bench agents``."""

from __future__ import annotations

import tempfile
from pathlib import Path

import click

from bench.harness import measure
from bench.played.phases import LIMIT_S, PHASES, SECONDS, played

USUAL = ("idle", "fetch", "release", "turns", "restart")


def _check(phase: str, trackers: int) -> None:
    name, colon, seconds = phase.partition(":")
    if name not in PHASES[1:]:
        raise click.UsageError(f"{phase} is no phase; choose among {', '.join(PHASES[1:])}")
    if colon and not (name in SECONDS and seconds.replace(".", "", 1).isdecimal()):
        raise click.UsageError(f"{phase}: only {' and '.join(SECONDS)} take seconds, as in idle:30")
    if name == "leader" and trackers < 3:
        raise click.UsageError("the phase leader needs --trackers 3 or more")


@click.command()
@click.argument("phases", nargs=-1)
@click.option("--agents", "hosts", default=1000, show_default=True, type=click.IntRange(1))
@click.option("--trackers", default=3, show_default=True, type=click.IntRange(1, 9))
@click.option(
    "--keys", type=Path, metavar="DIR", help="Keep the enrolled keys here for later runs."
)
@click.option(
    "--profile",
    default=0,
    type=click.IntRange(0),
    metavar="N",
    help="Sample the trackers' stacks, and show the N functions with the most CPU time.",
)
@click.option("--limit", default=LIMIT_S, show_default=True, help="The most seconds for a phase.")
@measure.common_options
def agents(
    phases: tuple[str, ...],
    hosts: int,
    trackers: int,
    keys: Path | None,
    profile: int,
    limit: float,
    as_json: bool,
    out: Path,
) -> None:
    """What thousands of played hosts cost the trackers, phase by phase.

    The hosts start, and then go through PHASES: idle[:SECONDS], fetch[:SECONDS], release, turns,
    restart (of all trackers) and leader (it is killed). They move no files.
    """
    for phase in phases:
        _check(phase, trackers)
    phases = "start", *(phases or USUAL)
    result = measure.Result("agents", {"agents": hosts, "trackers": trackers, "phases": phases})
    with (
        tempfile.TemporaryDirectory(prefix="bench-") as folder,
        played(keys or Path(folder), hosts, trackers, samples=profile > 0, limit_s=limit) as fleet,
    ):
        for found in fleet.play(phases):
            click.echo("\n".join(found.lines(profile)), err=as_json)
            result.samples.append(measure.Sample(found.name, 1, found.values()))
            result.figures[found.name] = {**found.values(), "counts": found.counts}
    measure.finish(result, [], as_json=as_json, out=out)
    if not found.is_finished:
        raise click.ClickException(f"the phase {found.name} did not end within {limit:g} s")
