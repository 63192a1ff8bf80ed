"""The programs of the library's guides pass mypy."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PAGES = ["README.md", "docs/library.md", "docs/chaos-tests.md", "docs/fleet/python.md"]


@pytest.mark.extended
@pytest.mark.seconds(20)
def test_every_call_in_the_guides_passes_mypy(tmp_path):
    programs = []
    for page in PAGES:
        text = (ROOT / page).read_text(encoding="utf-8")
        blocks = re.findall(r"^```python\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
        assert blocks, page
        programs.append(tmp_path / f"page_{len(programs)}.py")
        programs[-1].write_text("\n".join(blocks), encoding="utf-8")
    # A guide's functions have no annotations, but mypy still checks their bodies.
    lenient = [
        "--allow-untyped-defs",
        "--allow-untyped-calls",
        "--disable-error-code=var-annotated",
    ]
    done = subprocess.run(
        [sys.executable, "-m", "mypy", *lenient, "--follow-imports=silent", *programs],
        cwd=ROOT,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr
