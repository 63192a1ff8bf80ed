"""The public names of both packages."""

from __future__ import annotations

import ast
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

PACKAGES = ("tracker_raft", "peer")


@pytest.mark.parametrize("package", PACKAGES)
def test_type_checkers_see_the_names_that_there_are(package: str) -> None:
    """Broken: a public name exists for a type checker and not at run time, or the reverse."""
    module = import_module(package)
    tree = ast.parse(Path(str(module.__file__)).read_text(encoding="utf-8"))
    branch = next(node for node in tree.body if isinstance(node, ast.If))
    declared = {
        alias.asname: f"{node.module}.{alias.name}"
        for node in branch.body
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
    }
    assert sorted(str(name) for name in declared) == sorted(module.__all__)
    for name, origin in declared.items():
        home, _, original = origin.rpartition(".")
        assert getattr(module, str(name)) is getattr(import_module(home), original)


def test_a_submodule_is_found_and_a_misspelt_name_is_not() -> None:
    """Broken: ``tracker_raft.errors`` needs an import of its own, or a typo raises ImportError."""
    import tracker_raft

    assert tracker_raft.errors.Conflict is tracker_raft.Conflict
    with pytest.raises(AttributeError, match="'tracker_raft' has no attribute 'Clustre'"):
        _ = tracker_raft.Clustre
    assert "TrackerClient" in dir(tracker_raft)


def test_importing_a_package_loads_none_of_its_clients() -> None:
    """Broken: a command imports for a third of a second before it can handle Ctrl-C."""
    code = "import sys, peer, tracker_raft; print(*sorted(sys.modules))"
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60)
    loaded = set(run.stdout.split())
    assert "tracker_raft.support.exports" in loaded
    assert not loaded & {"click", "msgpack", "tracker_raft.client", "peer.peer"}, loaded
