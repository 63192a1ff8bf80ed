"""Lets programs import modules under the names that they had in 0.3.0.

The former name gives the very same module, so ``isinstance`` and pickles keep working.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Final

_TRANSFER: Final = (
    "announce",
    "delta",
    "download",
    "fetcher",
    "origin",
    "protocol",
    "swarm",
    "upload",
)
SUCCESSORS: Final = {
    **{name: f"transfer.{name}" for name in _TRANSFER},
    "agent_client": "agent.client",
    "content_store": "store",
    "fsspec": "gateways.fsspec",
    "hub": "gateways.hub",
    "local": "store.local",
    "storage": "files",
}
"""Packages below ``peer``."""


class FormerModules:
    """A finder and loader for :data:`sys.meta_path`."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        top, _, inside = name.partition(".")
        package, dot, rest = inside.partition(".")
        if top != "peer" or package not in SUCCESSORS:
            return None
        successor = f"peer.{SUCCESSORS[package]}{dot}{rest}"
        return ModuleSpec(name, self, loader_state=successor)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        assert module.__spec__ is not None
        sys.modules[module.__name__] = import_module(module.__spec__.loader_state)


def install() -> None:
    """It comes first: another finder would load the file of a module a second time."""
    sys.meta_path.insert(0, FormerModules())
