"""Recognises what is usually published by mistake, such as Git data, and says how to leave it
out."""

from __future__ import annotations

import glob
import os
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import Final
from unicodedata import normalize

IGNORE_FILE: Final = ".p2pignore"
GIT: Final = ".git"
ENVIRONMENT_MARKS: Final = ("pyvenv.cfg", "conda-meta")
"""The names whose presence marks a directory as a virtual environment."""
SIGNS: Final = frozenset({GIT, *ENVIRONMENT_MARKS})


def suspect(parent: str, name: str) -> str:
    """Return the path of the Git data or virtual environment that the entry ``name``, one of
    :data:`SIGNS`, reveals. It is empty for the whole tree."""
    return str(PurePosixPath(parent, name)) if name == GIT else parent


def suspect_above(top: str, path: str) -> str:
    """Return the outermost repository data or environment below ``top`` that holds ``path``, or
    empty."""
    for above in reversed(PurePosixPath(path).parents[:-1]):
        marks = (Path(top, above, mark) for mark in ENVIRONMENT_MARKS)
        if above.name == GIT or any(map(os.path.lexists, marks)):
            return str(above)
    return ""


def described(path: str) -> str:
    return "the data of a Git repository" if Path(path).name == GIT else "a virtual environment"


def cure(path: str) -> str:
    pattern = glob.escape(path)
    if not path.startswith(".") and "/" not in path:
        pattern = f"/{pattern}"  # a plain name such as "env" may also occur further down
    return f"Leave it out with --exclude {shlex.quote(pattern)}, or name it in {IGNORE_FILE}"


def patterns_from_outside(top: str, patterns: Sequence[str]) -> Iterator[str]:
    """Yield a warning for each pattern that is a path from the working directory, as a shell
    completes it, instead of from ``top``."""
    for pattern in patterns:
        if "/" not in pattern.rstrip("/") or not _exists(pattern):
            continue
        place = Path(os.path.abspath(pattern))  # noqa: PTH100 links stay as they are
        if Path(top) in place.parents and not _exists(pattern, below=f"{top}/"):
            meant = shlex.quote(f"/{place.relative_to(top)}")
            yield f"{pattern!r} matches nothing: patterns begin inside {top}. Write {meant}"


def _exists(path: str, below: str = "") -> bool:
    """Return whether ``path`` exists as it is written, or with its accents in either form."""
    forms = {path, normalize("NFC", path), normalize("NFD", path)}
    return any(os.path.lexists(below + one) for one in forms)
