"""What a push finds out before it stages a version."""

from types import SimpleNamespace

import pytest

from peer.files.source.listing import walk
from peer.fleet.pushing import NotPushed, Push, PushRequest, checks, clock, run
from tracker_raft.errors import LocalError, NoTracker
from tracker_raft.fleet.client.results import AgentRecord, Rollout, RolloutHost
from tracker_raft.fleet.protocol.agents import AgentState
from tracker_raft.fleet.protocol.placements import RolloutState


def job(path, placed="m@stable", on="a", label="first", holders="ab", **more):
    """A second signer pushes ``m``. Of four agents, ``c`` and ``d`` have never seen that name."""
    labels = {"signers": label} if label else {}
    agents = [AgentRecord(one, one, labels, 0, None, AgentState.LIVE, 0.0) for one in "abcd"]
    states = {True: RolloutState.HAS, False: RolloutState.WAITING}
    hosts = tuple(RolloutHost(one, one, states[one in "ab"]) for one in on)
    client = SimpleNamespace(
        agents=lambda: agents,
        copies=lambda _: SimpleNamespace(holders=tuple(holders)),
        placements=lambda _: [SimpleNamespace(name=placed)],
        rollout=lambda name: Rollout(name, None, hosts),
        lookup=lambda _: SimpleNamespace(
            versioned="m@v1", size=100, content=b"1", piece_bytes=2**19
        ),
        signer_refusal=lambda *_: "run trust",
    )
    peer = SimpleNamespace(client=client, listen=lambda: None)
    return Push(peer, PushRequest(path, "m", "stable", **more), None)


@pytest.mark.parametrize("fleet", [{}, {"placed": "m"}, {"on": "ab"}, {"holders": ""}])
def test_a_signer_is_refused_if_no_host_of_a_placement_would_accept_it(fleet, monkeypatch):
    monkeypatch.setattr(run, "STARTING_S", 0)
    with pytest.raises(NotPushed, match="nothing was published: run trust"):
        job(".", **fleet)._check_signer()


@pytest.mark.parametrize(
    "fleet", [{"placed": "m@beta"}, {"on": "ac"}, {"on": ""}, {"label": ""}, {"ask_hosts": True}]
)
def test_a_signer_whom_some_hosts_may_refuse_is_warned(fleet):
    assert job(".", **fleet)._check_signer().endswith("may refuse this version: run trust")


@pytest.mark.parametrize("label", ["own", "cluster"])
def test_hosts_that_admit_other_signers_cause_no_warning(label):
    assert job(".", label=label)._check_signer() == ""


def test_an_ignore_file_alone_replaces_no_placed_files(tmp_path):
    (tmp_path / ".p2pignore").write_text("*.log")
    push = job(tmp_path)
    with pytest.raises(NotPushed, match="--allow-empty"):
        checks.check_empty(push._peer, push._request, walk(tmp_path, False, None))


@pytest.mark.parametrize("change", [lambda file: file.write_text("longer"), lambda f: f.unlink()])
def test_a_change_while_hashing_names_its_cure(tmp_path, change):
    (tmp_path / "a").write_text("a")
    listing = walk(tmp_path, False, None)
    change(tmp_path / "a")
    with pytest.raises(LocalError, match=r"nothing was published\. Push again when no program"):
        job(tmp_path, rehash=True)._serve(listing, None, None)


def test_a_late_tracker_delays_the_serving(tmp_path, monkeypatch):
    monkeypatch.setattr(clock, "RETRY_S", 0)
    (tmp_path / "a").write_text("a")
    push, errors = job(tmp_path), [NoTracker("late")] * 2

    def serve(*_, holder):
        if errors:
            raise errors.pop()

    push._peer.sources = SimpleNamespace(service=SimpleNamespace(serve=serve))
    push._client._requester = SimpleNamespace(has_reached=True)
    file, _ = push._serve(walk(tmp_path, False, None), None, None)
    assert (file.size, errors) == (1, [])


@pytest.mark.parametrize(("has_reached", "deadline_s"), [(False, None), (False, 60), (True, 0.01)])
def test_a_wrong_address_or_the_time_limit_ends_a_push(tmp_path, has_reached, deadline_s):
    calls = []

    def ask():
        calls.append(1)
        raise NoTracker("no tracker answers")

    client = SimpleNamespace(
        agents=ask, identity=None, _requester=SimpleNamespace(has_reached=has_reached)
    )
    push = Push(SimpleNamespace(client=client), PushRequest(tmp_path, "m"), None, deadline_s)
    with pytest.raises(NoTracker, match="no tracker answers"):
        push.run()
    assert len(calls) == 1
