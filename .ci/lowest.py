"""Prints the lowest release of each dependency that pyproject.toml allows, as constraints."""

# ruff: noqa: T201

import re
import tomllib
from itertools import chain
from pathlib import Path

project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text())["project"]
wanted = chain(project["dependencies"], *project["optional-dependencies"].values())
bounds = filter(None, (re.match(r"([\w.-]+)(?:\[.*\])?>=([\d.]+)", one) for one in wanted))
print(*sorted({f"{one[1]}=={one[2]}" for one in bounds}), sep="\n")
