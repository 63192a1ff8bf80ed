"""What other peers hear while an agent moves a finished download into its store."""

import pytest

from peer.files.open_files import OpenFiles
from peer.files.source.scan import scan
from peer.files.source.shared_files import MovingFiles, SharedFiles
from tracker_raft.errors import Busy, Damaged


@pytest.mark.parametrize(("kind", "answer"), [(MovingFiles, Busy), (SharedFiles, Damaged)])
def test_files_that_are_moving_are_not_called_damaged(tmp_path, kind, answer):
    """Broken: the other hosts of a zone give up their importer just when it has everything."""
    (path := tmp_path / "arrived").write_bytes(b"one piece")
    content = kind(scan(path), OpenFiles(1))
    path.rename(tmp_path / "stored")
    with pytest.raises(answer):
        content.check(0)
    with pytest.raises(answer), content.open(0):
        pass
