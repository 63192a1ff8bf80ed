"""The command ``receive``."""

from __future__ import annotations

import logging

import click

from peer.api.sending import receiver, send_token
from peer.cli.checks import checked
from peer.cli.display import ProgressDisplay
from peer.cli.options import output_option
from peer.content.file_filter import compile_patterns
from peer.limits import PeerLimits
from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.value_types import RATE, time_option
from tracker_raft.errors import BadRequest
from tracker_raft.support.output.printing import echo
from tracker_raft.support.output.units import size
from tracker_raft.support.system import arguments
from tracker_raft.support.system.stopping import stopped_by_signals


@click.command(
    short_help="Receive what somebody offers with 'send'.",
    help="""\
    Fetch the file or folder of TOKEN, verify and sync it, and tell the sender.

    This needs no cluster and no settings. It replaces nothing: if the destination has other files,
    choose another with -o. If you interrupt it, the same command resumes.

    \b
    Examples:
      p2p-cluster receive 'p2p+send://...'
      p2p-cluster receive 'p2p+send://...' -o Downloads/
    """,
)
@click.argument("token", nargs=-1, required=True, metavar="TOKEN")
@output_option(streams=False)
@click.option(
    "--exclude",
    multiple=True,
    metavar="PATTERN",
    callback=checked(compile_patterns),
    help="Leave out matching files of a directory. The sender is told. Repeatable.",
)
@click.option("--down", type=RATE, metavar="RATE", help="Download limit: 12M, 50MiB/s, 100Mbit.")
@time_option(
    "--timeout",
    f"Fail after this long without progress. Default: {PeerLimits().stall_timeout_s:g}s.",
)
@json_option
def receive(
    token: tuple[str, ...],
    output: str | None,
    exclude: tuple[str, ...],
    down: int | None,
    timeout_s: float | None,
    as_json: bool,
) -> None:
    text = " ".join(token)  # a mail program may have broken the line
    try:
        send_token.parse(text)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    for name in "tracker_raft.client", "peer.transfer.announce":  # they speak of trackers
        logging.getLogger(name).setLevel(logging.ERROR)
    arguments.hide(token[-1].rpartition("/")[2])
    try:
        with stopped_by_signals(), ProgressDisplay("receiving", as_json) as show:
            got = receiver.receive(
                text,
                output,
                exclude=exclude,
                down_bytes_s=down,
                progress=show,
                stall_timeout_s=timeout_s,
            )
    except KeyboardInterrupt:
        echo("stopped; repeat the command to continue", err=True)
        raise
    if as_json:
        emit_json({"event": "received", **got.to_dict()})
        return
    resumed = f", {size(got.bytes_resumed)} of it was here" if got.bytes_resumed else ""
    echo(f"{got.path}: {size(got.bytes)} in {got.seconds:.2f} s, verified and synced{resumed}")
