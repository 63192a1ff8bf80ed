"""The command ``send``."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from typing import Final

import click

from peer.api.sending import sender
from peer.api.sending.offer import Sending
from peer.api.sending.station import hosts_of_this_machine
from peer.cli.display import progress
from peer.cli.publishing import print_dry_run, selection_options
from peer.files.source.selection import Selection
from tracker_raft.cli.common import APP, emit_json, given_path, json_option
from tracker_raft.cli.value_types import RATE
from tracker_raft.support.net.own_addresses import says_loopback
from tracker_raft.support.output.printing import echo
from tracker_raft.support.output.units import first_few, size
from tracker_raft.support.system.native import shell
from tracker_raft.support.system.stopping import stopped_by_signals

SHOW_S: Final = 0.2


@click.command(
    short_help="Send a file or folder, without a cluster.",
    help="""\
    Print the command with which somebody receives PATH, and wait until they have it.

    This needs no cluster and no settings, and leaves nothing behind. The transfer is encrypted and
    verified, and resumes for as long as this command runs. There is no relay: the receiver must be
    able to connect to this machine. The exit status is 0 once all receivers have confirmed that
    the files are on their disks.

    Keys of a cluster and .git are left out, and credentials such as .env are refused. To send such
    an entry, name it: --include '*' --include .env.

    \b
    Examples:
      p2p-cluster send photos
      p2p-cluster send course --to 30
      p2p-cluster send project --exclude .venv --listen 10.8.0.2:7600
    """,
)
@click.argument("path", type=given_path)
@click.option(
    "--to",
    type=click.IntRange(1, sender.RECEIVERS_MAX),
    default=1,
    metavar="N",
    help="Let N people receive with the same token. They also fetch from each other. A second copy "
    "in another folder counts too. Default: 1.",
)
@click.option(
    "--listen",
    metavar="HOST|PORT|HOST:PORT",
    help="Where receivers connect. The port after it is used too. Default: the address of the "
    "default route, with the first free ports from 7600.",
)
@selection_options
@click.option("--follow-links", is_flag=True, help="Send the targets of symlinks, not the links.")
@click.option("--up", type=RATE, metavar="RATE", help="Upload limit: 12M, 50MiB/s, 100Mbit.")
@json_option
def send(
    path: Path,
    to: int,
    listen: str | None,
    include: tuple[str, ...],
    exclude: tuple[str, ...],
    dry_run: bool,
    follow_links: bool,
    up: int | None,
    as_json: bool,
) -> None:
    if dry_run:
        print_dry_run(path, follow_links, Selection(include, exclude), as_json)
        return
    events: list[str] = []
    with stopped_by_signals(), ExitStack() as ends:
        ends.callback(_tell, events)
        with progress(f"hashing {path}", quiet=as_json) as update:
            offer = sender.send(
                path,
                to=to,
                listen=listen,
                include=include,
                exclude=exclude,
                follow_links=follow_links,
                up_bytes_s=up,
                progress=lambda done, total: update(done, total, ""),
                on_event=events.append,
            )
            sending = ends.enter_context(offer)
        try:
            _announce(sending, to, is_chosen=listen is not None, as_json=as_json)
            _wait(sending, to, events, as_json)
        except KeyboardInterrupt:
            ends.close()
            echo(f"stopped; {len(sending.received)} of {to} had received everything", err=True)
            raise
    if as_json:
        emit_json({"event": "sent", "received": [*sending.received]})


def _announce(sending: Sending, to: int, *, is_chosen: bool, as_json: bool) -> None:
    """Only the line to paste goes to standard output, so that a script can take it."""
    host, port = sending.address.host, sending.address.port
    if as_json:
        offer = {"token": sending.token, "host": host, "ports": [port, port + 1]}
        emit_json({"event": "offered", **offer, "size": sending.size, "left_out": sending.left_out})
        return
    who = "One person" if to == 1 else f"{to} people"
    echo(f"{sending.path}, {size(sending.size)}. {who} can receive it with this line:", err=True)
    echo(f"{APP} receive {shell.quote(sending.token)}")
    if says_loopback(host):
        why = "" if is_chosen else "This machine is on no network. "
        echo(f"{why}The line works only on this machine.", err=True)
        return
    echo(f"A firewall must let in the TCP ports {port} and {port + 1} of {host}.", err=True)
    if not is_chosen and (others := [one for one in hosts_of_this_machine() if one != host]):
        echo(f"For another network, use --listen with one of {first_few(others)}.", err=True)


def _wait(sending: Sending, to: int, events: list[str], as_json: bool) -> None:
    """Among several receivers, nobody knows how much this machine will have to send."""
    while not (sending.wait(SHOW_S) or sending.bytes_sent):
        _tell(events)
    total, shown = sending.size if to == 1 else 0, (0, 0)
    with progress(f"sending {sending.path}", quiet=as_json) as update:
        while not sending.wait(SHOW_S):
            _tell(events)
            if (now := (sending.bytes_sent, len(sending.received))) != shown:
                sent, count = shown = now
                update(min(sent, total or sent), total, f"{count} of {to} have it" * (to > 1))


def _tell(events: list[str]) -> None:
    while events:
        echo(events.pop(0), err=True)
