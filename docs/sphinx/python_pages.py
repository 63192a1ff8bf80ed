"""Decides which Python names the reference has, and arranges them on pages."""

import inspect
import pkgutil
import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from itertools import chain
from pathlib import Path

from entries import Entries
from groups import EVERYDAY, Members, members_of
from navigation import heading
from sources import Home, home_of

DOCS = Path(__file__).resolve().parent.parent
PACKAGES = "peer", "tracker_raft", "tracker_raft.testing"
WITH_OWN_PAGE = "Peer", "TrackerClient", "AsyncPeer", "AsyncTrackerClient", "TrackerNode", "Cluster"
"""These classes come first. Any other that groups its members gets a page of its own too."""
UNEXPORTED = {
    "peer types": {"peer.reading.file_object": "VersionFile"},
    "tracker_raft.testing types": {"tracker_raft.testing.linearizability.history": "OpenOperation"},
    "Argument types": {
        "tracker_raft.client.references": "Reference",
        "tracker_raft.support.arguments": "Duration Size Rate Labels Selector",
    },
    "TrackerStatus": {
        "tracker_raft.client.tracker_status": "MemberStatus LastElection LeaderChanges "
        "AuthorityStatus RolloverStatus"
    },
    "HostAgent": {"peer.gateways.host": "HostAgent", "peer.gateways.oci.options": "OciOptions"},
}
"""The names that have an entry although no package exports them, by page and by module."""
STAND_INS = {("tracker_raft.client.tracker_client", "HasTrackers"): "tracker_raft.Cluster"}
"""The protocols that stand for a public class of a higher layer."""


def _page_of(package: str, name: str, value: object) -> str:
    if name in (*WITH_OWN_PAGE, *UNEXPORTED) or members_of(value):
        return f"{package}.{name}"
    if inspect.isfunction(value):
        return f"{package} functions"
    is_error = isinstance(value, type) and issubclass(value, Exception)
    return f"{package} {'errors' if is_error else 'types'}"


def title_of(page: str) -> str:
    return page if " " in page else page.rpartition(".")[2]


@cache
def pages() -> dict[str, list[str]]:
    """Return the dotted names on each page, with the pages in the order of the navigation."""
    found = defaultdict(list)
    for package in PACKAGES:
        module = import_module(package)
        for name in sorted({*module.__all__} & {*dir(module)}):  # no internal names
            if package != "peer" or home_of(package, name)[0].startswith("peer."):
                found[_page_of(package, name, getattr(module, name))].append(f"{package}.{name}")
    order = {title: place for place, title in enumerate(WITH_OWN_PAGE)}
    ordered = {
        page: found[page]
        for page in sorted(
            found, key=lambda one: (order.get(title_of(one), len(order)), _rank(one))
        )
    }
    for title, modules in UNEXPORTED.items():
        page = next((one for one in ordered if title_of(one) == title), title)
        names = [f"{module}.{name}" for module, text in modules.items() for name in text.split()]
        ordered.setdefault(page, []).extend(names)
    return ordered


def _rank(page: str) -> tuple[bool, str, bool, str]:
    package, _, kind = page.partition(" ")
    return bool(kind), package, kind == "errors", kind


@cache
def _entries() -> Entries:
    homes: dict[Home, str] = {
        home_of(*name.rsplit(".", 1)): name for name in chain(*pages().values())
    }
    return Entries(homes | STAND_INS)


def blocks_of(page: str) -> Iterator[str]:
    """Yield the reStructuredText of a page."""
    yield heading(title_of(page))
    for name in pages()[page]:
        cls = pkgutil.resolve_name(name)
        if members := members_of(cls):
            yield from _by_task(name, cls, members)
        else:
            yield _entries().of(name)
            yield from _link_to_error(name.rpartition(".")[2])


def _link_to_error(cls: str) -> Iterator[str]:
    """Yield the last paragraph of an error class: a link to the page that says what to do."""
    for page in ("errors", "fleet/errors"):
        if f"\n### {cls}\n" in (DOCS / f"{page}.md").read_text(encoding="utf-8"):
            yield f"   See `its causes and what to do <../../{page}.html#{cls.lower()}>`__."


def _by_task(name: str, cls: type, members: Members) -> Iterator[str]:
    """Yield an overview with the everyday calls first, the constructor, and then each group."""
    yield members.description.partition("\n\n")[0]
    if everyday := members.everyday():
        rows = [
            (f":obj:`{call}{given} <{name}.{call}>`", re.sub(r"NAME(@\w+)?", r"``\g<0>``", purpose))
            for call, given, purpose in everyday
        ]
        yield _table(("everyday call", "purpose"), rows)
    others = [
        (f"`{title}`_", ", ".join(f":obj:`~{name}.{one}`" for one in names))
        for title, names in members.groups().items()
        if title != EVERYDAY
    ]
    yield _table(("task", "members"), others)
    yield heading("The class", "-")
    yield _entries().of(name)
    for title, names in members.groups().items():
        yield heading(title, "-")
        yield from (_entries().member(cls, one, f"{cls.__name__}.") for one in names)


def _table(head: tuple[str, str], rows: list[tuple[str, str]]) -> str:
    lines = (f"   * - {left}\n     - {right}" for left, right in [head, *rows])
    return "\n".join([".. list-table::", "   :header-rows: 1", "   :class: overview", "", *lines])
