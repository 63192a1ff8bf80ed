"""The published figures: ``published.json``, and the pages and the plot that are made from it."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path

from bench.report import headlines, page
from bench.report.figure import Measured, Row

RECORD, PAGE = Path("bench/report/published.json"), Path("docs/performance.md")
"""Within a checkout."""
README = Path("README.md")
"""It gets the table of :mod:`headlines` if it has the markers of :mod:`page`."""


def load(root: Path) -> dict[str, Measured]:
    return {
        name: Measured(one["release"], one["machine"], [Row(**row) for row in one["rows"]])
        for name, one in json.loads((root / RECORD).read_text(encoding="utf-8")).items()
    }


def update(root: Path, new: Mapping[str, Measured], order: Sequence[str]) -> None:
    """Replace the rows of the cases in ``new``, and keep the others that ``order`` names."""
    known = {**load(root), **new}
    cases = {name: known[name] for name in order if name in known and name not in page.FOR_TUNING}
    record = {name: asdict(one) for name, one in cases.items()}
    texts = {
        RECORD: json.dumps(record, indent=1) + "\n",
        PAGE: page.replaced((root / PAGE).read_text(encoding="utf-8"), page.section(cases)),
        PAGE.parent / page.PLOT: page.plot(page.rows_of(cases)),
    }
    readme = (root / README).read_text(encoding="utf-8")
    if page.BEGIN in readme:
        texts[README] = page.replaced(readme, headlines.section(cases))
    for path, text in texts.items():
        draft = root / path.with_suffix(".new")
        draft.write_text(text, encoding="utf-8")
        draft.replace(root / path)
