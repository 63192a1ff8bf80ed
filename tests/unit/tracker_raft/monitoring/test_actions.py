"""The audit trail reads as sentences."""

from __future__ import annotations

import pytest

from tracker_raft.monitoring.actions import PHRASES, sentence


@pytest.mark.parametrize(
    ("action", "name", "detail", "says"),
    [
        ("publish", "models/a", "v3", "ann published models/a v3"),
        ("tag", "models/a", "stable = v3", "ann tagged models/a: stable = v3"),
        ("remove", "models/a", "", "ann removed models/a"),
        ("note_backup", "", "made_s = 1798058257", "ann made a backup"),
        ("bind_origin", "a", "https://h/a", "ann bound a to https://h/a"),
        ("unbind_origin", "a", "", "ann removed the origin of a"),
        ("something_new", "x", "y", "ann something_new x y"),
    ],
)
def test_a_row_is_a_sentence(action: str, name: str, detail: str, says: str) -> None:
    """Broken: the page shows the names of operations."""
    assert sentence({"user": "ann", "action": action, "name": name, "detail": detail}) == says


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
