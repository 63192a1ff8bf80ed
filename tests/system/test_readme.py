"""The README as a stranger follows it: what is written there is run as it is written."""

from __future__ import annotations

import random
import re
from pathlib import Path

import pytest
from console_blocks import console, steps
from ports import free_pair
from processes import python
from waiting import LIMIT_S

ROOT = Path(__file__).resolve().parent.parent.parent
README = (ROOT / "README.md").read_text(encoding="utf-8")


def blocks(language: str) -> list[str]:
    """The fenced blocks of one language, in order."""
    return re.findall(rf"^```{language}\n(.*?)^```$", README, re.MULTILINE | re.DOTALL)


def test_each_set_up_is_one_line() -> None:
    """Broken: someone who copies a set-up line gets half of it, or CI runs another one."""
    lines = [block for block in blocks("sh") if block.startswith("python3 -m venv")]
    assert [line.count("\n") for line in lines] == [1, 1, 1], "three blocks of one line each"
    assert lines[0].rstrip().endswith("pip install -q .")
    assert lines[1].rstrip().endswith("p2p-cluster demo")
    assert lines[2].rstrip().endswith("-m pytest -n auto")


@pytest.mark.cold
def test_the_ten_lines_of_python_run_as_written(tmp_path: Path) -> None:
    """Broken: the first program a newcomer tries does not do what the README says."""
    program, _, _ = blocks("python")
    assert len(program.strip().splitlines()) <= 12

    said = python("-c", program, cwd=tmp_path)

    assert said == "docs/hello@v1 from many, to many\n"
    assert said.strip() in README, "the README says what it prints"
    assert (tmp_path / "copy.txt").read_bytes() == (tmp_path / "hello.txt").read_bytes()


@pytest.mark.full
def test_the_embedded_trackers_run_as_written(own_machine: Path) -> None:
    _, program, _ = blocks("python")
    free = {first: free_pair() for first in ("700", "701", "702")}
    program = re.sub(r":(70\d)(\d)", lambda one: f":{free[one[1]] + int(one[2])}", program)
    said = python("-W", "error", "-c", program, cwd=own_machine)
    assert said == "still here\n"
    assert f"It prints `{said.strip()}`" in README


@pytest.mark.full
def test_the_chaos_test_passes_as_written(tmp_path: Path) -> None:
    """Broken: the first test that a newcomer writes after the README fails."""
    _, _, program = blocks("python")
    (tmp_path / "test_chaos.py").write_text(program, encoding="utf-8")
    said = python("-m", "pytest", "-q", "-p", "no:cacheprovider", "test_chaos.py", cwd=tmp_path)
    assert "1 passed" in said


@pytest.mark.full
def test_the_console_lines_run_as_written(own_machine: Path) -> None:
    """Broken: someone who types the first commands of the README is warned, sees other output, or
    ends without a copy."""
    content = random.Random(1).randbytes(3_000_000)
    (own_machine / "model.bin").write_bytes(content)
    with console(own_machine) as terminal:
        for line, shown in steps(README):
            terminal.type(line, shown)
        assert terminal.run("p2p-cluster status").returncode == 3, "a tracker is down"
        terminal.jobs[0].terminate()
        assert terminal.jobs[0].wait(LIMIT_S) == 0, "kill ends the share"
        assert terminal.run("p2p-cluster down").returncode == 0
    assert (own_machine / "copy.bin").read_bytes() == content
