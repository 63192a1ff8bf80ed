"""If a test here fails, a typing error starts an agent that is of no use."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from peer.cli.group import main


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--limit", "200"], "200 bytes is too small for a store; add a unit: 200G, 2T"),
        (["--reserve", "20"], "the reserve 20 has no unit; write one as in 20% or 50G"),
        (["--label", "host=worker-7"], "'host' is always the name of this host"),
        (["--readable-by", "no such group"], "expected 'all' or a Unix group"),
        (["--label", "gpu"], "label 'gpu', expected KEY=VALUE, such as gpu=h200"),
    ],
)
def test_what_cannot_be_meant_is_refused(words: list[str], said: str) -> None:
    """Broken: the store keeps nothing, or nothing can be placed on the host."""
    result = CliRunner().invoke(main, ["agent", *words])
    assert result.exit_code == 2
    assert said in result.stderr
