"""Prints the dependencies and the given extras, each at the lowest release that is allowed."""

# ruff: noqa: T201

import sys
import tomllib
from itertools import chain
from pathlib import Path

LINTERS = "ruff", "mypy", "import-linter"
"""No test needs these, and they forbid the lowest releases of some dependencies."""

project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text())["project"]
extras = (project["optional-dependencies"][name] for name in sys.argv[1:])
for requirement in chain(project["dependencies"], *extras):
    if not requirement.startswith(LINTERS):
        print(requirement.replace(">=", "=="))
