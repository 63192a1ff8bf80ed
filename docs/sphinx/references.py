"""Writes the references: a page for each command, and pages for all public Python names.

Help texts are written for a terminal and are no reStructuredText, so this module converts them.
``python_pages.py`` supplies the pages of the Python names.
"""

import inspect
import re
import textwrap
from collections.abc import Iterator

import click
import python_pages
from navigation import heading, toctree
from sphinx.application import Sphinx
from sphinx.util import logging

from peer.cli.group import ROWS, main
from tracker_raft.cli.short_help import HELP_ALL

DIRECTORY = "docs/reference"
FLEET_FOLDERS = {"fleet", "origins", "gateways"}

_log = logging.getLogger(__name__)


def literal(text: str) -> str:
    return "::\n\n" + textwrap.indent(textwrap.dedent(text), "   ")


def prose(text: str) -> str:
    """Return a paragraph of help, with options, URLs and quoted text as code."""
    code = r"((?<!\w)'[^']+'(?!\w)|(?<![\w-])--\w[\w-]*|\w+://(?:\S*[\w/\]])?)"
    parts = re.split(code, " ".join(text.split()))
    parts[::2] = (re.sub(r"([\\*`|_@])", r"\\\1", part) for part in parts[::2])
    parts[1::2] = (r"\ ``{}``\ ".format(part.strip("'")) for part in parts[1::2])
    return "".join(parts).removesuffix(r"\ ")


def command_blocks(path: str, command: click.Command, line: str = "=") -> Iterator[str]:
    """Yield the usage, description, options and subcommands of ``command``."""
    context = click.Context(command)
    yield heading(path, line)
    yield literal(" ".join(["p2p-cluster", path, *command.collect_usage_pieces(context)]))
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        is_laid_out = paragraph.startswith("\b\n")
        yield literal(paragraph[2:]) if is_laid_out else prose(paragraph)
    for option in command.params:
        if not isinstance(option, click.Option) or option.opts == [HELP_ALL]:
            continue
        if record := option.get_help_record(context):
            if not option.help:
                _log.warning("%s %s has no help text", path, record[0])
            yield f"``{record[0]}``\n   {prose(record[1])}"
    if isinstance(command, click.Group):
        for name, inner in command.commands.items():
            if inner is not main.commands.get(name):  # an alias
                yield from command_blocks(f"{path} {name}", inner, "-")


def python_page(title: str) -> str:
    return f"python/{title.replace(' ', '-')}"


def write_pages(app: Sphinx) -> None:
    pages = {f"cli/{name}": [*command_blocks(name, one)] for name, one in main.commands.items()}
    pages |= {python_page(one): [*python_pages.blocks_of(one)] for one in python_pages.pages()}
    directory = app.srcdir / DIRECTORY
    for stale in directory.glob("*/*.rst"):
        stale.unlink()
    for page, blocks in pages.items():
        path = directory / f"{page}.rst"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("\n\n".join(blocks) + "\n", encoding="utf-8")


def is_of_the_fleet(command: str) -> bool:
    """Return whether only the fleet, its origins or its gateways have that command."""
    modules = (module for _, module, names in ROWS if command in names.split())
    return all(FLEET_FOLDERS & {*module.split(".")} for module in modules)


def command_list(*, of_the_fleet: bool) -> Iterator[str]:
    for task, all_names in main.commands.by_task().items():
        if not (names := [one for one in all_names if is_of_the_fleet(one) == of_the_fleet]):
            continue
        yield f"\n### {task}\n"
        for name in names:
            yield f"- [`{name}`](/{DIRECTORY}/cli/{name}.rst): {main.commands[name].short_help}"
        yield toctree((f"/{DIRECTORY}/cli/{name}" for name in names), ":hidden:")


def link_pages(app: Sphinx, page: str, source: list[str]) -> None:
    """List the generated pages after the introduction of their hand-written page."""
    if page in ("docs/cli", "docs/fleet/settings"):
        section = "\n".join(["Commands", *command_list(of_the_fleet=page != "docs/cli")])
    elif page == "docs/python":
        entries = (f"/{DIRECTORY}/{python_page(title)}" for title in python_pages.pages())
        section = "Classes and functions\n" + toctree(entries, ":maxdepth: 1")
    else:
        return
    app.env.note_reread()
    source[0] = source[0].replace("\n## ", f"\n## {section}\n## ", 1)


def setup(app: Sphinx) -> None:
    app.connect("builder-inited", write_pages)
    app.connect("source-read", link_pages)
