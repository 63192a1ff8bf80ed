"""Usual mistakes in the fleet guide that need no cluster: each error names its cure."""

import pytest
from click.testing import CliRunner

from peer.cli.group import main


@pytest.mark.parametrize(
    ("typed", "cure"),
    [
        ("join LINE", "LINE is a placeholder"),
        ("join p2p+join://10.0.0.1:7000/N1HPqz", "its end is missing"),
        ("tag stable models/a@v1", "p2p-cluster tag models/a@v1 stable"),
        ("restore b.backup --data-dir n1 --one-node --cluster b --id n1", "leave out --id"),
        ("restore b.backup --data-dir n1", "a file that 'p2p-cluster backup' wrote"),
        ("restore b.backup --data-dir .", "move this one aside"),
    ],
)
def test_the_error_names_the_cure(typed, cure, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "b.backup").write_text("something else")
    result = CliRunner().invoke(main, typed.split())
    assert result.exit_code in (1, 2)
    assert cure in result.stderr
