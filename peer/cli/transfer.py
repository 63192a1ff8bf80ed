"""The command ``get``, and ``downloads``, which lists the running ones."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import asdict
from typing import Any

import click

from peer.assembly.fetching_peer import FetchingPeer, parts_of
from peer.cli import status_files
from peer.cli.checks import (
    check_name_or_id,
    checked,
)
from peer.cli.display import ProgressDisplay, longest_wait_s, print_fetched
from peer.cli.options import (
    STANDARD_OUTPUT,
    agent_option,
    deadline_option,
    freshness_options,
    make_peer,
    naming_timeout,
    output_option,
    peer_options,
    signed_by_option,
    timeout_option,
)
from peer.cli.served import ServedContents, warn_of_only_copies
from peer.cli.status_files import StatusFile
from peer.content.file_filter import PATTERNS_MAX, compile_patterns, patterns_of
from peer.progress import Progress
from peer.transfer.download.downloader import Download
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, until
from tracker_raft.cli.common import (
    downloads_dir,
    emit_json,
    json_option,
)
from tracker_raft.cli.selection import trackers_option
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.support.output.printing import echo, print_table
from tracker_raft.support.output.units import duration, size
from tracker_raft.support.system import outputs
from tracker_raft.support.system.stopping import stopped_by_signals
from tracker_raft.support.system.user_dirs import user_state

SEED_CURE = "To serve them again, repeat the command with --update, which sets your edits aside"

# -- get ------------------------------------------------------------------------------------------


def _explaining_paths(command: Callable[..., None]) -> Callable[..., None]:
    """Check the argument of ``get``. If it is invalid or unknown because it is a folder with a path
    behind it, let the error show the right command. That needs the other options."""

    @functools.wraps(command)
    def run(**given: Any) -> None:
        error: NotFound | click.UsageError
        try:
            check_name_or_id(given["name_or_id"])
        except BadRequest as invalid:
            error = click.BadParameter(str(invalid), param_hint="'NAME|ID'")
        else:
            try:
                return command(**given)
            except NotFound as missing:
                error = missing
        if "/" in given["name_or_id"] and "://" not in given["name_or_id"]:
            from peer.cli.path_hints import explain_get  # only this error needs it

            explain_get(error, given)
        raise error

    return run


@click.command(
    short_help="Fetch a file or a directory.",
    help="""\
    Fetch NAME, NAME@vN, NAME@TAG or a content id from all peers that have it. The 16 digits that
    'ls' prints are enough for an id.

    Every piece is verified, and the destination appears only when it is complete. An interrupted
    fetch resumes where it stopped.

    In a fleet, the agent of this machine fetches each version once for all your programs, and its
    stored versions need no tracker.

    \b
    Examples:
      p2p-cluster get models/a
      p2p-cluster get models/a@v2 -o model.bin --update
      p2p-cluster get data/set --include 'train/*.csv'
      p2p-cluster get data/set --include /README -o -
    """,
)
@click.argument("name_or_id", metavar="NAME|ID", callback=checked())
@output_option(streams=True)
@click.option(
    "--update",
    is_flag=True,
    help="Bring an older copy up to date. In a folder, your own files stay. Your edits are renamed "
    "to NAME.kept. A single file that no fetch has written is replaced. With --include, only "
    "matching files change.",
)
@click.option(
    "--delete",
    is_flag=True,
    help="Update any folder, and make it equal to the version: overwrite your edits, and delete "
    "all that the version lacks.",
)
@click.option(
    "--include",
    multiple=True,
    metavar="PATTERN",
    help="Fetch only matching files of a directory: '*.bin', 'train/**'. Repeatable.",
)
@click.option(
    "--exclude",
    multiple=True,
    metavar="PATTERN",
    help="Leave out matching files of a directory. Repeatable.",
)
@signed_by_option
@freshness_options
@agent_option
@click.option(
    "--link",
    is_flag=True,
    help="Make hard links to the store of this machine's agent. The files are read-only.",
)
@click.option(
    "--verify",
    is_flag=True,
    help="Read and hash every file, also with --update or --link. Damaged files are fetched again.",
)
@click.option("--sequential", is_flag=True, help="Fetch the pieces in order.")
@click.option("--seed", is_flag=True, help="Serve the files afterwards, until Ctrl-C.")
@timeout_option("Fail")
@deadline_option
@click.option(
    "--durable", is_flag=True, help="Sync the files to disk first, even if they replace nothing."
)
@peer_options
@trackers_option
@json_option
@_explaining_paths
def get(
    name_or_id: str,
    output: str | None,
    update: bool,
    delete: bool,
    include: tuple[str, ...],
    exclude: tuple[str, ...],
    signed_by: tuple[str, ...],
    fresh: bool,
    offline: bool | None,
    link: bool,
    verify: bool,
    sequential: bool,
    seed: bool,
    timeout_s: float | None,
    deadline_s: float | None,
    durable: bool,
    trackers: str | None,
    as_json: bool,
    **settings: Any,
) -> None:
    _check_patterns("--include", include, seed)
    _check_patterns("--exclude", exclude, seed)
    wait_s = longest_wait_s(timeout_s, deadline_s)
    if output == STANDARD_OUTPUT:
        from peer.cli import piping  # most fetches write files

        of_paths = {"--update": update, "--link": link, "--seed": seed, "--durable": durable}
        piping.refuse_options({"--json": as_json, "--delete": delete, **of_paths})
        with stopped_by_signals(), make_peer(FetchingPeer, trackers, **settings) as peer:
            request = FetchRequest(
                name_or_id,
                DownloadOptions(patterns_of(include, exclude), until_s=until(deadline_s)),
                signed_by=signed_by,
                stall_timeout_s=timeout_s,
                fresh=fresh,
                offline=parts_of(peer).fetcher.sources.asks_no_tracker(fresh, offline),
                moves_on=True,
            )
            piping.pipe(peer, request, wait_s)
        return
    if seed:
        outputs.serve(as_json=as_json)
    served, started = ServedContents(cure=SEED_CURE), list[Download]()
    place = status_files.place_of(name_or_id, output)
    with (
        stopped_by_signals(),
        make_peer(FetchingPeer, trackers, **settings) as peer,
        StatusFile(downloads_dir(), name_or_id, place) as status,
    ):
        try:
            with naming_timeout(), ProgressDisplay(name_or_id, as_json, wait_s) as show:

                def report(moment: Progress) -> None:
                    status.update(moment)
                    show(moment)

                fetched = peer.fetch(
                    name_or_id,
                    output,
                    signed_by=signed_by,
                    fresh=fresh,
                    offline=offline,
                    include=patterns_of(include, exclude),
                    update=update,
                    delete=delete,
                    link=link,
                    verify=verify,
                    sequential=sequential,
                    seed=seed,
                    progress=report,
                    durable=durable,
                    stall_timeout_s=timeout_s,
                    deadline_s=deadline_s,
                    on_start=started.append,
                    on_withdrawn=served.withdrawn,
                )
        except KeyboardInterrupt:
            _print_kept(started)
            raise
        print_fetched(fetched, peer.id, as_json)
        if seed:
            _seed(served, status, as_json)
            if fetched.record is not None:
                warn_of_only_copies(peer, [fetched.record])


def _check_patterns(option: str, include: tuple[str, ...], seed: bool) -> None:
    if include and seed:
        raise click.UsageError(
            f"--seed needs all files, and {option} fetches only some; choose one"
        )
    try:
        compile_patterns(include[: PATTERNS_MAX + 1])
    except BadRequest as error:
        raise click.UsageError(f"{option}: {error}") from None


def _seed(served: ServedContents, status: StatusFile, as_json: bool) -> None:
    status.seeding()
    if not as_json:
        echo("serving; Ctrl-C stops")
    try:
        served.wait()
    except KeyboardInterrupt:
        if not as_json:
            echo("stopping")


def _print_kept(started: list[Download]) -> None:
    """Say how an interrupted ``get`` continues. ``started`` is empty if the agent was fetching."""
    kept = [one.store.what_is_kept() for one in started[-1:] if one.store is not None]
    for ending in [*filter(None, kept)] or ["; repeat the command to continue"]:
        echo(f"stopped{ending}", err=True)


# -- downloads ------------------------------------------------------------------------------------


@click.command(
    short_help="Show running downloads on this machine.",
    help="""\
    Show the downloads of this user on this machine, in all processes.

    \b
    Examples:
      p2p-cluster downloads
      p2p-cluster downloads --json
    """,
)
@json_option
def downloads(as_json: bool) -> None:
    state = user_state()
    found = [] if state is None else status_files.running(state / "downloads")
    if as_json:
        emit_json([asdict(status) for status in found])
        return
    rows = [
        (
            status.name,
            status.state,
            f"{size(status.bytes_done)} of {size(status.bytes_total)}"
            if status.bytes_total
            else "-",
            f"{size(status.rate_bytes_s)}/s",
            _time_left(status),
            str(status.peers),
            str(status.pid),
            status.path,
        )
        for status in found
    ]
    heads = "name", "state", "done", "rate", "left", "peers", "pid", "path"
    print_table(heads, rows, spare=("peers", "path", "pid", "rate", "state"))


def _time_left(status: status_files.Running) -> str:
    missing = status.bytes_total - status.bytes_done
    return duration(missing / status.rate_bytes_s) if missing > 0 and status.rate_bytes_s else "-"
