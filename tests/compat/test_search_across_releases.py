"""A search gives the same names, whichever release answers each page. All are real processes."""

import asyncio

import pytest
from patient_status import patient_status  # noqa: F401 a fixture
from releases import LIMIT_S, ROOT, Release

from tracker_raft import AsyncTrackerClient, Cluster, TrackerClient
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.files import List
from tracker_raft.testing import placeholder

pytestmark = [pytest.mark.extended, pytest.mark.seconds(15)]

WITHOUT_SEARCH = "03a595ab"
"""Release 0.8.0."""
NAMES = [f"team/{n:04}-{'Report' if n % 2_500 < 2 else 'note'}" for n in range(7_600)]
FOUND = [name for name in NAMES if "Report" in name]


async def search(trackers):
    async with AsyncTrackerClient(trackers, deadline_s=LIMIT_S) as client:
        return [one.name async for one in client.files("team/", match="REPORT")]


def test_a_search_goes_on_at_the_other_release_when_its_leader_dies(tmp_path):
    old, new = Release.of(WITHOUT_SEARCH, tmp_path), Release(ROOT, tmp_path)
    with old.cluster("data"):
        cluster = Cluster.attach(tmp_path / "data")
        cluster.terminate("n1")
        new.run("restart", "n1")
        at = dict(zip(cluster.nodes, cluster.endpoints, strict=True))
        with TrackerClient(cluster, deadline_s=LIMIT_S) as client:
            for start in range(0, len(NAMES), 950):
                client.publish_many([NewFile(n, **placeholder(n)) for n in NAMES[start:][:950]])
        for node, is_new in (("n1", True), ("n2", False)):
            cluster.wait_ready(LIMIT_S)
            assert cluster.transfer_leadership(node, deadline_s=LIMIT_S) == node
            assert asyncio.run(search([at[node]])) == FOUND
            with TrackerClient([at[node]], deadline_s=LIMIT_S) as client:
                assert ("after" in client.call(List(match="report")).body) == is_new
                found = client.files(match="*report")
                names = [next(found).name for _ in range(3)]
                cluster.kill(node)
                assert [*names, *(one.name for one in found)] == FOUND
            new.run("restart", node)
