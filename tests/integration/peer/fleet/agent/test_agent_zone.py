"""An agent's zone and its label ``zone`` default to each other."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from fleet.agent_world import RunningAgent, running_agent, said_by_agents, socket_directory
from machine_client import MachineClient
from peer_limits import be_patient
from peer_world import QUICK
from waiting import wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.fleet.agent import labels_file
from tracker_raft.fleet.protocol.agents import parse_labels

SIZE = 10_000


@pytest.fixture(autouse=True)
def _timing(monkeypatch: pytest.MonkeyPatch) -> None:
    be_patient(monkeypatch.setattr)
    monkeypatch.setattr(labels_file, "LOOK_S", 0.01)


@pytest.fixture
def socket() -> Iterator[Path]:
    with socket_directory() as directory:
        yield directory / "agent.sock"


def label_of(trackers: MachineClient) -> str | None:
    """The label ``zone`` of the last registration, or None before the first."""
    said = [one.labels for one in said_by_agents(trackers) if one.labels]
    return parse_labels(said[-1]).get("zone", "") if said else None


def listed_in(trackers: MachineClient, agent: RunningAgent, content: bytes) -> str | None:
    found = (one for one in trackers.peers(content).peers if one.complete)
    return next((one.zone for one in found if one.peer == agent.peer.id), None)


def store(trackers: MachineClient, giver: Peer, agent: RunningAgent, path: Path) -> bytes:
    """Let the agent fetch a new content from ``giver``, and wait until it is listed."""
    path.write_bytes(path.name.encode().ljust(SIZE))
    content = giver.share(path, path.name).content
    with Peer(client=trackers, limits=QUICK, agent=str(agent.socket)) as program:
        program.fetch(path.name, path.with_suffix(".copy"))
    wait_until(lambda: listed_in(trackers, agent, content) is not None, "the agent is listed")
    return content


def relabel(file: Path, text: str) -> None:
    (draft := file.with_suffix(".new")).write_text(text)
    draft.replace(file)


@pytest.mark.full
@pytest.mark.parametrize(
    ("given", "labels", "zone", "label"),
    [
        (None, {"zone": "a"}, "a", "a"),
        (None, {"zone": "Zürich (2)"}, "Zürich (2)", "Zürich (2)"),
        ("a", {}, "a", "a"),
        ("a", {"zone": "b"}, "a", "b"),
        (None, {}, "", ""),
    ],
)
def test_each_defaults_to_the_other_and_both_stand(given, labels, zone, label, socket, tmp_path):
    trackers, labels = MachineClient(), {"gpu": "h200", **labels}
    with (
        Peer(client=trackers, limits=QUICK, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket, labels=labels, zone=given) as agent,
    ):
        content = store(trackers, giver, agent, tmp_path / "m")
        assert agent.peer.zone == listed_in(trackers, agent, content) == zone
        wait_until(lambda: label_of(trackers) == label, "the trackers know the label")


@pytest.mark.full
def test_stored_versions_follow_the_labels_file(socket, tmp_path):
    """Broken: an agent stays listed in a zone that its node has left, or never had."""
    trackers, file = MachineClient(), tmp_path / "labels"
    file.touch()
    with (
        Peer(client=trackers, limits=QUICK, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket, labels_file=file) as agent,
    ):
        contents = [store(trackers, giver, agent, tmp_path / name) for name in "mn"]

        def zones() -> set[str | None]:
            listed = (listed_in(trackers, agent, one) for one in contents)
            return {agent.peer.zone, label_of(trackers), *listed}

        for zone in "", "a", "b", "":
            relabel(file, zone and f"zone={zone}")
            wait_until(lambda zone=zone: zones() == {zone}, f"the agent is in the zone {zone!r}")


@pytest.mark.full
def test_a_given_zone_stands_while_the_label_comes_and_goes(socket, tmp_path):
    trackers, file = MachineClient(), tmp_path / "labels"
    file.touch()
    with (
        Peer(client=trackers, limits=QUICK, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket, labels_file=file, zone="a") as agent,
    ):
        for text, label in ("zone=b", "b"), ("", "a"):
            relabel(file, text)
            wait_until(lambda label=label: label_of(trackers) == label, f"the label is {label}")
            content = store(trackers, giver, agent, tmp_path / label)
            assert agent.peer.zone == listed_in(trackers, agent, content) == "a"


@pytest.mark.full
def test_transfers_count_in_the_zone_of_their_time(socket, tmp_path):
    """Broken: transfers ignore a new zone, or a counter falls, which scrapers take for a reset."""
    trackers, file = MachineClient(), tmp_path / "labels"
    file.write_text("zone=a")
    with (
        Peer(client=trackers, limits=QUICK, agent=False, zone="b") as other,
        running_agent(tmp_path / "store", trackers, socket, labels_file=file) as agent,
    ):
        ours, theirs = parts_of(agent.peer).fetcher.sources, parts_of(other).fetcher.sources

        def there_and_back(name: str, sent: dict[str, int]) -> None:
            other.withdraw(store(trackers, other, agent, tmp_path / name))
            (tmp_path / name).unlink()
            other.fetch(name, tmp_path / f"{name}.back", seed=True)
            for one in ours, theirs:
                wait_until(lambda one=one: one.service.bytes_sent_by_zone == sent, f"{sent}")

        there_and_back("m", {"same": 0, "other": SIZE})
        relabel(file, "zone=b")
        wait_until(lambda: label_of(trackers) == "b", "the agent has changed its zone")
        there_and_back("n", {"same": SIZE, "other": SIZE})
