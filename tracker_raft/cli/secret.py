"""The commands ``new-secret`` and ``show-secret``."""

from __future__ import annotations

from pathlib import Path

import click

from tracker_raft.cli.common import emit_json, given_path, json_option
from tracker_raft.identity import secret
from tracker_raft.support.output.printing import echo


@click.command(
    "new-secret",
    short_help="Print the secret for a new cluster.",
    help="""\
    Print the secret for a new cluster with identity. No tracker has to run.

    Start each tracker with this secret and the same --member list, in any order. The secret is a
    master key: whoever has it can act as any member, until 'rotate-ca --now' has replaced it.

    \b
    Examples:
      (umask 077; p2p-cluster new-secret > cluster.secret)
    """,
)
@json_option
def new_secret(as_json: bool) -> None:
    _print(secret.new_secret(), as_json)


@click.command(
    "show-secret",
    short_help="Print the present secret of a cluster.",
    help="""\
    Print the present secret of a cluster with identity, however it was founded.

    Run this on a tracker's machine, as its user. The tracker need not be running. After
    'rotate-ca', a tracker with an empty directory needs the new secret; the others go on with the
    old one. Whoever has the secret can act as any member of the cluster.

    \b
    Examples:
      (umask 077; p2p-cluster show-secret --data-dir /var/lib/p2p/n1 > cluster.secret)
    """,
)
@click.option(
    "--data-dir",
    required=True,
    type=given_path,
    metavar="DIR",
    help="Data directory of a tracker, or of a cluster of 'up'.",
)
@json_option
def show_secret(data_dir: Path, as_json: bool) -> None:
    # Imported here: it loads all of cryptography, which most commands do not need.
    from tracker_raft.admin.backup.authorities import secret_of

    _print(secret_of(data_dir), as_json)


def _print(text: str, as_json: bool) -> None:
    if as_json:
        emit_json({"secret": text})
    else:
        echo(text)
