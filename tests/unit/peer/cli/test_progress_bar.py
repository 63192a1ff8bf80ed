"""The progress line fits its terminal, whatever the names are."""

import io

import pytest
from rich.cells import cell_len
from rich.console import Console
from rich.progress import Progress

from peer.cli.bar import Line, Remaining, shortened
from peer.fleet.cli.push import rollout_share
from tracker_raft import Rollout, RolloutHost
from tracker_raft.fleet.protocol.placements import RolloutState


@pytest.mark.parametrize("width", [30, 80, 200])
@pytest.mark.parametrize("title", ["m", "pushing " + "models/llama-" * 20, "模型" * 60, "[red]x"])
@pytest.mark.parametrize("note", ["", "gpu-node-01: fetching, 5 %; " * 10, "主机 " * 60])
def test_the_bar_and_the_remaining_time_stay(width, title, note):
    """Broken: a long title or note pushes them off the line."""
    clock, out = [0.0], io.StringIO()
    console = Console(file=out, width=width, color_system=None, legacy_windows=False)
    bars = Progress(Line(console), console=console, get_time=lambda: clock[0])
    task = bars.add_task(title, total=1000, note=note)
    for done in 400, 500:
        clock[0] += 20
        bars.update(task, completed=done)
        console.print(bars.get_renderable())
    [_, line] = out.getvalue().splitlines()
    assert cell_len(line) <= width
    assert "━━" in line
    assert " 50 % 0:01:40" in line


def test_the_remaining_time_is_known_after_one_report_and_grows_in_a_pause():
    remaining = Remaining()
    moments = (0, 0), (5, 25), (10, 25), (50, 25), (51, 0), (52, 50), (53, 100)
    shown = [remaining.text(now_s, done, 100) for now_s, done in moments]
    assert shown == ["-:--:--", "0:00:15", "0:00:30", "-:--:--", "-:--:--", "0:00:01", "0:00:00"]


def test_a_title_keeps_its_end_and_a_note_its_start():
    assert shortened("pushing models/llama-3.1-8b", 18, keep_end=True) == "pushi...ama-3.1-8b"
    assert shortened("模型模型模型", 8) == "模型..."


def test_a_rollout_is_half_done_when_its_hosts_have_only_fetched():
    states = {RolloutState.HAS: 100, RolloutState.WAITING: 100, RolloutState.GONE: 0}
    hosts = [RolloutHost("p", "h", state, percent) for state, percent in states.items()]
    assert rollout_share([Rollout("m", None, tuple(hosts))]) == (300, 400, "1 of 2 hosts done")
