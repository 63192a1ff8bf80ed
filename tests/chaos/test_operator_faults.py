"""A seeded search in which the operator is the source of faults, with real ``node`` processes.

``tests/drivers/operator_mistakes.py`` has the faults. These variables widen the search:

``P2P_OPERATOR_SEEDS``
    Seeds and ranges, such as ``17`` or ``0-99,120``.
``P2P_OPERATOR_PROGRAM``
    The ``p2p-cluster`` to examine. Default: the checkout.
``P2P_OPERATOR_OLDER``
    The ``p2p-cluster`` that founds a third of the clusters, which then get a rolling upgrade.
    Default: the last release.
"""

from __future__ import annotations

import os
import sys
from contextlib import closing
from pathlib import Path

import pytest
from operated_trackers import Program, Site
from operator_mistakes import MODES, Operator, mode_of
from releases import PREVIOUS, Release

pytestmark = pytest.mark.full

MODULE = sys.executable, "-P", "-m", "peer"


def seeds() -> list[int]:
    text = os.environ.get("P2P_OPERATOR_SEEDS") or f"0-{len(MODES) - 1}"
    ranges = (one.split("-") for one in text.split(","))
    return [seed for ends in ranges for seed in range(int(ends[0]), int(ends[-1]) + 1)]


def named_by(variable: str) -> Program | None:
    path = os.environ.get(variable)
    return Program(path, (str(Path(path).absolute()),)) if path else None


@pytest.mark.seconds(15)
@pytest.mark.parametrize("seed", seeds(), ids=lambda seed: f"{seed}-{mode_of(seed)}")
def test_no_edit_splits_a_cluster_and_each_refusal_has_a_remedy(seed: int, tmp_path: Path) -> None:
    """If this fails, an edit of the options or a mixed up volume makes two histories one cluster,
    loses acknowledged writes, or leaves the operator with a cluster that does not work."""
    program = named_by("P2P_OPERATOR_PROGRAM") or Program("checkout", MODULE)
    older = named_by("P2P_OPERATOR_OLDER") or Program(
        "last release", MODULE, {"PYTHONPATH": str(Release.of(PREVIOUS, tmp_path).source)}
    )
    with closing(Site(tmp_path, program)) as site:
        try:
            Operator(site, seed, older).work()
        except Exception as error:
            error.add_note(f"\nP2P_OPERATOR_SEEDS={seed} repeats this story:\n{site.report()}")
            raise
