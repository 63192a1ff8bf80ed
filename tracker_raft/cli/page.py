"""The command ``page``: a link that shows the live page in a browser on another host."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import click

from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import (
    cluster_meant,
    data_dir_meant,
    is_of_one_tracker,
    trackers_option,
)
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.status import NodeReport, ask_trackers
from tracker_raft.config import Address, is_loopback
from tracker_raft.errors import Forbidden, Unavailable
from tracker_raft.identity.credentials import DIRECTORY, Credentials, Trust
from tracker_raft.identity.principal import SERVER_NAME
from tracker_raft.support.output.printing import echo
from tracker_raft.support.output.units import duration

ASK_S = 5.0
REPLY_BYTES_MAX = 4096


@click.command(
    short_help="Print a link to the live page.",
    help="""\
    Print a link that shows the live page in a browser on any machine. The trackers must run with
    --http 0.0.0.0:7080 or another address that the browser reaches. Only operators see the trackers
    and the files.

    Keep the link secret: it gives read-only access to all that you see. It expires after 12 hours,
    when its tracker restarts, or when your certificate expires or is revoked.

    Without 'node --http-cert' the browser warns of an unknown certificate. Compare its SHA-256
    fingerprint with the printed one before you continue.

    In a fleet, the page also shows rollouts and hosts. Readers and publishers see only those.

    \b
    Examples:
      p2p-cluster page
      p2p-cluster page --data-dir n1
    """,
)
@trackers_option
@json_option
def page(trackers: str | None, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        ports = _ports(client, own=node_in(data_dir_meant(trackers)))
        identity = client.identity
    problems = []
    for port in sorted(ports, key=lambda one: is_loopback(one.host)):
        try:
            url, valid_s, fingerprint = _link(port, identity)
        except (OSError, ValueError, KeyError, TypeError) as error:
            problems.append(f"{port}: {error}")
            continue
        if as_json:
            emit_json({"url": url, "valid_s": valid_s, "fingerprint": fingerprint})
            return
        echo(url)
        if valid_s is not None:
            echo(f"valid for {duration(valid_s)}; keep it secret", err=True)
            echo(f"SHA-256 of the certificate: {fingerprint}", err=True)
        return
    why = "; ".join(problems) or "none has an HTTP port that other machines reach"
    raise Unavailable(f"no tracker serves the page ({why}); 'node --http 0.0.0.0:7080' opens one")


def _ports(client: TrackerClient, own: str) -> list[Address]:
    """Return the trackers' HTTP ports that this machine reaches. ``own`` is the id of the tracker
    that runs here, if any."""
    try:
        client.status()  # the client also learns all addresses
    except Forbidden:  # readers and publishers find the addresses in their own document
        ports = map(Address.parse, client.stats()["pages"])
        return [port for port in ports if _is_here(client) or not is_loopback(port.host)]
    reports, _ = ask_trackers(client.endpoints, client.identity)
    if not reports:  # one has just answered, so it is only busy
        reports, _ = ask_trackers(client.endpoints, client.identity, client.config.deadline_s)
    return [port for _, port in http_ports(reports, is_here=_is_here(client), own=own)]


def _is_here(client: TrackerClient) -> bool:
    return all(is_loopback(Address.parse(str(one)).host) for one in client.endpoints)


def node_in(data_dir: Path | None) -> str:
    """The tracker whose data directory this is; empty if it is not that of one tracker."""
    if data_dir is None or not is_of_one_tracker(data_dir):
        return ""
    own = Credentials.found(data_dir / DIRECTORY)
    return "" if own is None else own.principal.name


def http_ports(
    reports: Sequence[NodeReport], *, is_here: bool, own: str
) -> list[tuple[NodeReport, Address]]:
    """Return the trackers' HTTP ports that this machine reaches. ``is_here`` says that all trackers
    run on this machine, and ``own`` is the id of one that does."""
    found = [(one, Address.parse(http)) for one in reports if (http := one.get("http"))]
    return [
        (one, port)
        for one, port in found
        if is_here or one.node == own or not is_loopback(port.host)
    ]


def _link(port: Address, identity: Credentials | None) -> tuple[str, float | None, str | None]:
    """Ask a tracker for a link to its live page. Return the URL, the seconds for which it is valid,
    and the fingerprint of the certificate that a browser gets."""
    if identity is None:
        return f"http://{port}/", None, None
    # Imported here: it is slow, and 'status' imports this module.
    from http.client import HTTPConnection, HTTPException

    from tracker_raft.support.net.paced_http import PacedResponse

    with closing(HTTPConnection(port.host, port.port, timeout=ASK_S)) as connection:
        connection.response_class = PacedResponse
        connection.connect()
        context = identity.client(Trust.TRACKERS)
        connection.sock = context.wrap_socket(connection.sock, server_hostname=SERVER_NAME)
        connection.request("GET", "/link")
        try:
            reply = connection.getresponse()
            body = reply.read(REPLY_BYTES_MAX).decode("utf-8", "replace")
        except HTTPException as error:
            raise ValueError(f"no HTTP response: {error!r}") from error
    if reply.status == 404:
        raise ValueError("its release is too old to issue links")
    if reply.status != 200:
        raise ValueError(body.strip())
    found = json.loads(body)
    valid_s = min(float(found["valid_s"]), identity.left_s())
    return f"https://{port}{found['path']}", valid_s, str(found["fingerprint"])
