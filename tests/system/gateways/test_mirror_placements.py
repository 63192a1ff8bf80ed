"""Placed images as the trackers count them, and the step that closes the mirrors' namespace."""

import hashlib
from contextlib import ExitStack

import pytest

from peer.fleet.agent.shared_layers import LEFT_OUT, OPEN, sharing_problem
from peer.origins.cli_names import origin_row
from tracker_raft import TrackerClient
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import NotFound
from tracker_raft.fleet.cli.history import print_history
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.agents import AgentReport
from tracker_raft.fleet.protocol.copies import ready_mark
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.origins.protocol.hashed_files import hashed_draft
from tracker_raft.origins.protocol.image_names import image_meant
from tracker_raft.origins.protocol.placed_repos import (
    NO_HUB_MIRROR,
    TOO_OLD,
    mark_of,
    placed_name,
    repo_url,
)
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.origins.shared_layers import close_mirror
from tracker_raft.protocol.swarm import Peers

pytestmark = pytest.mark.full
IMAGE = "oci://registry.test/team/app:1"


@pytest.fixture
def world(tmp_path):
    """An operator's client, and a function that joins with a line."""
    with ExitStack() as ends:
        cluster = ends.enter_context(Cluster.up(1, data_dir=tmp_path / "trackers"))

        def joined(name, line):
            join_cluster(JoinToken.parse(line), tmp_path / name, name)
            return ends.enter_context(TrackerClient(cluster.endpoints, identity=tmp_path / name))

        yield ends.enter_context(TrackerClient(cluster.endpoints)), joined


def agent_of(client, **options):
    peer = f"agent.{client.identity.principal.key[:16]}"
    AgentClient(client).report_agent(peer, host=client.identity.principal.name, run=1, **options)
    return peer


def test_placing_an_image_again_waits_for_a_new_answer(world):
    client, _ = world
    peer = agent_of(client)

    def get_ready():
        found = AgentClient(client).assignments(peer)
        (name,) = (one.name for one in found.assignments)
        assert repo_url(name) == IMAGE
        revision = AgentClient(client).held_copies(peer).revision
        AgentClient(client).report_copies(peer, revision, [], [], 0, ready_mark(name, None))

    for _ in range(2):
        client.place(IMAGE)
        assert not client.rollout(IMAGE).is_complete
        get_ready()
        assert client.wait_for_rollout(IMAGE, deadline_s=60).is_complete
    client.place(IMAGE)
    mark = mark_of(AgentClient(client).assignments(peer).assignments[0].name)
    failed = AgentReport(mark, "failed", message=NO_HUB_MIRROR)
    agent_of(client, reports=[failed])
    assert client.rollout(IMAGE).hosts[0].message == TOO_OLD
    client.unplace(IMAGE)
    assert not [*client.origins()]
    with pytest.raises(NotFound, match=IMAGE):
        client.rollout(IMAGE)


def test_an_image_has_no_history_and_needs_its_scheme(world, capsys):
    client, _ = world
    client.place(IMAGE)
    print_history(client, placed_name(IMAGE), as_json=False)
    assert capsys.readouterr().err == f"{IMAGE} is placed, but images have no history\n"
    assert [origin_row(one)[0] for one in client.origins()] == [IMAGE]
    for typed in ("10.0.0.5:5000/pub/app:1", "ghcr.io/org/app:1"):
        assert image_meant(typed) == f"oci://{typed}"
    assert [*map(image_meant, ("models/a:1", "m.bin:1", "m.bin/m@1.0"))] == [None] * 3


def test_only_agents_get_tickets_for_layers_after_the_step(world):
    client, joined = world
    own, mixed = (client.join_line("reader", uses=9) for _ in range(2))
    first, second, eve = joined("first", own), joined("second", mixed), joined("eve", mixed)
    agent_of(first), agent_of(second)
    digest = hashlib.sha256(b"layer").digest()
    draft, name = hashed_draft(digest, 5).draft, OriginClient(first).bind_hash(digest, 5)

    def has_ticket(one):
        return "ticket" in one.call(Peers(draft, ticket=True)).body

    assert has_ticket(eve)
    assert sharing_problem(first) == OPEN
    assert len([*close_mirror(client)]) == 5
    left_out, closed = close_mirror(client)
    line = next(one.line for one in client.certificates() if one.name == "eve")
    assert line[:16] in left_out and "run no agent: eve." in left_out
    assert closed == "'hf-mirror' was closed already"
    for agent in (first, second, joined("late", own)):
        assert has_ticket(agent)
        assert sharing_problem(agent) == ""
    # Another name for the same id opens nothing.
    client.publish("open/a", content=draft, size=5, manifest_bytes=1, piece_bytes=1 << 19)
    assert sharing_problem(eve) == LEFT_OUT
    assert not has_ticket(eve)
    with pytest.raises(NotFound):
        OriginClient(eve).origin(name)
