"""``p2p-cluster chaos``, as far as it starts nothing: judging a kept run, and its report."""

from __future__ import annotations

import json
import re
from html.parser import HTMLParser
from pathlib import Path
from typing import get_args

import pytest
from click.shell_completion import ShellComplete
from click.testing import CliRunner, Result

from peer.cli.chaos import chaos
from tracker_raft.testing import FaultName
from tracker_raft.testing.campaign import CampaignRun, Plan
from tracker_raft.testing.evidence import Observations
from tracker_raft.testing.linearizability import History
from tracker_raft.testing.nemeses import by_name
from tracker_raft.testing.replay import Answer
from tracker_raft.testing.report import _lane
from tracker_raft.testing.service.nemeses import SERVICE_NEMESES

VALUE = "0123456789abcdef"


def saved(directory: Path, read: str) -> None:
    """A run of three operations, the second of which returned ``read``."""
    rows = [
        {"client": "a", "input": ["write", "x", VALUE], "called": 0, "returned": 1, "output": None},
        {"client": "b", "input": ["read", "x"], "called": 2, "returned": 3, "output": read},
        {"client": "b", "input": ["cas", "x", None, "ab"], "called": 4, "returned": 5}
        | {"output": False},
        {"fault": "kill-all", "began": 1.2, "ended": 1.5},
    ]
    history = History.read(map(json.dumps, rows))
    answers = [Answer(0, 1, (4, 0), "publish", "x", VALUE, 1)]
    evidence = Observations(answers, [], {"x": VALUE}, replicas={"n1": (4, "ab")})
    evidence.watched = evidence.writes
    plan = Plan(12, 0.5, nemeses=("kill-all",), agents=3)
    CampaignRun(plan, "2026-01-02T03:04:05+00:00", "1.2.3", history, evidence).save(directory)


def run(*words: str) -> Result:
    return CliRunner().invoke(chaos, words)


class Page(HTMLParser):
    """What a page shows, and whether each tag is closed in its turn."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.said, self.open, self.loads = "", list[str](), list[str]()
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.loads += [f"{tag} {name}" for name, _ in attrs if name in ("src", "href")]
        if tag not in ("meta", "br"):
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        self.said += data if self.open[-1:] != ["style"] else ""


def test_a_kept_run_is_judged_again(tmp_path: Path) -> None:
    """Broken: a failure that was seen once cannot be looked at again, or passes then."""
    saved(tmp_path, read=VALUE)
    path = tmp_path / "report.html"
    good = run("--judge", str(tmp_path), "--report", str(path))
    assert good.exit_code == 0, good.output
    assert "All 9 promises kept" in Page(path.read_text()).said
    saved(tmp_path, read="<older>")
    bad = run("--judge", str(tmp_path), "--report", str(path), "--json")
    assert bad.exit_code == 1
    told = json.loads(bad.stdout)
    assert not told["kept"] and told["run"] == str(tmp_path)
    assert [one["promise"][:7] for one in told["findings"] if not one["kept"]] == ["Clients"]


def test_the_report_is_one_whole_page(tmp_path: Path) -> None:
    """Broken: the report needs the network, shows names as markup, or lacks how to repeat it."""
    saved(tmp_path, read="<older>")
    run("--judge", str(tmp_path), "--report", str(tmp_path / "report.html"))
    page = Page((tmp_path / "report.html").read_text(encoding="utf-8"))
    assert page.open == page.loads == []
    assert "1 of 9 promises broken" in page.said
    assert "b: read('x') → '<older>'" in page.said
    assert "p2p-cluster chaos --minutes 0.5 --seed 12 --nemesis kill-all" in page.said


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has a full device")
def test_a_report_that_cannot_be_written_hides_no_verdict(tmp_path: Path) -> None:
    """Broken: a run of hours ends in an error about a file, and the run is thrown away."""
    saved(tmp_path, read=VALUE)
    told = run("--judge", str(tmp_path), "--report", "/dev/full")
    assert told.exit_code == 1
    assert "kept    What was acknowledged is there." in told.output
    assert "no report: No space left on device" in told.output
    assert f"the run is kept: p2p-cluster chaos --judge {tmp_path}" in told.output


def test_wrong_use_starts_nothing(tmp_path: Path) -> None:
    """Broken: a misspelt fault is found out after the run."""
    unknown = run("--nemesis", "isolate-leadr")
    assert (unknown.exit_code, "expected one of kill-leader, " in unknown.output) == (2, True)
    for words, why in (
        (["--nodes", "4"], "expected an odd number"),
        (["--agents", "1"], "survives no lost store"),
        (["--agents", "0", "--nemesis", "rot-store"], "rot-store needs agents"),
        (["--nodes", "1"], "expected 3 or more"),
        (["--report", str(tmp_path / "no" / "report.html")], "is no directory"),
        (["--report", str(tmp_path)], "is a directory"),
    ):
        refused = run(*words)
        assert (refused.exit_code, why in refused.output) == (2, True), refused.output
    assert "no run in" in str(run("--judge", str(tmp_path)).exception)


def test_the_help_names_every_fault() -> None:
    """Broken: nobody learns of a new fault."""
    listed = run("--help").output.partition("Faults:")[2].partition("Examples:")[0]
    assert re.findall(r"[a-z-]+", listed) == list(by_name())
    assert "others" not in map(_lane, by_name())
    assert [_lane(name) for name in ("kill-all", "kill-agent")] == ["processes", "agents"]


def test_the_type_and_tab_know_every_fault() -> None:
    """Broken: a type checker refuses a new fault, or Tab offers one that is gone."""
    assert [*get_args(FaultName)] == [*by_name(), *SERVICE_NEMESES]
    shell = ShellComplete(chaos, {}, "chaos", "_COMPLETE")
    offered = [one.value for one in shell.get_completions(["--nemesis"], "kill-a")]
    assert offered == ["kill-all", "kill-agent"]


@pytest.mark.parametrize("text", ["{}", "[", '{"plan": 3}'])
def test_a_damaged_run_says_so(tmp_path: Path, text: str) -> None:
    """Broken: half a file is judged, or ends in a traceback."""
    (tmp_path / "run.json").write_text(text)
    assert "cannot be read" in str(run("--judge", str(tmp_path)).exception)
