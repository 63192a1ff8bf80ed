"""A member that lost its disk, and why two members have no link."""

from __future__ import annotations

import asyncio
import logging
from copy import replace
from pathlib import Path

import pytest
from replica_driver import Node, cluster, leader_of, story, until


@pytest.mark.parametrize("which", [0, 2], ids=["is dialled", "dials"])
def test_an_emptied_member_is_refused_and_never_leads(tmp_path: Path, which: int) -> None:
    """Broken: a member without its vote and its log elects a leader without acknowledged writes."""

    async def run(path: Path) -> None:
        async with cluster(path, 3) as nodes:
            await leader_of(nodes)
            await asyncio.gather(*(node.write() for node in nodes))
            victim = nodes[which]
            others = [node for node in nodes if node is not victim]
            await victim.close()
            await leader_of(others)
            for file in victim.config.data_dir.iterdir():
                file.unlink()
            again = Node(victim.config, storage_id="another")
            try:
                await again.links.start()
                await _refused(again, others)
            finally:
                await again.close()

    story(run)(tmp_path)


async def _refused(again: Node, others: list[Node]) -> None:
    """Ten attempts to link are refused; writes go on, and nothing of it reaches ``again``."""
    attempts: list[str] = []
    note = again.links.note_refusal

    def count(node: str, reason: str, *, joins: bool = False) -> None:
        attempts.append(node)
        note(node, reason, joins=joins)

    again.links.note_refusal = count  # type: ignore[method-assign]  # a spy for this test
    await until(lambda: all(again.name in node.links.refused for node in others))
    await until(lambda: len(again.links.refused) == 2 and len(attempts) >= 10)
    for node in others:
        assert "has lost its memory" in node.links.refused[again.name]
        assert again.name not in node.links.connected
        assert f"{node.name} refuses this node" in again.links.refused[node.name]
    reply, _ = await others[0].write()
    assert "ok" in reply
    assert not again.leads
    assert again.machine.applied == 0
    assert again.journal.last_index == 1


@pytest.mark.parametrize("joins", [True, False])
def test_who_waits_to_join_refuses_others_without_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, joins: bool
) -> None:
    """Broken: two trackers that join at once alarm the operator; or a refusal that lasts does
    not."""

    async def run(_: Path) -> None:
        async with cluster(tmp_path, 3) as nodes:
            links = nodes[0].links
            hello = replace(nodes[1].links.me, joining=joins).to_wire("test")
            links.refused_by("n2", {**hello, "type": "refused", "reason": "not now"})
            assert links.refused["n2"] == "n2 refuses this node: not now"

    with caplog.at_level(logging.INFO):
        story(run)(tmp_path)
    (line,) = (one for one in caplog.records if "refuses this node" in one.getMessage())
    assert line.levelno == (logging.INFO if joins else logging.WARNING)


@story
async def test_why_there_is_no_link_is_told_until_there_is_one(tmp_path: Path) -> None:
    """Broken: status shows a refusal that is over."""
    async with cluster(tmp_path, 3) as nodes:
        one = nodes[0]
        await leader_of(nodes)
        one.links.note_refusal("n2", "it was refused once")
        await until(lambda: not one.links.refused)
        assert "n2" in one.links.connected
