"""What the log and the trackers get of a command's output."""

import pytest

from peer.fleet.agent.command_output import FIRST_LINES, LAST_LINES, LINE_BYTES_MAX, CommandOutput
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.protocol.fields import check_text


def read(data, step):
    output = CommandOutput()
    lines = [one for at in range(0, len(data), step) for one in output.add(data[at : at + step])]
    return lines + output.end(), output.failure("cause")


@pytest.mark.parametrize("step", [1, 3, 1 << 20])
@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "cause"),
        (b"one\ntwo\n \n\n", "cause: two"),
        (b"one\r\ntwo\r\n", "cause: two"),
        (b"one\n 10%\r 99%\r    \r", "cause: 99%"),
        (b"10%\rout of memory\n\x1b[0m\n", "cause: out of memory"),
        (b"\x1b[2J\x00\xff gr\xc3\xbcn \xe2\x80\xae", r"cause: \x1b[2J\x00\xff grün \u202e"),
        ("€".encode() * 700, f"cause: {'€' * 63}..."),
    ],
)
def test_the_message_is_the_last_line_with_text(data, step, message):
    assert read(data, step)[1] == check_text("message", message, MESSAGE_BYTES_MAX)


@pytest.mark.parametrize("step", [7, 1 << 20])
@pytest.mark.parametrize("more", [0, 1, LAST_LINES, LAST_LINES + 500])
def test_the_log_has_the_first_and_the_last_lines(more, step):
    lines = [*map(str, range(FIRST_LINES + more))]
    logged, _ = read("\n".join(lines).encode(), step)
    if more > LAST_LINES:
        lines[FIRST_LINES:-LAST_LINES] = ["(500 lines are left out)"]
    assert logged == lines


def test_a_line_without_an_end_is_cut():
    assert read(b"x" * 3_000_000, 65536)[0] == ["x" * LINE_BYTES_MAX]
