"""Fixtures for the tests of programs that follow a name. A ``conftest.py`` imports them."""

import pytest
from services import Publisher

import peer


@pytest.fixture
def publisher(tracker_cluster, tmp_path):
    with peer.Peer(tracker_cluster) as host:
        yield Publisher(host, tmp_path)


@pytest.fixture(autouse=True)
def own_shelves(tmp_path_factory, monkeypatch):
    """A follower keeps its files in the state directory, where it would find an earlier test's."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
