"""A placed content is on standby only if every one of its roles on the host allows that."""

from types import SimpleNamespace

import pytest

from peer.fleet.agent.plan import Duty
from peer.fleet.agent.protection import on_standby


def duty(reference, version):
    record = SimpleNamespace(name=reference[0], version=version, content=version)
    return Duty(reference, record, "@v" not in reference, b"")


@pytest.mark.parametrize(
    ("assigned", "good", "used", "standby"),
    [
        ({"m@a": 2, "m@b": 2}, {"m@a": 1, "m@b": 1}, (), {2: {1}}),
        ({"m@a": 2, "m@b": 2}, {"m@a": 1, "m@b": 1}, {1}, {}),
        ({"m@a": 2, "m@b": 3}, {"m@a": 1, "m@b": 1}, (), {}),
        ({"m@a": 2, "m@b": 1}, {"m@a": 1}, (), {}),
        ({}, {"m@a": 1}, (), {}),
        ({"m@a": 2, "m@v3": 3}, {}, (), {3: {2}}),
        ({"m@a": 2, "m@v3": 3}, {}, {2}, {}),
        ({"m@a": 2, "m@v1": 1, "d@v3": 3}, {}, (), {}),
        ({"m@a": 2, "d@a": 2, "m@v3": 3}, {}, (), {}),
    ],
)
def test_what_may_give_way(assigned, good, used, standby):
    found = on_standby([duty(*one) for one in assigned.items()], good, used)
    assert {content: going for content, going in found.items() if going} == standby
