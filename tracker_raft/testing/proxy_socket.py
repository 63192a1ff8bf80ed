"""Sends requests to the proxy of a test's network, through its Unix socket."""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

PROXY_NAME = "proxy"
"""The socket of the proxy, in the directory of a run."""
ANSWER_S = 10.0


def request(path: Path, message: Mapping[str, Any]) -> dict[str, Any]:
    """Send ``message`` to the proxy at ``path``, and return its answer. Raises ``OSError`` if the
    proxy is gone."""
    with short_path(path) as short, socket.socket(socket.AF_UNIX) as link:
        link.settimeout(ANSWER_S)
        link.connect(short)
        link.sendall(json.dumps(message).encode() + b"\n")
        with link.makefile("r") as answers:
            answer = json.loads(answers.readline() or "null")
    if not isinstance(answer, dict):
        raise ConnectionResetError(f"the proxy at {path} did not answer {message}")
    return answer


@contextmanager
def short_path(path: Path) -> Iterator[str]:
    """Yield a path to the socket ``path`` that fits into a socket's address, of about 100 bytes."""
    if len(os.fsencode(path)) < 100:
        yield str(path)
        return
    with TemporaryDirectory(prefix="p2p-", dir="/tmp") as short:
        Path(short, "to").symlink_to(path.parent.absolute())
        yield f"{short}/to/{path.name}"
