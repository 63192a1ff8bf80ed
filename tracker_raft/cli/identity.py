"""The command ``identity``: gives a running cluster an identity."""

from __future__ import annotations

import click

from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import time_option
from tracker_raft.client.calls.enable_identity import INTRODUCTION_S
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.protocol.access import IdentityMode
from tracker_raft.settings import NO_IDENTITY
from tracker_raft.support.output.printing import echo

STEPS = (IdentityMode.OFFERED.value, IdentityMode.REQUIRED.value)


@click.command(
    short_help="Give a running cluster an identity.",
    help="""\
    Give an identity to a cluster that was started without one, while it runs.

    First run 'identity offered': each tracker gets a certificate, and clients connect with or
    without one. Then let everybody join, with 'invite' and 'join'. Finally run 'identity required':
    the trackers then refuse clients without a certificate.

    Do this while you still trust the network. Without an identity, everybody has full access.

    \b
    Examples:
      p2p-cluster identity offered --trackers 10.0.0.1:7000
      p2p-cluster identity required --trackers 10.0.0.1:7000
    """,
)
@click.argument("step", type=click.Choice(STEPS))
@click.option(
    "--force", is_flag=True, help="With 'required': cut off the clients that have not joined."
)
@time_option(
    "--timeout",
    "How long to wait for the trackers. Repeat the command to continue.",
    default=INTRODUCTION_S,
    least_s=1,
)
@trackers_option
def identity(step: str, force: bool, timeout_s: float, trackers: str | None) -> None:
    settings = cluster_meant(trackers).but(identity=NO_IDENTITY)
    with TrackerClient(settings=settings) as client:
        if step == IdentityMode.OFFERED:
            client.offer_identity(deadline_s=timeout_s, progress=echo)
            echo("clients are accepted with and without a certificate. Next, let them join:")
            echo("'invite' on the machine of a tracker prints a token for 'join'")
        else:
            client.require_identity(force=force, deadline_s=timeout_s)
            echo("only clients with a certificate are accepted from now on")
