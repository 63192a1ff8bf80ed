"""Runs the ``follow`` command, and reads what it prints."""

from __future__ import annotations

import json
import subprocess
from contextlib import AbstractContextManager
from typing import Any

from peer_limits import command


def following(trackers: str, *arguments: object) -> AbstractContextManager[subprocess.Popen[str]]:
    return command("follow", *arguments, "--json", "--trackers", trackers)


def told(process: subprocess.Popen[str], event: str) -> dict[str, Any]:
    """The next line of that kind; those of progress may come before it."""
    assert process.stdout is not None
    while True:
        value = json.loads(process.stdout.readline())
        if value["event"] == event:
            assert isinstance(value, dict)
            return value
        assert value["event"] in ("progress", "done", "version"), value
