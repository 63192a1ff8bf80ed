"""docs/fleet/concepts.md and docs/fleet/python.md: their first examples run as written."""

import random
import re
from pathlib import Path

import pytest
from console_blocks import console, steps
from processes import python

DOCS = Path(__file__).parents[3] / "docs/fleet"


@pytest.mark.full
def test_the_walk_through_on_one_machine_runs_as_written(own_machine):
    """Broken: someone who tries a fleet is warned, sees other output, or ends without a copy."""
    content = random.Random(1).randbytes(3_000_000)
    (own_machine / "model.bin").write_bytes(content)
    with console(own_machine) as terminal:
        for line, shown in steps((DOCS / "concepts.md").read_text(encoding="utf-8")):
            terminal.type(line, shown)
    assert (own_machine / "stable.bin").read_bytes() == content


@pytest.mark.full
def test_the_program_that_pushes_and_rolls_out_runs(own_machine):
    page = (DOCS / "python.md").read_text(encoding="utf-8")
    (program,) = re.findall(r"^```python\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    assert python("-W", "error", "-c", program, cwd=own_machine) == ""
