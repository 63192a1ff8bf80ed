"""The fixture and the steps of stories that run under the oracle."""

from contextlib import ExitStack
from random import Random

import pytest

from tests.sim.fleet.losses.world import World
from tests.sim.fleet.versions import SIZE
from tracker_raft.versions import NEWEST


@pytest.fixture
def fleet(tmp_path):
    def make(*places, version=NEWEST, placed=False):
        world = ends.enter_context(World(tmp_path / "fleet", places, version))
        if placed:
            world.operator.place("m@stable", at_once=1, ahead=True)
        return world

    with ExitStack() as ends:
        yield make


def model(number, **more):
    return {"weights": Random(number).randbytes(SIZE - 1000), **more}


def attempt(world, files, name="m", **options):
    job = world.start(files, name, **options)
    world.run(8)
    return job


def push(world, files, name="m", **options):
    job = attempt(world, files, name, **options)
    assert job.error is None
    return job.pushed


def listed(world, name="m"):
    return [one.version for one in world.operator.versions(name)]


def stored(world):
    return sorted(number for _, number in world.oracle.before.stored)


def killed(world, files, **options):
    job = attempt(world, files, stands_at="commit_stage", **options)
    world.run(15)
    job.kill()
    world.run(100)
