"""Started with closed standard streams, or in a locale whose encoding is not UTF-8."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from peer.files.destination import check_destination
from peer.files.source.scan import scan
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.support.system import streams

pytestmark = pytest.mark.full

LATIN_1_NAME = os.fsdecode(b"caf\xe9")
NO_UTF8 = {"LC_ALL": "POSIX", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}


def shell(line: str, *words: str, **environment: str) -> subprocess.CompletedProcess[bytes]:
    """Run ``line`` with ``$0`` this Python and ``$1``... the words."""
    return subprocess.run(
        ["/bin/sh", "-c", line, sys.executable, *words],
        capture_output=True,
        timeout=60,
        env={**os.environ, **environment},
    )


@pytest.mark.parametrize(
    ("program", "closed"),
    [("peer", ">&-"), ("tracker_raft", "2>&-"), ("p2p_cluster", "<&- >&- 2>&-")],
)
def test_a_closed_stream_is_the_null_device(program: str, closed: str) -> None:
    """Broken: who starts a command from cron or an agent has it fail, or do nothing unsaid."""
    done = shell(f'"$0" -m {program} --help {closed}')
    assert (done.returncode, done.stderr) == (0, b"")


def test_what_is_opened_next_never_has_the_number_of_a_stream() -> None:
    """Broken: what is printed goes into the first file that was opened."""
    program = (
        "import os; from tracker_raft.support.system import streams; streams.open_closed(); "
        "os.write(os.open('/dev/stderr', os.O_WRONLY), str(os.open('/', 0)).encode())"
    )
    done = shell('"$0" -c "$1" <&- >&-', program)
    assert int(done.stderr) > 2


def test_all_replaced_streams_can_be_used() -> None:
    program = (
        "import os; from tracker_raft.support.system import streams; streams.open_closed(); "
        "os.read(0, 1); os.write(1, b'x'); os.write(2, b'x'); "
        "assert all(map(os.get_inheritable, (0, 1, 2)))"
    )
    assert shell('"$0" -c "$1" <&- >&- 2>&-', program).returncode == 0


def test_what_is_no_text_is_shown_escaped(tmp_path: Path) -> None:
    """Broken: a content is fetched to such a place, and then a traceback ends the command."""
    program = (
        "from tracker_raft.support.output import printing; printing.set_up(); print('caf\\udce9')"
    )
    done = shell('"$0" -c "$1"', program, PYTHONIOENCODING="utf-8:strict")
    assert (done.returncode, done.stdout) == (0, b"caf\\udce9\n")


def test_a_command_begins_again_in_utf8_mode(tmp_path: Path) -> None:
    """Broken: in such a locale valid names are called invalid, and trees cannot be fetched."""
    program = tmp_path / "p2p-cluster"
    program.write_text(
        "import sys; from tracker_raft.support.system import entry; "
        "from tracker_raft.support.system.streams import as_text; "
        "show = lambda prog_name: "
        "print(sys.getfilesystemencoding(), sys.stdout.encoding, ascii(as_text(sys.argv[1]))); "
        "show.commands = {}; entry.run(lambda: show, 'p2p-cluster')"
    )
    done = shell('"$0" "$@"', str(program), "modèle", **NO_UTF8)
    assert done.stdout.split() == [b"utf-8", b"ascii", b"'mod\\xe8le'"], done.stderr


def test_a_library_is_left_as_it_is() -> None:
    """Broken: a program that only imports the package is started twice."""
    program = "import sys, tracker_raft, peer; print(sys.getfilesystemencoding())"
    assert shell('"$0" -c "$1"', program, **NO_UTF8).stdout == b"ascii\n"


def test_a_name_as_typed_in_a_latin_1_terminal_is_text(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: who types an accent there is told that it is none."""
    monkeypatch.setattr("locale.getencoding", lambda: "latin-1")
    assert streams.as_text(LATIN_1_NAME) == "café"
    assert streams.as_text("café") == "café"


def test_where_names_are_not_utf8_they_are_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a tree is published with other names than it has, or a fetch ends in its middle."""
    (tmp_path / "d").mkdir()
    (tmp_path / "d" / "é").write_text("x")
    scan(tmp_path / "d")
    monkeypatch.setattr(sys, "getfilesystemencoding", lambda: "latin-1")
    with pytest.raises(BadRequest, match="PYTHONUTF8=1"):
        scan(tmp_path / "d")
    monkeypatch.setattr(os, "fsencode", lambda path: str(path).encode("ascii"))
    with pytest.raises(LocalError, match="PYTHONUTF8=1"):
        check_destination(tmp_path / "é")
