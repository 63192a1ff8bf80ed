"""Join lines as they arrive from mail, chats and files."""

from __future__ import annotations

import io
import textwrap

import pytest

from tracker_raft.cli.access import _typed_line
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.identity.join_token import JoinToken

MEANT = JoinToken((Address("fd00::1", 7000), Address("n2", 7000)), bytes(range(32)), b"\xfb" * 20)
LINE = str(MEANT)
PASTED = [
    *(f"{left}{LINE}{right}" for left, right in ("''", '""', "``", "<>", "\u201c\u201d")),
    f"\ufeff\r\n\r\n  {LINE}\r\n",
    f"```\n{LINE}\n```\n",
    f"{LINE}\none machine can join as reader within 15m, with 'p2p-cluster join LINE'\n",
    f"{LINE[:50]}\\\n  {LINE[50:]}",
    f"{LINE[:50]} {LINE[50:]}",
]


@pytest.mark.parametrize("text", PASTED)
def test_what_surrounds_a_line_is_ignored(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: a correct line is refused, in an argument or on stdin."""
    for encoding in "utf-8", "utf-16":  # the second as PowerShell saves it
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode(encoding))))
        assert JoinToken.parse(text) == JoinToken.parse(_typed_line()) == MEANT


def test_a_line_may_be_wrapped_at_any_width() -> None:
    """Broken: a line from a narrow terminal or a mail is 'incomplete'."""
    for width in range(12, len(LINE) + 3):
        rows = textwrap.wrap(f"'{LINE}'", width, break_on_hyphens=False)
        assert JoinToken.parse("\n ".join(rows)) == MEANT, width


@pytest.mark.parametrize(
    ("text", "why"),
    [(f"{LINE}\n{LINE}", "2 join tokens"), (LINE[:-3], "incomplete"), ("\n\n", "no join token")],
)
def test_a_wrong_line_names_the_cause_and_not_the_secret(text: str, why: str) -> None:
    """Broken: the wrong one of two lines is used, or a log gets the secret."""
    with pytest.raises(BadRequest, match=why) as raised:
        JoinToken.parse(text)
    assert LINE[-20:-5] not in str(raised.value)
