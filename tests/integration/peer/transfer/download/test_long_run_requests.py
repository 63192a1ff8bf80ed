"""A download requests long runs only from a seeder that offers them."""

import pytest
from peer_world import PIECE, world_in
from tuning import tune

from peer.transfer.swarm import scheduler
from peer.transfer.upload.connection import UploadConnection


def test_runs_grow(tmp_path):
    counts, serve = [], UploadConnection._serve_run

    def counted(connection, number, request):
        counts.append(request.count)
        serve(connection, number, request)

    with world_in(tmp_path) as world, pytest.MonkeyPatch.context() as patch:
        tune(patch, lengthens_runs=True)
        patch.setattr(scheduler, "long_run_bytes", lambda *_: 32 * PIECE)  # at any speed
        patch.setattr(UploadConnection, "_serve_run", counted)
        source = world.random_file(300.5)
        content = world.seed(source)
        assert world.download(content).run().path.read_bytes() == source.read_bytes()
    assert max(counts) == 32
