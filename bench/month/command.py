"""``python -m bench month``: do releases go on without an operator while servers come and go?"""

from __future__ import annotations

import shutil
import tempfile
import time
from contextlib import closing
from importlib.util import find_spec
from pathlib import Path
from subprocess import TimeoutExpired

import click

from bench.harness import measure as harness
from bench.harness.homes import Stopped
from bench.harness.isolation import own_network
from bench.month.events import Events
from bench.month.fleet import Fleet
from bench.month.operator import Operator
from bench.month.plan import DAYS, plan
from bench.month.score import Fault, Score


def live(fleet: Fleet, seed: int, days: int) -> Score:
    operator = Operator(fleet)
    events, score = Events(fleet, operator, seed), operator.score
    try:
        fleet.start()
        operator.publish_first()
        events.scale_up()
        operator.await_service()
        for number, day in enumerate(plan(seed)[:days], 1):
            operator.today = f"day {number}, {day.event}, {day.quality}"
            click.echo(f"{time.strftime('%X')} {operator.today}", err=True)
            getattr(events, day.event)()
            operator.await_service()
            operator.release(day.quality, events.scale_up)
    except (Stopped, TimeoutError, TimeoutExpired) as error:
        operator.note(Fault.STOPPED, str(error))
    score.broken = {version: len(fleet.reached_by(version)) for version in score.broken}
    return score


@click.command()
@click.option("--seed", default=1, show_default=True, help="Draws the events and the servers.")
@click.option("--days", default=DAYS, show_default=True, type=click.IntRange(1, DAYS))
@harness.common_options
def month(seed: int, days: int, as_json: bool, out: Path) -> None:
    """Good and broken releases, while gunicorn and uvicorn servers come and go.

    A run that misses the goal keeps its logs, and exits with status 1.
    """
    if missing := " ".join(one for one in ("gunicorn", "uvicorn") if not find_spec(one)):
        raise click.ClickException(f"a server is missing; run 'pip install {missing}'")
    result = harness.Result("month", {"seed": seed, "days": days, "network": own_network()})
    top = Path(tempfile.mkdtemp(prefix="month-"))
    click.echo(f"logs in {top}", err=True)
    with closing(Fleet(top, seed)) as fleet:
        score = live(fleet, seed, days)
    result.figures = {**score.figures(), "faults": score.faults, "reached": score.broken}
    lines = [f"{count:3}  {what}" for what, count in score.figures().items()]
    harness.finish(result, [*lines, *(text for _, text in score.faults)], as_json=as_json, out=out)
    if not score.meets_goal:
        raise click.ClickException(f"the month has missed its goal; see the logs in {top}")
    shutil.rmtree(top)
