"""For the tests of the client: a second run with TLS, and simulated time."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import fake_tracker
import pytest
from authorities import Authorities
from simulated_time import SimulatedTime

from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.principal import AccessRole


@pytest.fixture(scope="module", params=["clear", pytest.param("tls", marks=pytest.mark.full)])
def with_and_without_tls(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[None]:
    """With TLS, fake trackers accept nothing else, and every new client has a certificate."""
    if request.param == "clear":
        yield
        return
    cluster = Authorities(Path(tmp_path_factory.mktemp("cluster")))
    ann = cluster.credentials(AccessRole.READER, "ann")
    tracker = cluster.credentials(AccessRole.TRACKER, "n1")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(fake_tracker, "TLS", tracker.server(Trust.CLIENTS))
        patch.setenv("P2P_IDENTITY", str(ann.directory))
        yield


@pytest.fixture
def simulated_time(monkeypatch: pytest.MonkeyPatch) -> SimulatedTime:
    """For short limits of a client, which a fake tracker that answers must not run into."""
    return SimulatedTime(monkeypatch)
