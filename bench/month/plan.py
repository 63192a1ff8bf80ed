"""Draws the days of a month. Every seed has the same events, in another order. Pure."""

from __future__ import annotations

import itertools
import random
from enum import StrEnum
from typing import Final, NamedTuple


class Quality(StrEnum):
    GOOD = "good"
    RAISES = "raises"
    KILLS = "kills"
    KILLS_LATER = "kills-later"


class Day(NamedTuple):
    event: str
    """A method of :class:`bench.month.events.Events`."""
    quality: Quality


AT_ZERO: Final = "scale_to_zero"
"""The servers return after that day's release."""
BROKEN: Final = (Quality.RAISES, Quality.KILLS, Quality.KILLS_LATER)
EPISODES: Final = (
    ("scale_down", "overlap", "roll_back", "scale_up"),
    ("scale_down", "kill_agent", "replace_pod", "scale_up"),
    ("vanish", "overlap", "replace_pod", "add_host"),
    ("begin_overlap", "end_overlap"),
    ("start_script", "end_script_and_roll_back"),
    (AT_ZERO,),
    (AT_ZERO,),
    ("recreate",),
    ("overlap",),
    ("replace_pod",),
    ("move_host",),
    ("relabel_host",),
    ("move_placement",),
    ("restart_agent",),
    ("kill_agent",),
    ("reboot",),
    ("terminate_script",),
    ("kill_script",),
    ("roll_back",),
)
"""Each begins and ends with three hosts that have one server each."""
DAYS: Final = sum(map(len, EPISODES))


def plan(seed: int) -> list[Day]:
    """Each way to be broken comes three times. One of the two releases at zero is broken."""
    chance = random.Random(seed)
    events = [*itertools.chain(*chance.sample(EPISODES, len(EPISODES)))]
    at_zero = [at for at, event in enumerate(events) if event == AT_ZERO]
    others = [at for at in range(DAYS) if at not in at_zero]
    days = [chance.choice(at_zero), *chance.sample(others, 3 * len(BROKEN) - 1)]
    broken = dict(zip(days, chance.sample(3 * BROKEN, len(days)), strict=True))
    return [Day(event, broken.get(at, Quality.GOOD)) for at, event in enumerate(events)]
