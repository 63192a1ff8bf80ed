"""A program keeps its name when its number of workers changes."""

import sys
from types import ModuleType

from peer.fleet.following.programs import program_of


def test_a_spawned_worker_has_the_name_of_its_server(monkeypatch):
    script = "/lib/uvicorn/__main__.py"
    monkeypatch.setattr(sys, "argv", [script, "app:api"])
    monkeypatch.setitem(sys.modules, "__main__", main := ModuleType("__main__"))
    spawned = program_of(print)  # multiprocessing imports no package's __main__ again
    main.__file__ = script
    assert spawned.label == program_of(print).label == "builtins.print in uvicorn"
