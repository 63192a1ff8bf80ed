"""Only the versions of a live share have its mark."""

import pytest

import peer
from tracker_raft.protocol.meta import LIVE_KEY

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]


@pytest.fixture
def docs(tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/report").write_text("one")
    return tmp_path / "docs"


@pytest.fixture
def ann(tracker_cluster):
    with peer.Peer() as one:
        yield one


def test_a_live_share_marks_its_versions(ann, docs):
    with peer.share(docs, live=True, meta={"by": "ann"}):
        record = ann.client.lookup("docs")
    assert record.is_live and record.meta == {"by": "ann", LIVE_KEY: "true"}
