"""Searches for a given time, and prints the shortest sequence that it has found for each fault."""

import logging
import os
import time
from collections import Counter

import click
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis.stateful import run_state_machine_as_test

from tests.sim.fleet.losses import churn, nightly_jobs, nights
from tests.sim.fleet.losses.commands import Commands
from tests.sim.fleet.losses.data_sets import DataSetJobs
from tests.sim.fleet.losses.workers import ServerEvents


@click.command(help=__doc__)
@click.option("--minutes", default=20.0, show_default=True)
@click.option("--first", default=1, show_default=True, help="The first seed.")
@click.option("--shrink", is_flag=True, help="Reduce each sequence, which takes minutes.")
@click.option("--data-sets", is_flag=True, help="Search among the jobs of one data set.")
@click.option("--workers", is_flag=True, help="Search among the workers of Python servers.")
@click.option("--nightly", is_flag=True, help="Repeat fixed command lines night after night.")
def main(minutes, first, shrink, data_sets, workers, nightly):
    machine = DataSetJobs if data_sets else ServerEvents if workers else Commands
    os.environ["P2P_HASH_CACHE"] = "off"
    logging.disable(logging.WARNING)
    limits = settings(
        max_examples=5,  # further examples of one seed are mostly variations of these
        stateful_step_count=12,
        phases=[Phase.generate, *[Phase.shrink] * shrink],
        deadline=None,
        database=None,
        report_multiple_bugs=False,
        suppress_health_check=[*HealthCheck],
    )
    found, counts, number, until_s = {}, Counter(), first, time.monotonic() + 60 * minutes
    while number == first or time.monotonic() < until_s:
        try:
            if nightly and workers:
                churn.run_month(number)
            elif nightly:
                (nightly_jobs if data_sets else nights).run_nights(number)
            else:
                run_state_machine_as_test(seed(number)(lambda: machine()), settings=limits)
        except Exception as error:  # noqa: BLE001  # it is printed at the end
            kind, steps = str(error).partition(":")[0], getattr(error, "__notes__", [])
            story = "\n".join(
                [f"seed {number}: {error!r}", *(" ".join(one.split()) for one in steps)]
            )
            found[kind] = min(found.get(kind, story), story, key=len)
            counts[kind] += 1
        number += 1
    print(*found.values(), f"{number - first} seeds; failures: {dict(counts)}", sep="\n\n")
    raise SystemExit(bool(found))


if __name__ == "__main__":
    main()
