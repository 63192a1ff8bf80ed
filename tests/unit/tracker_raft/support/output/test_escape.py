"""What reaches a terminal, a log or a person: nothing that is not seen, and names recognised."""

from __future__ import annotations

import io
import json
import logging
import re
import sys
import unicodedata

import click
import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from peer.cli.display import progress
from tracker_raft.cli.common import Guarded, emit_json
from tracker_raft.errors import BadRequest, Conflict
from tracker_raft.protocol.batches import PublishMany
from tracker_raft.protocol.fields import check_new_name
from tracker_raft.protocol.files import Lookup, Publish, publish_row
from tracker_raft.protocol.operation_list import parse
from tracker_raft.support.output import printing
from tracker_raft.support.output.escape import LINE_CHARS_MAX, has_hidden, shown, shown_lines
from tracker_raft.support.output.log_format import JsonLines, TextLines

EVIL = "\x1b]0;owned\x07\x1b[2J\r\n2026-01-01 CRITICAL forged \x9b2J\u202egnp.exe\u200b\u2028\x7f"
DANGEROUS = [
    *map(chr, range(0x20)),
    *map(chr, range(0x7F, 0xA0)),
    *"\u061c\u200b\u200c\u200d\u200e\u200f\u2028\u2029\u202a\u202b\u202c\u202d\u202e",
    *"\u2060\u2061\u2062\u2063\u2064\u2066\u2067\u2068\u2069\u206f\ufeff\ufff9\u00ad\u034f\u180e",
    *"\u115f\u1160\u3164\uffa0\ufe0f\U000e0001\U000e0061\U000e0100\ud800\udfff",
]
ESCAPE = re.compile(r"\\x[0-9a-f]{2}|\\u[0-9a-f]{4}|\\U[0-9a-f]{8}")


def unescaped(text: str) -> str:
    return ESCAPE.sub(lambda found: chr(int(found.group()[2:], 16)), text)


@pytest.mark.parametrize("character", DANGEROUS, ids=lambda character: f"U+{ord(character):04X}")
def test_what_is_not_seen_is_shown_as_its_number(character: str) -> None:
    """Broken: this character reaches a terminal as it is."""
    text = shown(f"a{character}b")
    assert re.fullmatch(rf"a({ESCAPE.pattern})b", text)
    assert unescaped(text) == f"a{character}b"
    assert has_hidden(f"a{character}b") == text[1:-1]


def test_no_character_of_a_hidden_kind_is_left_out() -> None:
    """Broken: a control, format or separating character was forgotten in the list. Those that are
    seen (the signs of Arabic, Syriac and Kaithi numbers) may stay."""
    kinds = {"Cc", "Cf", "Cs", "Zl", "Zp"}
    numbers = range(sys.maxunicode + 1)
    left = {n for n in numbers if unicodedata.category(chr(n)) in kinds and not has_hidden(chr(n))}
    names = {unicodedata.name(chr(number)) for number in left}
    seen = ("ARABIC ", "SYRIAC ", "KAITHI ", "EGYPTIAN ", "SHORTHAND ")
    assert not [name for name in names if not name.startswith(seen)]


@given(st.text(alphabet=st.characters() | st.sampled_from(DANGEROUS)))
def test_nothing_dangerous_is_shown_of_any_text(text: str) -> None:
    """Broken: some mixture of characters gets through, or a name is not recognised any more."""
    line = shown(text)
    assert not has_hidden(line)
    assert len(line) <= LINE_CHARS_MAX
    assert shown(line) == line
    if "\\" not in text:
        assert unescaped(line) == text
    assert not has_hidden(shown_lines(text).replace("\n", ""))


@given(st.text(alphabet=st.sampled_from("a\x1bé\u202e"), max_size=200), st.integers(0, 100))
def test_a_line_is_no_longer_than_it_may_be(text: str, most: int) -> None:
    """Broken: a text of a megabyte that somebody sent fills a terminal or a disk of logs."""
    line = shown(text, most)
    assert len(line) <= most
    assert not has_hidden(line)
    if most > 40 and len(line) < len(shown(text)):
        assert line.endswith(f"... ({len(text)} characters)")


@pytest.mark.parametrize("name", ["größe/Datei", "模型/a", "a b", "\U0001f600", "e\u0301", "C:\\x"])
def test_what_is_seen_stays_as_it_is(name: str) -> None:
    """Broken: names that are no English are shown as numbers."""
    assert shown(name) == name
    assert check_new_name(name) == name


