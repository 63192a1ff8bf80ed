"""The Hugging Face mirror on the command line: the options of ``agent``, and ``hf-cache``."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from peer.gateways.cli.options import gateway_address, opened_names
from peer.gateways.hub.options import DEFAULT_BIND, MirrorOptions
from tracker_raft.config import Address, is_loopback
from tracker_raft.errors import BadRequest
from tracker_raft.origins.protocol.placed_repos import from_browser
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system.streams import as_text


def mirror_options[Function: Callable[..., Any]](function: Function) -> Function:
    """Add the options ``--hf`` and ``--hf-names`` to a command. :func:`mirror_meant` reads their
    values."""
    function = click.option(
        "--hf-names",
        multiple=True,
        callback=opened_names,
        metavar="PREFIX",
        help="Let everybody who reaches the mirror read names with this prefix, such as models/. "
        "Default: only this user. Repeatable.",
    )(function)
    return click.option(
        "--hf",
        is_flag=False,
        flag_value=str(DEFAULT_BIND),
        callback=gateway_address,
        metavar="[HOST:PORT]",
        help=f"Mirror the Hugging Face Hub, so that all hosts together download each file once. "
        f"Programs need the HF_ENDPOINT that is printed. Default address: {DEFAULT_BIND}.",
    )(function)


def mirror_meant(hf: Address | None, hf_names: list[str]) -> MirrorOptions | None:
    if hf is None and hf_names:
        raise click.UsageError("--hf-names needs --hf")
    return None if hf is None else MirrorOptions(hf, hf_names)


@click.command(
    "hf-cache",
    short_help="Hard-link a repository into the Hugging Face cache.",
    help="""\
    Fetch REPOSITORY through the mirror of this user ('agent --hf'), and put it into the Hugging
    Face cache as hard links to the agent's store. The files then take disk space once. This also
    works for files over 50 GB, which the Hub's clients refuse to take from a mirror. The command
    prints the snapshot directory.

    REPOSITORY is [hf://][datasets/]ORG/NAME[@REVISION][/PATH], or a name of the cluster.

    \b
    Examples:
      p2p-cluster hf-cache hf://org/model --exclude '*.bin'
      p2p-cluster hf-cache models/a@stable
    """,
)
@click.argument("repository")
@click.option(
    "--include", multiple=True, metavar="PATTERN", help="Hard-link only matching files. Repeatable."
)
@click.option(
    "--exclude", multiple=True, metavar="PATTERN", help="Skip matching files. Repeatable."
)
@click.option(
    "--cache-dir",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="DIR",
    help="The cache, on the store's file system. Default: HF_HUB_CACHE, else 'hub' in HF_HOME.",
)
@click.option(
    "--hf",
    callback=gateway_address,
    metavar="HOST:PORT",
    help=f"The mirror's address. Default: HF_ENDPOINT if that is on loopback, else {DEFAULT_BIND}.",
)
def hf_cache(
    repository: str,
    include: tuple[str, ...],
    exclude: tuple[str, ...],
    cache_dir: Path | None,
    hf: Address | None,
) -> None:
    # Imported here: they load libraries that other commands do not need.
    from peer.fleet.store.local.places import Kind, record
    from peer.gateways.hub.cache import default_cache, link_snapshot
    from peer.origins.credentials import hub_credentials
    from peer.origins.hub import HubPath

    text = from_browser(as_text(repository))
    if text.startswith("models/") and text.partition("@")[0].count("/") == 1:
        text = f"models/{text}"  # the first segment of a name, not the kind of a repository
    cache_dir = cache_dir or default_cache()
    record(Kind.HUB_CACHE, cache_dir)
    snapshot = link_snapshot(
        HubPath.parse(f"hf://{text.removeprefix('hf://')}"),
        cache_dir,
        hf or _mirror_of_environment(),
        hub_credentials(),
        include=include,
        exclude=exclude,
        on_file=lambda path: echo(f"linked {path}", err=True),
    )
    echo(str(snapshot))


def _mirror_of_environment() -> Address:
    try:
        named = Address.parse(os.environ.get("HF_ENDPOINT", "").removeprefix("http://").rstrip("/"))
    except BadRequest:
        return DEFAULT_BIND
    return named if is_loopback(named.host) else DEFAULT_BIND
