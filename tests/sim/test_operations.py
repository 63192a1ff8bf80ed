"""Simulated clients ask everything that the protocol has, and not in vain."""

from __future__ import annotations

from random import Random

import msgpack
import pytest
from machine_driver import Driver

from tests.sim.history import result_of
from tests.sim.operations import (
    NOT_DRAWN,
    draw_read,
    draw_team_read,
    draw_team_write,
    draw_write,
)
from tests.sim.origins import OriginReader
from tests.sim.pushes import Pusher
from tests.sim.switches import LAST_DIGIT, Switcher
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.operation_list import BY_NAME
from tracker_raft.versions import NEWEST, RAISE_VERSION

CLIENT = "c0"
STEPS = 3_000
Kinds = set[type[Operation]]


def _did(reply) -> bool:
    """A commit that lacks its copies is no refusal, and changes nothing."""
    return "ok" in reply and reply["ok"] != {"committed": False}


def play() -> tuple[Kinds, Kinds]:
    """What a client without a certificate asks that is alone, and what of it succeeds."""
    random, driver, bound = Random(1), Driver(), dict[str, bytes]()
    driver.entry((0, 0, 0, {"op": RAISE_VERSION, "version": NEWEST}))
    reader, pusher = OriginReader(CLIENT, bound), Pusher(CLIENT, 1)
    switcher, asked, done = Switcher(CLIENT, LAST_DIGIT), Kinds(), Kinds()
    for step in range(STEPS):
        write = reader.draw(random, step) or pusher.draw(step) or switcher.draw(step)
        write = write or draw_write(random, CLIENT, step)
        reply = driver.run(write.to_wire())
        reader.told(write, reply)
        pusher.told(write, reply)
        switcher.told(write, reply)
        _, read = draw_read(random, CLIENT, step, bound)
        read = switcher.draw_read() or read
        found = msgpack.unpackb(result_of(driver.machine, read, None))
        asked |= {type(write), type(read)}
        done |= {type(one) for one, ended in ((write, reply), (read, found)) if _did(ended)}
    return asked, done


@pytest.mark.full
def test_clients_ask_every_operation() -> None:
    """Broken: an operation is in no simulated history, so no campaign proves anything of it."""
    random = Random(1)
    asked, _ = play()
    asked |= {type(draw_write(random, CLIENT, step)) for step in range(STEPS)}
    asked |= {type(draw_team_write(random)) for _ in range(STEPS)}
    asked |= {type(draw_team_read(random)) for _ in range(STEPS)}
    assert not asked & NOT_DRAWN.keys(), "these are drawn, so they need no reason"
    assert asked | NOT_DRAWN.keys() == {*BY_NAME.values()}, "draw it, or say why no client can"


@pytest.mark.full
def test_what_clients_ask_succeeds() -> None:
    """Broken: the histories have nothing but refusals of some operation, which prove little."""
    asked, done = play()
    assert asked == done
