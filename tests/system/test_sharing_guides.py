"""docs/sharing.md and docs/embedding.md: their examples run in order, from an empty home."""

import re
from pathlib import Path

import pytest
from ports import free_pair
from processes import python

from peer.transfer.watching.left_out import DESKTOPS_DIRECTORIES, DESKTOPS_FILES, EDITORS_FILES

DOCS = Path(__file__).parents[2] / "docs"


def run_page(page, home, monkeypatch):
    text = (DOCS / page).read_text(encoding="utf-8")
    program = "\n".join(re.findall(r"^```python\n(.*?)^```$", text, re.MULTILINE | re.DOTALL))
    free = {first: free_pair() for first in ("700", "701", "702", "703")}
    program = re.sub(r":(70\d)(\d)", lambda one: f":{free[one[1]] + int(one[2])}", program)
    monkeypatch.setenv("HOME", str(home))
    return python("-W", "error", "-c", program, cwd=home, limit_s=170)


@pytest.mark.full
def test_the_guide_to_embedding_runs(own_machine, monkeypatch):
    assert run_page("embedding.md", own_machine, monkeypatch) == "leader\n"


@pytest.mark.full
def test_the_guide_to_sharing_runs(own_machine, monkeypatch):
    (own_machine / "reports").mkdir()
    (own_machine / "reports/q1.txt").write_text("good")
    assert run_page("sharing.md", own_machine, monkeypatch).split()[-1] == "4"
    assert (own_machine / "Downloads/Reports/q1.txt").read_text() == "good"
    assert (own_machine / "copy/q2.txt").read_text() == "better"


def test_the_manual_names_each_file_of_editors_and_desktops_that_is_left_out():
    text = (DOCS / "shares.md").read_text(encoding="utf-8").replace("\\r", "\r")
    left_out = *EDITORS_FILES, *DESKTOPS_FILES, *DESKTOPS_DIRECTORIES
    assert [one for one in left_out if f"`{one}`" not in text] == []
