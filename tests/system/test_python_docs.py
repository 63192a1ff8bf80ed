"""docs/python.md: what it names is there. ``test_error_pages.py`` checks the list of errors."""

from __future__ import annotations

import re
from pathlib import Path

import peer
import tracker_raft

TEXT = (Path(__file__).parent.parent.parent / "docs/python.md").read_text(encoding="utf-8")


def test_every_class_that_it_names_is_importable() -> None:
    """Broken: the page names a class that a program cannot import."""
    capitalized = re.findall(r"`(?:peer\.)?([A-Z][A-Za-z0-9]+)`", TEXT)
    known = {*tracker_raft.__all__, *peer.__all__}
    assert {name for name in capitalized if name not in known} == set()
