"""Writes the references: a page for each command, and pages for all public Python names.

Help texts are written for a terminal and are no reStructuredText, so this module converts them.
autodoc reads the docstrings.
"""

import inspect
import pkgutil
import re
import textwrap
from collections import defaultdict
from collections.abc import Iterator
from importlib import import_module
from itertools import chain

import click
from navigation import toctree
from sphinx.application import Sphinx
from sphinx.environment import BuildEnvironment
from sphinx.util import logging

from peer.cli.group import main
from tracker_raft.cli.short_help import HELP_ALL

DIRECTORY = "docs/reference"
PACKAGES = "peer", "tracker_raft", "tracker_raft.testing"
WITH_OWN_PAGE = "Peer", "AsyncPeer", "TrackerClient", "AsyncTrackerClient", "Cluster"
AGENT = "peer.gateways.host.HostAgent", "peer.gateways.oci.options.OciOptions"
"""Public, although no package exports them."""

_log = logging.getLogger(__name__)


def heading(title: str, line: str = "=") -> str:
    return f"{title}\n{line * len(title)}"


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


def autodoc(name: str) -> str:
    value = pkgutil.resolve_name(name)
    module, _, own = name.rpartition(".")
    start = f".. currentmodule:: {module}\n\n"
    if not isinstance(value, type):
        return f"{start}.. {'autofunction' if callable(value) else 'data'}:: {own}"
    foreign = (one.__name__ for one in value.__mro__ if not one.__module__.startswith(PACKAGES))
    last = f":inherited-members: {', '.join(foreign)}"
    if issubclass(value, Exception):
        return f"{start}.. autoexception:: {own}\n   :members:\n   :show-inheritance:"
    return f"{start}.. autoclass:: {own}\n   :members:\n   :undoc-members:\n   {last}"


def python_pages() -> dict[str, list[str]]:
    """Return the public names by the title of their page."""
    pages = defaultdict(list)
    for package in PACKAGES:
        module = import_module(package)
        for name in sorted({*module.__all__} & {*dir(module)}):  # dir() lacks deprecated names
            value = getattr(module, name)
            if package == "peer" and not value.__module__.startswith("peer."):
                continue  # tracker_raft exports it too
            if name in WITH_OWN_PAGE:
                title = f"{package}.{name}"
            elif not isinstance(value, type):
                title = f"{package} functions"
            else:
                title = f"{package} {'errors' if issubclass(value, Exception) else 'types'}"
            pages[title].append(f"{package}.{name}")
    return {**dict(sorted(pages.items())), "HostAgent": [*AGENT]}


def python_page(title: str) -> str:
    return f"python/{title.replace(' ', '-')}"


def write_pages(app: Sphinx) -> None:
    pages = {f"cli/{name}": [*command_blocks(name, one)] for name, one in main.commands.items()}
    for title, names in python_pages().items():
        pages[python_page(title)] = [heading(title), *map(autodoc, names)]
    directory = app.srcdir / DIRECTORY
    for stale in directory.glob("*/*.rst"):
        stale.unlink()
    for page, blocks in pages.items():
        path = directory / f"{page}.rst"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("\n\n".join(blocks) + "\n", encoding="utf-8")


def command_list() -> Iterator[str]:
    for task, names in main.commands.by_task().items():
        yield f"\n### {task}\n"
        for name in names:
            yield f"- [`{name}`](/{DIRECTORY}/cli/{name}.rst): {main.commands[name].short_help}"
        yield toctree((f"/{DIRECTORY}/cli/{name}" for name in names), ":hidden:")


def link_pages(app: Sphinx, page: str, source: list[str]) -> None:
    """List the generated pages after the introduction of their hand-written page."""
    if page == "docs/cli":
        section = "\n".join(["Commands", *command_list()])
    elif page == "docs/python":
        entries = (f"/{DIRECTORY}/{python_page(title)}" for title in python_pages())
        section = "Classes and functions\n" + toctree(entries, ":maxdepth: 1")
    else:
        return
    app.env.note_reread()
    source[0] = source[0].replace("\n## ", f"\n## {section}\n## ", 1)


def check_complete(app: Sphinx, env: BuildEnvironment) -> None:
    """Warn of each public name, and each method of the main classes, that autodoc has left out."""
    for name in chain(*python_pages().values()):
        members = dir(pkgutil.resolve_name(name)) if name.endswith(WITH_OWN_PAGE) else []
        wanted = {name, *(f"{name}.{one}" for one in members if not one.startswith("_"))}
        for missing in sorted(wanted - env.domains.python_domain.objects.keys()):
            _log.warning("the reference lacks %s", missing)


def setup(app: Sphinx) -> None:
    app.connect("builder-inited", write_pages)
    app.connect("source-read", link_pages)
    app.connect("env-check-consistency", check_complete)
