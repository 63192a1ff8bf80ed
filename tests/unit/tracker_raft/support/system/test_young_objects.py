"""Young objects do not pile up, even if the interpreter starts no collection."""

import asyncio
import gc

from tracker_raft.support.system.young_objects import YOUNG_MAX, collect_in_small_steps


def test_many_young_objects_are_collected_and_a_few_are_left():
    async def young_after(count):
        gc.collect(1)
        kept = [[] for _ in range(count)]
        collect_in_small_steps()
        return sum(one is kept for age in (0, 1) for one in gc.get_objects(age))

    gc.disable()
    try:
        assert [asyncio.run(young_after(count)) for count in (10, 2 * YOUNG_MAX)] == [1, 0]
    finally:
        gc.enable()
