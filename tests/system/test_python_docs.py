"""docs/python.md: what it names is there, and it names every error."""

from __future__ import annotations

import re
from pathlib import Path

import peer
import tracker_raft

TEXT = (Path(__file__).parent.parent.parent / "docs/python.md").read_text(encoding="utf-8")


def test_every_public_name_stands_there_and_is_importable() -> None:
    """Broken: an error that calls raise is not in the reference, or cannot be caught by name."""
    capitalized = re.findall(r"`(?:peer\.)?([A-Z][A-Za-z0-9]+)`", TEXT)
    known = {*tracker_raft.__all__, *peer.__all__}
    assert {name for name in capitalized if name not in known} == set()
    errors = {
        name
        for package in (tracker_raft, peer)
        for name in package.__all__
        if isinstance(value := getattr(package, name), type)
        and issubclass(value, tracker_raft.P2PError)
    }
    assert errors - {"P2PError"} <= set(capitalized)
