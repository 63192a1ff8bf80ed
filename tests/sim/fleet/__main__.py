"""``python -m tests.sim.fleet``: more seeds than the tests play, and the replay of a failure."""

from __future__ import annotations

import logging
import tempfile
import time
from contextlib import nullcontext
from functools import partial
from itertools import count, product
from pathlib import Path

import click

from tests.sim.fleet import (
    mutants,
    push_mutants,
    push_stories,
    pushes,
    random_runs,
    rollout_mutants,
    rollout_runs,
    rollout_stories,
    sweep,
    switch_mutants,
    switch_runs,
    switch_stories,
)
from tests.sim.fleet.promises import Broken
from tests.sim.fleet.rollout_fleet import RolloutFleet
from tests.sim.fleet.servers import SwitchFleet
from tests.sim.fleet.stories import STORIES
from tests.sim.fleet.world import Fleet

MUTANTS = mutants.MUTANTS | push_mutants.MUTANTS | switch_mutants.MUTANTS | rollout_mutants.MUTANTS


@click.group()
@click.option("--mutant", type=click.Choice([*MUTANTS]), help="Run without this safeguard.")
@click.option("--verbose", "-v", is_flag=True, help="Show the events, and the agents' logs.")
@click.pass_context
def main(context, mutant, verbose):
    """Simulate a fleet of agents. Exit status 1: a promise was broken."""
    logging.basicConfig(level=logging.INFO if verbose else logging.ERROR, format="%(message)s")
    context.with_resource(MUTANTS[mutant].applied() if mutant else nullcontext())
    directory = context.with_resource(tempfile.TemporaryDirectory())
    context.obj = Runs(Path(directory) / "fleet")
    context.call_on_close(context.obj.report)


class Runs:
    def __init__(self, directory):
        self._directory, self._began_s = directory, time.monotonic()
        self._played = self.failed = 0

    def play(self, title, play, *arguments, world=Fleet):
        """The result of ``play``; True if it broke a promise."""
        self._played += 1
        with world(self._directory) as fleet:
            try:
                return play(fleet, *arguments)
            except Broken as broken:
                self.failed += 1
                print(f"{title}, at {fleet.now_s()} s: {broken}", flush=True)
                return True

    def report(self):
        seconds = time.monotonic() - self._began_s
        print(f"{self._played} runs in {seconds:.1f} s, {self.failed} failed")


@main.result_callback()
@click.pass_context
def _exit(context, _, **__):
    context.exit(1 if context.obj.failed else 0)


@main.command()
@click.option("--first", default=0, show_default=True, help="The first seed.")
@click.option("--seeds", default=100, show_default=True, help="How many seeds.")
@click.pass_obj
def random(runs, first, seeds):
    """Mix work and faults."""
    for seed in range(first, first + seeds):
        runs.play(f"seed {seed}", random_runs.play, seed)


@main.command("sweep")
@click.argument("faults", nargs=-1, type=click.Choice([*sweep.FAULTS]))
@click.option("--scene", "scenes", multiple=True, type=click.Choice([*sweep.SCENES]))
@click.option("--at", type=int, help="Fail only the call with this number.")
@click.option("--every", default=1, type=click.IntRange(1), help="Fail only every Nth call.")
@click.pass_obj
def sweep_command(runs, faults, scenes, at, every):
    """Fail each call in turn, with these faults or with all."""
    for scene, fault in product(scenes or sweep.SCENES, faults or sweep.FAULTS):
        for number in count(0, every) if at is None else [at]:
            title = f"{fault} --scene {scene} --at {number}"
            if not runs.play(title, sweep.play, scene, fault, number):
                print(f"{title}: there is no such call", flush=True)
                break


@main.command()
@click.argument("names", nargs=-1, type=click.Choice([*STORIES]), metavar="[NAME...]")
@click.pass_obj
def stories(runs, names):
    """Play these stories, or all."""
    for name in names or STORIES:
        runs.play(name, STORIES[name])


@main.command("push")
@click.option("--first", default=0, show_default=True, help="The first seed.")
@click.option("--seeds", default=20, show_default=True, help="How many seeds.")
@click.option(
    "--only",
    type=click.Choice(["races", *push_stories.STORIES, *push_stories.RESTARTS, *pushes.FAULTS]),
)
@click.pass_obj
def push_command(runs, first, seeds, only):
    """Play the stories of pushes, fail each of their calls in turn, and let them race."""
    play = partial(runs.play, world=pushes.PushFleet)
    for name, story in push_stories.STORIES.items():
        if only in (None, name):
            play(name, story)
    for fault in pushes.FAULTS:
        for at in count() if only in (None, fault) else ():
            if not play(f"{fault} at call {at}", push_stories.sweep, fault, at):
                break
    for scene in push_stories.RESTARTS:
        for at in count() if only in (None, scene) else ():
            if not play(f"{scene} at call {at}", push_stories.restart, scene, at):
                break
    for seed in range(first, first + seeds) if only in (None, "races") else ():
        play(f"seed {seed}", push_stories.race, seed)


def _add_servers_command(title, world, stories, faults, help):
    """``faults``: the module with the sweep and the seeded runs."""

    @main.command(title, help=help)
    @click.option("--first", default=0, show_default=True, help="The first seed.")
    @click.option("--seeds", default=20, show_default=True, help="How many seeds.")
    @click.option("--every", default=1, type=click.IntRange(1), help="Fail only every Nth call.")
    @click.option("--at", type=int, help="Fail only the call with this number.")
    @click.option(
        "--only", multiple=True, type=click.Choice(["stories", "random", *stories, *sweep.FAULTS])
    )
    @click.pass_obj
    def command(runs, first, seeds, every, at, only):
        play = partial(runs.play, world=world)
        for name, story in stories.items():
            if not only or {name, "stories"}.intersection(only):
                play(name, story)
        for fault in (one for one in sweep.FAULTS if not only or one in only):
            for number in count(0, every) if at is None else [at]:
                if not play(f"{fault} --at {number}", faults.sweep, fault, number):
                    break
        for seed in range(first, first + seeds) if not only or "random" in only else ():
            play(f"seed {seed}", faults.play, seed)


_add_servers_command(
    "rollout",
    RolloutFleet,
    rollout_stories.STORIES,
    rollout_runs,
    help="Play the stories of rollouts, fail each of their calls in turn, and mix faults.",
)
_add_servers_command(
    "switch",
    SwitchFleet,
    switch_stories.STORIES,
    switch_runs,
    help="The same for switches in a cluster that is still at version 5.",
)


if __name__ == "__main__":
    main()