def record(text: str, *arguments: object, error: Exception | None = None) -> logging.LogRecord:
    exc_info = None if error is None else (type(error), error, None)
    return logging.LogRecord("x", logging.WARNING, "f", 1, text, arguments, exc_info)


def test_a_log_has_one_line_for_a_record_whatever_it_says() -> None:
    """Broken: a stranger writes lines of its own into the log of a tracker."""
    line = TextLines("%(levelname)s %(message)s").format(record("refused %s", EVIL))
    assert line.startswith("WARNING refused \\x1b]0;owned\\x07\\x1b[2J\\x0d\\x0a2026")
    assert not has_hidden(line)
    with_traceback = TextLines("%(message)s").format(record("x", error=ValueError(EVIL)))
    first, *rest = with_traceback.split("\n")
    assert first == "x" and rest and all(row.startswith("  ") for row in rest)
    assert not has_hidden(with_traceback.replace("\n", ""))


def test_json_is_safe_on_a_terminal_and_says_the_very_text(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Broken: ``--json`` on a terminal does what a name tells it; or a script gets another name."""
    text = "ü".join(DANGEROUS)
    emit_json({"name": text})
    line = capsys.readouterr().out
    assert not has_hidden(line.rstrip("\n"))
    assert json.loads(line) == {"name": text}
    logged = JsonLines("n1").format(record("%s", text))
    assert not has_hidden(logged)
    assert json.loads(logged)["message"] == text


def test_a_failure_shows_what_others_said_escaped() -> None:
    """Broken: the error text of any peer or tracker reaches the terminal as it is."""

    @click.group(cls=Guarded)
    def main() -> None: ...

    @main.command()
    def failed() -> None:
        raise Conflict(EVIL)

    @main.command()
    def misused() -> None:
        raise click.UsageError(EVIL)

    @main.command()
    @click.argument("path", type=click.Path(exists=True))
    def lacking(path: str) -> None: ...

    for words in (["failed"], ["misused"], [f"x{EVIL}"], ["lacking", EVIL.replace("\0", "")]):
        result = CliRunner().invoke(main, words)
        assert result.exit_code in (1, 2)
        assert not has_hidden(result.output.replace("\n", ""))
        assert "\\x1b]0;owned" in result.output


def test_tables_and_progress_show_names_escaped(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: ``ls``, ``status`` or a progress bar lets a name move the cursor; or takes a name in
    brackets for markup and hides it."""
    printing.print_table(("name", "size"), [(EVIL, "1"), ("b", "2")])
    printing.print_table(("name",), [[EVIL], ["[red]x[/red]"]])
    with progress(EVIL) as update:
        update(1, 2, EVIL)
    said = capsys.readouterr()
    assert not has_hidden((said.out + said.err).replace("\n", ""))
    assert "[red]x[/red]" in said.out
    heads, first, second, *_ = said.out.splitlines()
    assert heads.index("size") == first.index("1", len(shown(EVIL))) == second.index("2")
    terminal = io.StringIO()
    monkeypatch.setattr(sys, "stderr", terminal)
    monkeypatch.setattr(terminal, "isatty", lambda: True)
    with progress(EVIL) as update:
        update(1, 2, EVIL)
    assert "owned" in terminal.getvalue()
    assert "\x1b]0;" not in terminal.getvalue() and "\u202e" not in terminal.getvalue()


# -- names ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "character", ["\u200b", "\u200d", "\u202e", "\u061c", "\ufeff", "\U000e0061"]
)
def test_a_name_with_what_is_not_seen_is_not_published_any_more(character: str) -> None:
    """Broken: two names look the same. What was published before, and stands in a log or is looked
    up, must go on being read."""
    name = f"a{character}b"
    fields = {"content": b"c" * 32, "size": 1, "manifest_bytes": 1, "piece_bytes": 16384}
    one = {"op": "publish", "name": name, **fields}
    many = {
        "op": "publish_many",
        "names": ("ok", name),
        "contents": b"c" * 64,
        **{key: (fields[key],) * 2 for key in ("manifest_bytes", "piece_bytes")},
        "sizes": (1, 1),
    }
    for message in (one, many):
        with pytest.raises(BadRequest, match=r"(invisible|control characters)"):
            parse(message)
    with pytest.raises(BadRequest, match=r"(invisible|control characters)"):
        publish_row(one)
    if character not in "\u202e":  # that one never was a name
        assert Publish.from_wire(one).name == name
        assert PublishMany.from_wire(many).names[1] == name
        assert Lookup(name).name == name
