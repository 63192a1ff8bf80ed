"""Links Python names to their entries in the reference: in signatures, docstrings and guides.

The guides stay plain Markdown. A name that could mean two things gets no link.
"""

import re
from collections.abc import Mapping
from pathlib import PurePosixPath

from docutils import nodes
from python_pages import PACKAGES
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.domains.python import ObjectEntry
from sphinx.environment import BuildEnvironment
from sphinx.util import logging
from sphinx.util.nodes import make_refnode

VARIABLES = {
    "client": "TrackerClient",
    "cluster": "Cluster",
    "tracker_cluster": "ChaosCluster",
    "chaos": "Chaos",
    "history": "History",
    "operation": "linearizability.history.OpenOperation",
    "fetched": "Fetched",
    "shared": "Shared",
    "record": "FileRecord",
    "error": "P2PError",
}
"""The class that each usual variable of the guides stands for."""
MAIN_CLASSES = "peer.Peer", "tracker_raft.TrackerClient"
GUIDES = "docs", "docs/fleet"
ONLY_PYTHON = "docs/embedding", "docs/library", "docs/python", "docs/fleet/python"
"""On these pages, a word such as ``push`` is a call of a main class. Elsewhere it is a command."""

_log = logging.getLogger(__name__)

Objects = Mapping[str, ObjectEntry]


def _objects(env: BuildEnvironment) -> Objects:
    return env.domains.python_domain.objects


def _exported(name: str, objects: Objects) -> str | None:
    """Return the entry of a name such as ``Peer.fetch``, whichever package exports it."""
    wanted = (name, *(f"{package}.{name}" for package in PACKAGES))
    return next((one for one in wanted if one in objects), None)


def _reference(app: Sphinx, page: str, name: str, text: nodes.Node) -> nodes.reference:
    entry = _objects(app.env)[name]
    return make_refnode(app.builder, page, entry.docname, entry.node_id, text, name)


# -- the reference itself -------------------------------------------------------------------------


def link_only_public_types(app: Sphinx, tree: nodes.document) -> None:
    """Keep Sphinx from guessing in signatures, where it takes ``bytes`` for ``Fetched.bytes``."""
    for signature in tree.findall(addnodes.desc_signature):
        for link in list(signature.findall(addnodes.pending_xref)):
            if link["reftarget"].startswith(("peer.", "tracker_raft.")):
                link["reftype"] = "obj"
            else:
                link.replace_self(nodes.Text(link["reftarget"]))


def link_by_public_name(
    app: Sphinx, env: BuildEnvironment, link: addnodes.pending_xref, text: nodes.Element
) -> nodes.reference | None:
    """Resolve a docstring's link to a class of another package, or by the path of its module."""
    if link.get("refdomain") != "py" or link["reftype"] == "mod":
        return None
    name = _exported(re.sub(r"^([a-z_]+\.)+(?=[A-Z])", "", link["reftarget"]), _objects(env))
    is_class = link["reftarget"].rpartition(".")[2][:1].isupper() or "." in link["reftarget"]
    return _reference(app, link["refdoc"], name, text) if name and is_class else None


def check_entries(app: Sphinx, tree: nodes.document, page: str) -> None:
    """Warn of a signature that Sphinx could not parse, and of links that it has got wrong."""
    objects = _objects(app.env)
    for signature in tree.findall(addnodes.desc_signature):
        name = signature.get("fullname")
        parameters = (one.astext() for one in signature.findall(addnodes.desc_parameter))
        if any(one.count("[") != one.count("]") or "<" in one for one in parameters):
            _log.warning("the signature of %s is garbled", name, location=page)
        for link in signature.findall(nodes.reference):
            if objects[link["reftitle"]].objtype not in ("class", "exception", "type"):
                _log.warning("a type of %s links to %s", name, link["reftitle"], location=page)
    for link in tree.findall(nodes.reference):
        if link.get("refuri", "").startswith("mailto:"):
            _log.warning(
                "%s is taken for a mail address; mark it as code", link.astext(), location=page
            )


# -- the guides -----------------------------------------------------------------------------------


def meant_by(code: nodes.literal, page: str, objects: Objects) -> str | None:
    """Return the entry that inline code such as ``Peer.fetch`` or ``status()`` names."""
    if not (found := re.fullmatch(r"([A-Za-z_][\w.]*)(\(.*\))?", code.astext())):
        return None
    name, call = found.groups()
    owner, dot, member = name.partition(".")
    if dot or name[0].isupper():
        return _exported(VARIABLES.get(owner, owner) + dot + member, objects)
    before = "".join(one.astext() for one in code.parent.children[: code.parent.index(code)])
    is_attribute = re.search(r"(\b[Ii]ts|'s|attribute) $", before)
    if is_attribute or not (call or page in ONLY_PYTHON):
        return None
    wanted = [f"{owner}.{name}" for owner in (*MAIN_CLASSES, *PACKAGES)]
    calls = (one for one in wanted if one in objects)
    main = next((one for one in calls if objects[one].objtype in ("method", "function")), None)
    others = [
        one for one in objects if one.endswith(f".{name}") and objects[one].objtype == "method"
    ]
    return main or (others[0] if call and len(others) == 1 else None)


def _is_linked_or_title(node: nodes.Node | None) -> bool:
    kinds = nodes.reference, nodes.title, addnodes.download_reference, addnodes.desc_signature
    return node is not None and (isinstance(node, kinds) or _is_linked_or_title(node.parent))


def link_inline_code(app: Sphinx, tree: nodes.document, page: str) -> None:
    """Link the Python names in a guide to the reference, and the guides that a docstring names."""
    is_guide = page == app.config.root_doc or str(PurePosixPath(page).parent) in GUIDES
    for code in list(tree.findall(nodes.literal)):
        text = code.astext()
        if _is_linked_or_title(code):
            continue
        if is_guide and (name := meant_by(code, page, _objects(app.env))):
            code.replace_self(_reference(app, page, name, code.deepcopy()))
        elif text.startswith("docs/") and (guide := text.removesuffix(".md")) in app.env.all_docs:
            code.replace_self(make_refnode(app.builder, page, guide, None, code.deepcopy()))


def setup(app: Sphinx) -> None:
    app.connect("doctree-read", link_only_public_types)
    app.connect("missing-reference", link_by_public_name)
    app.connect("doctree-resolved", check_entries)
    app.connect("doctree-resolved", link_inline_code)
