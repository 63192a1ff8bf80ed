"""Work in slices."""

from __future__ import annotations

import asyncio

from tracker_raft.support.system.tasks import Slices


def test_a_long_document_waits_while_a_leader_is_elected() -> None:
    """Broken: each step of an election waits for a slice of a page that somebody looks at."""

    async def story() -> list[str]:
        busy, said = asyncio.Event(), list[str]()
        busy.set()

        async def work() -> None:
            slices = Slices(0.0, busy.is_set)
            said.append("first slice")
            await slices.pause()
            said.append("second slice")

        task = asyncio.create_task(work())
        for _ in range(10):
            await asyncio.sleep(0)
        said.append("elected")
        busy.clear()
        await task
        return said

    assert asyncio.run(story()) == ["first slice", "elected", "second slice"]
