"""Fuzzing every decoder: bytes in, and nothing out but a value or a documented refusal.

``python -m tests.fuzz --seconds 60`` runs all targets; with `atheris` installed (the extra
``fuzz``) it is guided by coverage, otherwise inputs are mutated blindly. In the order to read:
:mod:`.targets` (one for each decoder), :mod:`.mutate` (how inputs are changed), :mod:`.campaign`
(running a target and keeping what it finds), :mod:`.__main__`.
"""

import sys
from pathlib import Path

# The drivers import each other by their bare names, for which pytest sets the path.
sys.path.append(str(Path(__file__).resolve().parent.parent / "drivers"))
