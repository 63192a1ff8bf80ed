"""A follower's delivery removes its own directories, and none of the user's."""

import pytest

from peer.files.keeping import deliver_keeping
from peer.files.scan import scan
from peer.files.written import WrittenVersions


def deliver(destination, path):
    """Deliver a version whose only file is at ``path``."""
    part = destination.with_name("part")
    (part / path).parent.mkdir(parents=True)
    (part / path).write_text(path)
    written = WrittenVersions(destination)
    deliver_keeping(part, destination, scan(part).manifest, written, durable=False)


@pytest.mark.parametrize(
    ("made", "left"),
    [
        ("outputs", {"outputs"}),
        ("old/outputs", {"old", "old/outputs"}),
        ("new", {"new.kept"}),
    ],
)
def test_an_empty_directory_of_the_user_outlasts_a_new_version(tmp_path, made, left):
    model = tmp_path / "model"
    deliver(model, "old/weights")
    (model / made).mkdir()
    deliver(model, "new")
    assert {str(one.relative_to(model)) for one in model.rglob("*")} == {"new", *left}
