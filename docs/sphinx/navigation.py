"""Makes the site's navigation from the lists in ``docs/README.md``, so that no page needs markup
that only Sphinx understands."""

import re
import shutil
from collections.abc import Iterable

from sphinx.application import Sphinx

CONTENTS = "docs/README.md"


def heading(title: str, line: str = "=") -> str:
    return f"{title}\n{line * len(title)}"


def toctree(entries: Iterable[str], *options: str) -> str:
    return "\n".join(["", "```{toctree}", *options, "", *entries, "```", ""])


def add_sidebar(app: Sphinx, page: str, source: list[str]) -> None:
    if page != app.config.root_doc:
        return
    app.env.note_dependency(CONTENTS)
    source[0] += toctree([f"All pages <{CONTENTS}>"], ":hidden:")
    for section in (app.srcdir / CONTENTS).read_text(encoding="utf-8").split("\n## ")[1:]:
        links = re.findall(r"^- \[(.+?)\]\((.+?)\)", section, re.MULTILINE)
        entries = (f"{title} <docs/{target}>" for title, target in links)
        source[0] += toctree(entries, ":hidden:", f":caption: {section.splitlines()[0]}")


def add_index(app: Sphinx, error: Exception | None) -> None:
    if error is None and app.builder.name == "html":
        shutil.copy(app.outdir / f"{app.config.root_doc}.html", app.outdir / "index.html")


def setup(app: Sphinx) -> None:
    app.connect("source-read", add_sidebar)
    app.connect("build-finished", add_index)
