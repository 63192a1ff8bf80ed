"""An agent of a large fleet polls rarely, and still notices that it distrusts a signer."""

from types import SimpleNamespace

from peer.fleet.agent.assignments import POLL_S, VERIFIED_S, AssignmentWatch
from tracker_raft.errors import Forbidden
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.results import Assignment, Assignments
from tracker_raft.protocol.records import FileRecord

RECORD = FileRecord("m", 1, bytes(32), 10, 100, 1 << 20)


def test_signers_are_verified_again_while_a_long_poll_waits(monkeypatch):
    waits, told, due, distrusted = [], [], {}, []

    def assignments(peer, seen, wait_s):
        waits.append(wait_s)
        return Assignments("r", (Assignment("m", RECORD),), wait_s=110.0)

    def verify(*_, **__):
        if distrusted:
            raise Forbidden("this host no longer trusts the signer")

    def every(name, step, first_s):
        return SimpleNamespace(wake=lambda after_s=0.0: due.update({after_s: step}))

    monkeypatch.setattr(AgentClient, "assignments", staticmethod(assignments))
    watch = AssignmentWatch(
        SimpleNamespace(now_s=float, every=every),
        "a",
        None,
        SimpleNamespace(verify=verify),
        SimpleNamespace(is_heard=True, is_own=lambda run: True),
        on_assigned=told.append,
        on_revision=int,
        runs_none=bool,
        superseded=list,
    )
    for _ in range(2):
        watch._step(0.0)
    assert waits == [POLL_S, 110.0]
    assert not told[-1].duties[0].refusal
    distrusted.append(True)
    due[VERIFIED_S](VERIFIED_S)
    assert "no longer trusts" in told[-1].duties[0].refusal
