"""A cluster of release 0.1.0 after its upgrade: it gets an identity, and no tracker can go back.

The release comes from the git history. Its trackers are real processes.
``tests/compat/test_upgrade_route.py`` examines the upgrade itself.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from releases import FIRST, unpacked
from waiting import wait_until

from tracker_raft import Cluster, TrackerClient
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.errors import Conflict, Forbidden
from tracker_raft.identity.credentials import DIRECTORY, Credentials
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.testing import Workload
from tracker_raft.testing.nemeses import READY_S
from tracker_raft.versions import NEWEST

HERE = Path(__file__).parent


class Machines:
    """Three machines, each with a release installed: the old one at first."""

    def __init__(self, cluster: Cluster, releases: Path, folder: Path) -> None:
        self.cluster = cluster
        self._releases = releases
        self._folder = str(folder)

    def install(self, node: str, *, old: bool) -> None:
        folders = json.loads(self._releases.read_text(encoding="utf-8"))
        folders.pop(node, None)
        if old:
            folders[node] = self._folder
        # In one step, because a tracker that is starting reads the file.
        (new := self._releases.with_suffix(".new")).write_text(json.dumps(folders), "utf-8")
        new.replace(self._releases)

    def restart(self, node: str, *, old: bool = False) -> None:
        """With another release; the node must not run."""
        self.install(node, old=old)
        self.cluster.restart(node, deadline_s=READY_S)
        wait_until(lambda: bool(self.cluster.wait_ready()), "all follow")

    def upgrade(self) -> None:
        """Stop all, and start them on this release."""
        for node in self.cluster.nodes:
            self.cluster.terminate(node)
        for node in self.cluster.nodes:
            self.install(node, old=False)
            self.cluster.restart(node, wait=False)
        self.cluster.wait_ready(READY_S)
        wait_until(lambda: self.said("cluster_version") == [NEWEST] * 3, "it rises")

    def said(self, key: str) -> list[Any]:
        return [node[key] for node in self.cluster.status()["nodes"]]


@contextmanager
def machines(tmp_path: Path) -> Iterator[Machines]:
    folder, releases = unpacked(FIRST, tmp_path.parent), tmp_path / "releases.json"
    releases.write_text(json.dumps(dict.fromkeys(("n1", "n2", "n3"), str(folder))))
    command = (sys.executable, str(HERE / "release_node.py"), str(releases), "node")
    # The old release knows no identity.
    with Cluster.up(3, data_dir=tmp_path / "data", command=command, secure=False) as cluster:
        yield Machines(cluster, releases, folder)


def requires_identity(boss: TrackerClient) -> bool:
    try:
        boss.require_identity(deadline_s=READY_S)
    except Conflict:
        return False
    return True


@pytest.mark.full
def test_an_upgraded_cluster_gets_an_identity_under_load(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a cluster of the release before can only get an identity by a new start, or clients
    notice that it does."""
    monkeypatch.setattr("tracker_raft.client.calls.enable_identity.SETTLES_S", READY_S)
    monkeypatch.setenv("P2P_IDENTITY", "none")
    with machines(tmp_path) as there:
        cluster = there.cluster
        there.upgrade()
        with TrackerClient(cluster.endpoints) as boss:
            with Workload(cluster, operations_s=100) as load:
                load.wait_for(20)
                with pytest.raises(Conflict, match="tracker n1 has no certificate"):
                    boss.require_identity()
                boss.offer_identity(deadline_s=READY_S)
                load.wait_for(50)
                with pytest.raises(Conflict, match="without a certificate are connected from 127"):
                    boss.require_identity()
            assert load.failed == []
            own = Credentials(cluster.data_dir / "n2" / DIRECTORY)
            with TrackerClient(cluster.endpoints, identity=own) as operator:
                line = JoinToken.parse(operator.join_line("publisher"))
            joined = join_cluster(line, tmp_path / "load", "load")
            monkeypatch.setenv("P2P_IDENTITY", str(joined.directory))
            with Workload(cluster, operations_s=100) as load:
                load.wait_for(50)
                cluster.terminate("n1")
                there.restart("n1")
                wait_until(lambda: requires_identity(boss), "closed connections are noticed")
                load.wait_for(50)
                cluster.terminate("n3")
                there.restart("n3")
                load.wait_for(50)
            assert load.failed == []
            with TrackerClient(cluster.endpoints, identity=own) as operator:
                wait_until(
                    lambda: all(
                        operator.status(one)["identity"] == "required" for one in cluster.endpoints
                    ),
                    "each tracker has seen it in its log",
                )
            with pytest.raises(Forbidden, match="needs a certificate"):
                boss.list()
        load.check(recovers_s=READY_S)


@pytest.mark.full
def test_the_release_before_is_refused_by_a_cluster_that_has_gone_on(tmp_path: Path) -> None:
    """Broken: a tracker taken back too late passes over what it does not know, and diverges."""
    with machines(tmp_path) as there:
        cluster = there.cluster
        there.upgrade()
        cluster.terminate("n1")
        there.install("n1", old=True)
        cluster.restart("n1", wait=False)
        log = cluster.log_path("n1")
        wait_until(lambda: "links only with 0.10.0 or later" in log.read_text(), "it is refused")
        assert cluster.reports()[0].get("leader") is None
        cluster.kill("n1")
        there.restart("n1")
        with TrackerClient(cluster.endpoints) as client:
            assert client.list().files == ()
