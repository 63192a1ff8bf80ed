"""An agent follows its file of labels, and no accident with the file takes its labels away."""

import pytest

from peer.fleet.agent.labels_file import LabelsFile
from tracker_raft.errors import BadRequest


def test_a_change_counts_once_two_reads_agree(tmp_path):
    (path := tmp_path / "labels").write_text("# the card\n\ngpu = NVIDIA H200\r\n")
    said, changes = [], []
    file = LabelsFile(path, {"site": "a", "gpu": "none"}, said.append)
    assert file.labels == {"site": "a", "gpu": "NVIDIA H200"}
    for text in ("", "gpu=b", "gpu=b", "gpu=b", "gpu", "gpu", "", ""):
        path.write_text(text)
        file.step(changes.append, 0)
    assert changes == [{"site": "a", "gpu": "b"}, {"site": "a", "gpu": "none"}]
    path.unlink()
    for _ in range(3):
        file.step(changes.append, 0)
    assert len(changes) == 2
    assert sum("keeps its labels" in line for line in said) == 2


@pytest.mark.parametrize(
    ("content", "cure"),
    [
        (None, "create it"),
        (b"gpu", "KEY=VALUE"),
        (b"host=a", "another key"),
        (b"a=\xff", "save it as UTF-8"),
        (b"#" * 70_000, "bytes"),
    ],
    ids=lambda one: str(one)[:12],
)
def test_a_wrong_file_is_refused_at_the_start(tmp_path, content, cure):
    if content is not None:
        (tmp_path / "labels").write_bytes(content)
    with pytest.raises(BadRequest, match=cure):
        LabelsFile(tmp_path / "labels", {}, print)
