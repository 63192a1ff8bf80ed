"""New authorities under load, while trackers are killed at every step."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from waiting import wait_until

from tracker_raft import Cluster, RotateMode, TrackerClient
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.testing import Workload
from tracker_raft.testing.nemeses import READY_S

pytestmark = pytest.mark.full


def crash(cluster: Cluster, node: str) -> None:
    cluster.kill(node)
    cluster.restart(node, deadline_s=READY_S)


def follower(cluster: Cluster) -> str:
    return next(node for node in cluster.nodes if node != cluster.leader())


@pytest.mark.seconds(30)
def test_a_rotation_under_load_fails_no_call(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: clients notice that the authorities are replaced, or a tracker that crashes meanwhile
    is left behind with the old ones."""
    with Cluster.up(3, secure=True, deadline_s=READY_S) as cluster, ThreadPoolExecutor(1) as pool:
        with TrackerClient(cluster.endpoints, identity=cluster.identity) as boss:
            line = JoinToken.parse(boss.join_line("publisher"))
            joined = join_cluster(line, tmp_path / "load", "load")
            monkeypatch.setenv("P2P_IDENTITY", str(joined.directory))
            with Workload(cluster, operations_s=100) as load:
                steps: list[tuple[RotateMode, Callable[[], str]]] = [
                    (RotateMode.BEGIN, cluster.leader),
                    (RotateMode.FINISH, lambda: follower(cluster)),
                    (RotateMode.NOW, cluster.leader),
                ]
                for mode, victim in steps:
                    load.wait_for(50)
                    rotating = pool.submit(boss.rotate_authorities, mode, deadline_s=READY_S)
                    crash(cluster, victim())
                    assert rotating.result().lacking == ()
                load.wait_for(50)
            newest = boss.authorities().id
        assert load.failed == []
        load.check(recovers_s=READY_S)
        for node in cluster.nodes:
            own = Credentials(cluster.data_dir / node / credentials.DIRECTORY)
            wait_until(lambda own=own: own.authority.hex() == newest, "it has the new ones")
            wait_until(lambda own=own: not (own.directory / "next").exists(), "and uses them")
        assert Credentials(joined.directory).authority.hex() == newest
