"""``revoke HOST`` takes a key only if the host name leaves no doubt."""

from __future__ import annotations

import click
import pytest

from tracker_raft.client.results import KeyState
from tracker_raft.errors import LocalError
from tracker_raft.fleet.cli.host_keys import HostKeys
from tracker_raft.fleet.client.results import AgentRecord
from tracker_raft.fleet.protocol.agents import AgentState

A, B = "a" * 64, "b" * 64


@pytest.fixture(autouse=True)
def _in_a_command():
    with click.Context(click.Command("revoke")):
        yield


def fleet(*hosts, role="reader", revoked=()):
    agents = [
        AgentRecord(f"peer{number}", host, {}, 0, None, AgentState.LIVE, 0.0, key=key)
        for number, (host, key) in enumerate(hosts)
    ]
    return HostKeys(agents, [KeyState(key, role, "gpu", 9.0, key in revoked) for key in (A, B)])


def test_hosts_that_joined_under_one_name_are_told_apart():
    hosts = fleet(("gpu1", A), ("gpu2", B))
    found = [hosts.key_to_revoke(one, force=False) for one in ("gpu1", "gpu2", "peer1", "gpu9")]
    assert found == [A, B, B, "gpu9"]


def test_a_name_that_two_keys_claim_is_refused_with_both(capsys):
    with pytest.raises(LocalError, match="2 keys claim"):
        fleet(("gpu1", A), ("gpu1", B)).key_to_revoke("gpu1", force=True)
    shown = capsys.readouterr().out
    assert (A[:16] in shown, B[:16] in shown) == (True, True)
    assert fleet(("gpu1", A), ("gpu1", B), revoked=[A]).key_to_revoke("gpu1", force=False) == B


def test_a_shared_key_needs_force():
    hosts = fleet(("gpu1", A), ("gpu2", A))
    with pytest.raises(LocalError, match="hosts gpu1, gpu2 share one key"):
        hosts.key_to_revoke("gpu1", force=False)
    assert hosts.key_to_revoke("gpu1", force=True) == A


@pytest.mark.parametrize("role", ["operator", "tracker"])
def test_a_host_name_never_revokes_an_operator(role):
    with pytest.raises(LocalError, match=f"uses the key of {role}"):
        fleet(("gpu1", A), role=role).key_to_revoke("gpu1", force=True)


@pytest.mark.parametrize(("key", "why"), [(A, "already revoked"), ("", "do not report the key")])
def test_a_host_without_a_valid_key_is_explained(key, why):
    with pytest.raises(click.UsageError, match=why):
        fleet(("gpu1", key), revoked=[A]).key_to_revoke("gpu1", force=False)
