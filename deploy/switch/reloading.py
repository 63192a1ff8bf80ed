"""What the reload scripts share: wait for the server, load a version, and watch its health.

They need only Python's standard library and write no file, so they run in the agent's sandbox.
The last line of a failure goes to the trackers, so it says why and never holds a key.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.parse import urlsplit

ANSWER_S = 30.0
"""For one short request. Both servers give up their own health probe after 20 s."""
POLL_S = 1.0
REASON_CHARS_MAX = 300
NO_SERVER = (None, HTTPStatus.BAD_GATEWAY, HTTPStatus.GATEWAY_TIMEOUT)
"""The statuses of a server that is not running: no reply, or the error of a proxy for it."""


class Failure(Exception):
    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


def read_key(variable: str) -> str:
    key = os.environ.get(variable, "")
    if not (key.isascii() and key.isprintable()):
        raise Failure(f"{variable} must consist of printable ASCII characters")
    return key


class Server:
    """An HTTP server, reached without the environment's proxy and without following redirects."""

    def __init__(self, url: str, key_variable: str) -> None:
        try:
            self._url = urlsplit(url)
            has_address = bool(self._url.hostname) and self._url.port != 0
            is_valid = has_address and self._url.scheme in ("http", "https")
        except ValueError:
            is_valid = False
        if not is_valid or "@" in self._url.netloc:
            raise Failure("--url must have the form http://HOST:PORT, without a password")
        self.url = url
        self._key_variable = key_variable
        read_key(key_variable)

    def call(
        self,
        method: str,
        route: str,
        body: object = None,
        *,
        key_variable: str | None = None,
        limit_s: float | None = ANSWER_S,
    ) -> str:
        """The text of an answer with status 200. Anything else raises :class:`Failure`."""
        variable = key_variable or self._key_variable
        key = read_key(variable)
        headers = {"Content-Type": "application/json"}
        if key:
            headers["Authorization"] = f"Bearer {key}"
        data = None if body is None else json.dumps(body)
        connect = HTTPSConnection if self._url.scheme == "https" else HTTPConnection
        try:
            with closing(connect(self._url.netloc, timeout=limit_s)) as connection:
                connection.request(method, self._url.path.rstrip("/") + route, data, headers)
                answer = connection.getresponse()
                text = answer.read().decode(errors="replace")
        except (OSError, HTTPException) as error:
            raise Failure(f"{method} {route} got no answer from {self.url}: {error}") from error
        if answer.status == HTTPStatus.OK:
            return text
        if answer.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            reason = f"give the server and the agent the same {variable}"
        else:
            reason = (text.replace(key, "***") if key else text)[:REASON_CHARS_MAX] or answer.reason
        raise Failure(f"{method} {route} got status {answer.status}: {reason}", answer.status)

    def sickness(self) -> Failure | None:
        """Why the server cannot run its model; None if it can. ``/health`` may not try to."""
        try:
            self.call("GET", "/health_generate")
        except Failure as failure:
            return failure
        return None


def wait_while(
    server: Server, is_early: Callable[[Failure], bool], until_s: float
) -> Failure | None:
    """The first result of a health check that is not early, or the last one before ``until_s``."""
    while (found := server.sickness()) and is_early(found) and time.monotonic() < until_s:
        time.sleep(POLL_S)
    return found


def switch(server: Server, load: Callable[[], None], *, boot_s: float, check_s: float) -> None:
    booted_s = time.monotonic() + boot_s
    before = wait_while(server, lambda found: found.status in NO_SERVER, booted_s)
    if before and before.status in NO_SERVER:
        raise Failure(f"the server did not start within --boot-wait {boot_s:g} s: {before}")
    if before and before.status != HTTPStatus.SERVICE_UNAVAILABLE:
        raise Failure(f"nothing was loaded; check --url and the server's version: {before}")
    # An unhealthy server gets the version too, because its present weights may be the cause.
    load()
    # It may also be warming up, so it keeps the rest of its time to boot.
    after = wait_while(server, lambda _: before is not None, booted_s)
    checked_s = time.monotonic() + check_s
    while not after and time.monotonic() < checked_s:
        time.sleep(POLL_S)
        after = server.sickness()
    if after:
        raise Failure(f"the server is unhealthy after the load: {after}")


def seconds(text: str) -> float:
    value = float(text)
    if not value >= 0:
        raise ValueError(text)
    return value


def main(
    description: str,
    *,
    url: str,
    key_variable: str,
    load: Callable[[Server, str], None],
    on_stop: Callable[[Server], None] | None = None,
) -> None:
    """Run a script. ``on_stop`` runs on SIGTERM, which the agent follows with SIGKILL after 5 s."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--url", default=url, help="the server (default: %(default)s)")
    for flag, default, meaning in (
        ("--boot-wait", 300, "wait this long for a server that is starting"),
        ("--check-for", 30, "the server must stay healthy this long after the load"),
    ):
        explained = f"{meaning} (default: {default})"
        parser.add_argument(flag, type=seconds, default=default, metavar="SECONDS", help=explained)
    options = parser.parse_args()

    def stop(number: int, _frame: object) -> None:
        if on_stop is not None:
            on_stop(server)
        sys.exit(f"stopped by {signal.Signals(number).name}")

    try:
        server = Server(options.url, key_variable)
        path = os.environ.get("P2P_SWITCH_PATH", "")
        if not os.path.isdir(path):  # noqa: PTH112 Path("") is a directory
            raise Failure(f"P2P_SWITCH_PATH must name a model's directory, but it is {path!r}")
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, stop)
        switch(
            server, lambda: load(server, path), boot_s=options.boot_wait, check_s=options.check_for
        )
    except Failure as failure:
        sys.exit(" ".join(str(failure).split()))
    sys.stdout.write(f"the server has loaded {path} and stayed healthy\n")
