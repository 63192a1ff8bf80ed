"""docs/library.md, "asyncio": its examples run in order, and the tables have every call."""

import inspect
import re
from pathlib import Path

import pytest
from processes import python

from peer.async_peer import AsyncPeer
from tracker_raft import AsyncTrackerClient

DOCS = Path(__file__).parents[2] / "docs"
PAGE = (DOCS / "library.md").read_text(encoding="utf-8")
TEXT = PAGE.partition("\n## asyncio\n")[2]
FLEET = (DOCS / "fleet/python.md").read_text(encoding="utf-8")


@pytest.mark.full
def test_the_examples_run_in_order(own_machine):
    examples = re.findall(r"^```python\n(.*?)^```$", TEXT, re.MULTILINE | re.DOTALL)
    (own_machine / "guide.py").write_text("\n".join(examples), encoding="utf-8")
    said = python("-W", "error", "guide.py", cwd=own_machine)
    assert said == "8000 b'weights'\nnothing yet\nmodels/b\n8000 of 8000\n"


@pytest.mark.parametrize(("column", "cls"), [(2, AsyncPeer), (3, AsyncTrackerClient)])
def test_the_tables_have_every_call(column, cls):
    tables = re.findall(r"^\| use \|.*\n.*\n((?:\|.*\n)+)", TEXT + FLEET, re.MULTILINE)
    rows = "".join(tables).splitlines()
    listed = {name for row in rows for name in re.findall(r"`(\w+)`", row.split("|")[column])}
    calls = {name for name, one in vars(cls).items() if inspect.isfunction(one)}
    assert listed == {name for name in calls if not name.startswith("_")}
