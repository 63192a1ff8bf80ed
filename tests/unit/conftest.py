"""A unit test opens no socket and starts no process; one that must is an integration test."""

from __future__ import annotations

import os
import socket
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest
import urllib3  # noqa: F401 its first import opens a socket, to look for IPv6
from leftovers import is_of_this_test

create = socket.socket.__init__


@pytest.fixture(autouse=True)
def no_socket_and_no_process(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Refuse both. If the tested code catches the refusal, the test fails at its end.

    Connected pairs of UNIX sockets are allowed: each asyncio loop wakes itself with one.
    """
    refused: list[str] = []

    def refuse(what: str) -> None:
        if is_of_this_test():  # not a thread that an earlier test has left
            refused.append(what)
        raise AssertionError(f"a unit test {what}; move it to tests/integration")

    def socket_init(
        self: socket.socket, family: int = -1, type: int = -1, proto: int = -1, fileno: Any = None
    ) -> None:
        if family != socket.AF_UNIX or fileno is None:
            refuse("opens a socket")
        create(self, family, type, proto, fileno)

    def process(*_: object, **__: object) -> None:
        refuse("starts a process")

    monkeypatch.setattr(socket.socket, "__init__", socket_init)
    monkeypatch.setattr(subprocess.Popen, "__init__", process)
    monkeypatch.setattr(os, "fork", process)
    yield
    assert not refused
