"""A user without a home, as in a container that runs as a number."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import platformdirs
import pytest
from click.testing import CliRunner

from peer.cli.group import main
from peer.cli.status_files import StatusFile
from peer.files.source import hash_cache
from peer.progress import Progress
from tracker_raft.cli.common import downloads_dir
from tracker_raft.cli.selection import last_cluster, remember_cluster
from tracker_raft.errors import LocalError
from tracker_raft.support.system import user_dirs


@pytest.fixture(params=["raises", "tilde"], autouse=True)
def _no_home(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[None]:
    """platformdirs as it is, and as it was before 4.3."""

    def nowhere(app: str = "") -> Path:
        if request.param == "raises":
            raise RuntimeError("could not determine the home directory")
        return Path("~/.local", app)

    for kind in ("state", "data", "cache"):
        name = f"user_{kind}_path"
        assert getattr(platformdirs, name)
        monkeypatch.setattr(platformdirs, name, nowhere)
    for variable in ("P2P_STATE_DIR", "XDG_STATE_HOME", "P2P_HASH_CACHE", "P2P_TRACKERS"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.chdir(tmp_path)
    yield
    assert not list(tmp_path.iterdir())  # above all no directory called "~"


def test_nothing_is_remembered_and_nothing_fails() -> None:
    """Broken: every command of such a container ends in a traceback, or leaves a ``~`` behind."""
    assert (user_dirs.user_state(), last_cluster()) == (None, None)
    assert hash_cache.from_environment() is None
    with StatusFile(None, "a", "b") as status:
        status.update(Progress(1, 2, 1, 1.0))
        status.seeding()
    with pytest.raises(LocalError, match="HOME"):
        remember_cluster(Path("/x"))


@pytest.mark.parametrize(
    ("words", "status", "said"),
    [
        (["downloads"], 0, "name"),
        (["up", "1"], 1, "--data-dir"),
        (["status"], 2, "--data-dir"),
    ],
)
def test_what_it_means_is_said(words: list[str], status: int, said: str) -> None:
    """Broken: the user is not told what to name."""
    done = CliRunner().invoke(main, words)
    assert done.exit_code == status
    assert said in done.output


def test_a_fetch_says_so_once(capsys: pytest.CaptureFixture[str]) -> None:
    """Broken: 'downloads' shows nothing, and nobody knows why."""
    assert downloads_dir() is None
    assert "HOME is not set" in capsys.readouterr().err
