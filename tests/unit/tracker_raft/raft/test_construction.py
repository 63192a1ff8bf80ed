"""How the parts of a replica are put together: each is handed what it needs, and not the house."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

import tracker_raft.raft

COLLABORATORS_MAX = 7
VALUES = {
    *("str", "int", "float", "bool", "bytes", "Path", "None"),
    *("NodeConfig", "RaftTiming", "WireLimits", "Address"),
    *("LoadedState", "Snapshot", "Identity", "NodeState", "IndexedConfiguration"),
}
"""What is a setting or a value, and no collaborator."""


def collaborators(init: ast.FunctionDef) -> list[str]:
    """Names of the parameters that are parts, or call back."""
    parameters = [*init.args.args[1:], *init.args.kwonlyargs]
    found = []
    for parameter in parameters:
        assert parameter.annotation is not None, parameter.arg
        names = {node.id for node in ast.walk(parameter.annotation) if isinstance(node, ast.Name)}
        if not names <= VALUES | {"tuple", "list", "dict", "frozenset", "Collection"}:
            found.append(parameter.arg)
    return found


@pytest.mark.full
def test_no_part_has_more_than_seven_collaborators() -> None:
    """Broken: a part is bound to the whole house again, and nobody can build it by itself."""
    (package,) = map(Path, tracker_raft.raft.__path__)
    most, found = 0, []
    for path in sorted(package.rglob("*.py")):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.ClassDef):
                for init in node.body:
                    if isinstance(init, ast.FunctionDef) and init.name == "__init__":
                        parts = collaborators(init)
                        most = max(most, len(parts))
                        if len(parts) > COLLABORATORS_MAX:
                            found.append(f"{path.name} {node.name}: {', '.join(parts)}")
    assert not found
    assert most > COLLABORATORS_MAX // 2, "the parts were not recognised"
