"""The commands that move files, ``share`` and ``get``, and ``downloads``, which lists running
ones."""

from __future__ import annotations

import os
from contextlib import nullcontext
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click

from peer.cli import status_files
from peer.cli.checks import (
    check_name_or_id,
    check_path_names_it,
    check_shared_name,
    checked,
)
from peer.cli.display import ProgressDisplay, print_fetched, progress
from peer.cli.dropped_versions import announce_retention, announcing_dropped
from peer.cli.options import (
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
from peer.cli.publishing import meta_option, print_listing, selection_options
from peer.cli.served import ServedContents
from peer.cli.status_files import StatusFile
from peer.content.file_filter import PATTERNS_MAX, compile_patterns, patterns_of
from peer.files.destination import partials_of_others
from peer.files.listing import list_path
from peer.files.partial import is_held
from peer.files.scan import share_name
from peer.files.selection import Selection
from peer.files.shareable import check_each
from peer.node import Peer
from peer.progress import Progress
from peer.transfer.announce.publishing import Shared
from peer.transfer.download.downloader import Download
from tracker_raft.cli.common import (
    downloads_dir,
    emit_json,
    given_path,
    json_option,
    prefix_argument,
)
from tracker_raft.cli.selection import trackers_option
from tracker_raft.client.shortfalls import unserved
from tracker_raft.client.trust.decision import KEY_CHARS_MIN
from tracker_raft.errors import BadRequest, Conflict, P2PError
from tracker_raft.protocol.commands import BATCH_FILES_MAX, FileRecord, check_tag
from tracker_raft.protocol.meta import Metadata
from tracker_raft.protocol.signatures import Signature
from tracker_raft.support.output.printing import echo, print_table
from tracker_raft.support.output.units import duration, size
from tracker_raft.support.system.stopping import stopped_by_signals
from tracker_raft.support.system.user_dirs import user_state

LEAVING_S = 0.5
"""The time limit for asking the trackers whether other peers have a copy, when ``share`` stops."""

# -- share ----------------------------------------------------------------------------------------


@click.command(
    short_help="Serve a file or directory from this process.",
    help="""\
    Publish PATH, a file or a directory, and serve it until Ctrl-C.

    Use 'share' to hand files over now, without agents. Use 'push' if the files must stay available
    after this command ends, and 'publish' if they are already at a URL.

    If a file changes, the command stops serving it. It fails when nothing is left to serve.

    \b
    Examples:
      p2p-cluster share model.bin --name models/a
      p2p-cluster share ./dataset --listen 0.0.0.0:7100 --advertise 10.0.0.5 --insecure
      p2p-cluster share ./project --exclude .venv --dry-run
      p2p-cluster share release.tar --copies 3
      p2p-cluster share old.bin --name models/a@v1
      p2p-cluster share ./checkpoints --each --prefix models/a/
    """,
)
@click.argument("path", type=given_path)
@click.option(
    "--name",
    metavar="NAME",
    callback=checked(check_shared_name),
    help="Name to publish. Default: the last part of PATH. NAME@vN or NAME@TAG serves that "
    "version again, if PATH has the same files.",
)
@click.option("--replace", is_flag=True, help="Publish a new version if NAME already exists.")
@click.option(
    "--tag", metavar="TAG", callback=checked(check_tag), help="Move this tag to the version."
)
@meta_option
@click.option(
    "--follow-links", is_flag=True, help="Share the targets of links instead of the links."
)
@selection_options
@click.option("--rehash", is_flag=True, help="Hash every file again, ignoring the hash cache.")
@click.option(
    "--copies",
    type=click.IntRange(1, 200),
    metavar="K",
    help="Exit once K other peers serve a complete copy, as agents and 'get --seed' do.",
)
@click.option(
    "--each",
    is_flag=True,
    help="Publish each file of the directory under its own name, all or none.",
)
@click.option(
    "--prefix",
    default="",
    callback=prefix_argument,
    metavar="PREFIX",
    help="With --each: prefix of the names, before the paths inside the directory.",
)
@peer_options
@trackers_option
@json_option
def share(
    path: Path,
    name: str | None,
    each: bool,
    prefix: str,
    replace: bool,
    tag: str | None,
    meta: Metadata,
    follow_links: bool,
    include: tuple[str, ...],
    exclude: tuple[str, ...],
    dry_run: bool,
    rehash: bool,
    copies: int | None,
    trackers: str | None,
    as_json: bool,
    **settings: Any,
) -> None:
    _check_each(path, name, each, prefix, copies)
    if each and tag is not None:
        raise click.UsageError("--each publishes many files; --tag is for a single one")
    if dry_run:
        listing = list_path(path, follow_links, Selection(include, exclude))
        if each:
            check_each(prefix, listing.kind, listing.files, listing.links)
            listing.directories.clear()
        print_listing(listing, as_json, prefix)
        return
    served = ServedContents(BATCH_FILES_MAX + 1)  # until the number of shared files is known
    with stopped_by_signals(), make_peer(trackers, **settings) as peer:
        with (
            announcing_dropped(peer.client, name or share_name(path))
            if replace and not each
            else nullcontext(),
            progress(f"hashing {path}", quiet=as_json) as update,
        ):
            options: dict[str, Any] = {
                "replace": replace,
                "meta": meta or None,
                "follow_links": follow_links,
                "include": include,
                "exclude": exclude,
                "rehash": rehash,
                "progress": lambda done, total: update(
                    done, total, "" if done < total else "publishing"
                ),
                "on_withdrawn": served.withdrawn,
            }
            try:
                if each:
                    shared = peer.share_each(path, prefix, **options)
                else:
                    shared = [peer.share(path, name, tag=tag, **options)]
            except Conflict as error:
                if name is not None and "@" in name:
                    raise
                # The message of the tracker is for every client; this command can name its option.
                raise Conflict(f"{error} (share --replace)") from error
        if replace and each:
            announce_retention(peer.client, [one.record for one in shared])
        served.expect(len(shared))
        try:
            _print_shared(shared, peer.id, as_json, each=each)
            if copies is None:
                served.wait()
            else:
                peer.wait_for_copies(shared[0].record.content, copies, stop=served.wait)
                _print_copies(copies, as_json)
        except KeyboardInterrupt:
            if not as_json:
                echo("stopping")
            _warn_of_only_copies(peer, [one.record for one in shared])


def _warn_of_only_copies(peer: Peer, records: list[FileRecord]) -> None:
    contents = (one.content for one in records)
    try:
        alone = unserved(peer.trackers, contents, besides=peer.id, deadline_s=LEAVING_S)
    except P2PError:
        return  # trackers that do not answer must not delay the end
    if names := [one.versioned for one in records if one.content in alone]:
        more = f" and {len(names) - 1} more" if len(names) > 1 else ""
        echo(
            f"warning: this was the only copy of {names[0]}{more}, which nobody can fetch now. "
            f"Use 'p2p-cluster push' to leave copies with agents",
            err=True,
        )


def _check_each(path: Path, name: str | None, each: bool, prefix: str, copies: int | None) -> None:
    """Raise :class:`click.UsageError` if the arguments of ``share`` conflict with ``--each``, or
    need it."""
    if not each:
        if prefix:
            raise click.UsageError("--prefix needs --each; --name names a single PATH")
        check_path_names_it(path, name)
    elif name is not None or copies is not None:
        other = "--copies" if name is None else "--name"
        raise click.UsageError(f"--each publishes many files; {other} is for a single one")
    elif path.exists() and not path.is_dir():
        raise click.UsageError(
            f"{path} is not a directory; --each publishes the files of a directory"
        )


def _print_shared(all_shared: list[Shared], peer: str, as_json: bool, *, each: bool) -> None:
    for shared in all_shared:
        if as_json:
            place = {"path": shared.path, "address": shared.address, "peer": peer}
            emit_json({**shared.record.to_dict(), **place})
        elif each:
            echo(f"{shared.record.versioned}  {size(shared.record.size)}")
        else:
            echo(f"name     {shared.record.versioned}")
            echo(f"content  {shared.content}")
            echo(f"size     {size(shared.record.size)}")
            if signature := shared.record.signature:
                echo(f"signed   by key {Signature.parse(signature).signer[:KEY_CHARS_MIN]}")
    if as_json:
        return
    echo(f"address  {all_shared[0].address}")
    echo("serving; Ctrl-C stops")


def _print_copies(copies: int, as_json: bool) -> None:
    if as_json:
        emit_json({"event": "copied", "copies": copies})
    else:
        echo(f"{copies} other {'peer has' if copies == 1 else 'peers have'} all of it")


# -- get ------------------------------------------------------------------------------------------


@click.command(
    short_help="Fetch a file or a directory.",
    help="""\
    Fetch NAME, NAME@vN, NAME@TAG or a content id from all peers that have it. The 16 digits that
    'ls' prints are enough for an id.

    Every piece is verified, and the destination appears only when it is complete. An interrupted
    fetch resumes where it stopped. If an agent runs on this machine, it fetches each version once
    for all your programs, and its stored versions need no tracker.

    \b
    Examples:
      p2p-cluster get models/a
      p2p-cluster get models/a@v2 -o model.bin --update
      p2p-cluster get data/set --include 'train/*.csv' --seed
    """,
)
@click.argument("name_or_id", metavar="NAME|ID", callback=checked(check_name_or_id))
@output_option
@click.option(
    "--update",
    is_flag=True,
    help="Replace the destination, and delete files that the version lacks. With --include, only "
    "matching files change.",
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
    help="Read the files back and hash them, also with --link. Damaged files are fetched again.",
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
def get(
    name_or_id: str,
    output: str | None,
    update: bool,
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
    served, started = ServedContents(), list[Download]()
    place = status_files.place_of(name_or_id, output)
    with (
        stopped_by_signals(),
        make_peer(trackers, **settings) as peer,
        StatusFile(downloads_dir(), name_or_id, place) as status,
    ):
        try:
            with naming_timeout(), ProgressDisplay(name_or_id, as_json) as show:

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
        for left in partials_of_others(fetched.path, fetched.content):
            if os.access(left, os.R_OK) and not is_held(left):
                echo(
                    f"{left}: left by an interrupted fetch of another version; you can delete it",
                    err=True,
                )
        if seed:
            _seed(served, status, as_json)
            if fetched.record is not None:
                _warn_of_only_copies(peer, [fetched.record])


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
    kept = [one.store.what_is_kept() for one in started if one.store is not None]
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
