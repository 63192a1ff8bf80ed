"""The audit trail reads as sentences."""

from __future__ import annotations

import pytest

from tracker_raft.admin.monitoring.actions import PHRASES, described, sentence
from tracker_raft.fleet.monitoring.monitor import merge_pushes


@pytest.mark.parametrize(
    ("action", "name", "detail", "says"),
    [
        ("publish", "models/a", "v3", "ann published models/a v3"),
        ("tag", "models/a", "stable = v3", "ann tagged models/a: stable = v3"),
        ("remove", "models/a", "", "ann removed models/a"),
        ("note_backup", "", "made_s = 1798058257", "ann made a backup"),
        ("bind_origin", "a", "https://h/a", "ann gave a the origin https://h/a"),
        ("unbind_origin", "a", "", "ann removed the origin of a"),
        ("something_new", "x", "y", "ann something_new x y"),
    ],
)
def test_a_row_is_a_sentence(action: str, name: str, detail: str, says: str) -> None:
    """Broken: the page shows the names of operations."""
    assert sentence({"user": "ann", "action": action, "name": name, "detail": detail}) == says


def test_a_push_is_told_once() -> None:
    """Broken: each push fills three lines, or a push that is under way is not shown."""
    trail = [
        (1, "stage", "v3"),
        (2, "commit_stage", "v3"),
        (2, "commit_stage", "v3 as stable"),
        (2, "commit_stage", "v3 as new"),
        (3, "commit_stage", "v3 as old"),
        (4, "stage", "v4"),
    ]
    rows = [
        {"index": index, "user": "ann", "action": action, "name": "m", "detail": detail}
        for index, action, detail in reversed(trail)
    ]
    found = described(rows)
    merge_pushes(found)
    assert len(found) == len(rows)
    assert [one["text"] for one in found if not one.get("repeated")] == [
        "ann began to push m v4",
        "ann pushed m v3 as old",
        "ann pushed m v3 as new, stable",
    ]


def test_a_name_is_no_format() -> None:
    """Broken: whoever publishes ``{user.__class__}`` decides what the page shows."""
    row = {"user": "ann", "action": "publish", "name": "{detail}{0}", "detail": "v1"}
    assert sentence(row) == "ann published {detail}{0} v1"


@pytest.mark.parametrize("action", PHRASES)
def test_every_phrase_can_be_filled_in(action: str) -> None:
    """Broken: a mistyped field in a declaration fails the whole page."""
    said = sentence({"user": "ann", "action": action, "name": "a", "detail": "b"})
    assert said.startswith("ann ")
    assert "{" not in said
