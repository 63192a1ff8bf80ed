"""Says which hosts of a zone come before this one. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final

NO_SELECTION: Final = "-"
"""The selection of a peer on which nobody can rely, such as one that fetches only for a reader."""


def selection_of(include: Sequence[str]) -> str:
    """Return a short text that is equal for downloads with the same patterns, and empty for a
    download of all files."""
    if not include:
        return ""
    patterns = "\0".join(sorted(include)).encode(errors="backslashreplace")
    return hashlib.sha256(patterns).hexdigest()[:16]
