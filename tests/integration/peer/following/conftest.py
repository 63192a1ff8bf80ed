import pytest
from services import Publisher

import peer


@pytest.fixture
def publisher(tracker_cluster, tmp_path):
    with peer.Peer(tracker_cluster) as host:
        yield Publisher(host, tmp_path)
