"""docs/library.md: its examples run in order, as one program of a new user."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest
from processes import python

import tracker_raft
from tracker_raft import Conflict, OutcomeUnknown, TrackerClient

DOCS = Path(__file__).parents[2] / "docs"
TEXT = (DOCS / "library.md").read_text(encoding="utf-8").partition("\n## asyncio\n")[0]
EXAMPLES = re.findall(r"^```python\n(.*?)^```$", TEXT, re.MULTILINE | re.DOTALL)


@pytest.mark.full
@pytest.mark.seconds(180)
def test_the_examples_run_in_order_from_an_empty_home(own_machine, monkeypatch):
    home = own_machine / "home"
    home.mkdir()
    monkeypatch.setenv("HOME", str(home))
    (home / "guide.py").write_text("\n".join(EXAMPLES), encoding="utf-8")
    said = python("-W", "error", "guide.py", cwd=home, limit_s=170)
    assert re.fullmatch(r"127\.0\.0\.1:\d+ True\nConflict\nno majority\n", said)


@pytest.mark.parametrize("happened", [True, False])
def test_the_example_finds_out_whether_a_write_without_a_reply_happened(happened):
    errors = [Conflict("the tag has moved"), OutcomeUnknown("the reply was lost")]

    def tag(name, tag, version, expected):
        raise errors.pop()

    record = SimpleNamespace(version=2 if happened else 3)
    client = SimpleNamespace(tag=tag, lookup={"models/a@stable": record}.get)
    names = {"client": client, "Conflict": Conflict}
    blocks = (DOCS / "names.md").read_text(encoding="utf-8").split("```python\n")
    (example,) = [one for one in blocks if "def move" in one]
    exec(example.partition("\nassert ")[0], names)
    assert names["move"](1, 2) is happened


def test_help_leads_with_the_same_calls_for_the_package_and_the_client():
    calls = re.findall(r"^ +(\w+)\(.*\)  ", TrackerClient.__doc__, re.MULTILINE)
    rows = re.findall(r"^    ([a-z][a-z_, ]+?)  +[a-z]", tracker_raft.__doc__, re.MULTILINE)
    assert sorted(calls) == sorted(", ".join(rows).split(", "))
    assert set(re.findall(r"\bclient\.(\w+)\(", TEXT)) - {"close", "publish"} <= set(calls)
    assert set(calls) <= set(dir(TrackerClient))
