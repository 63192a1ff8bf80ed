"""The command ``share``, which serves files from its own process."""

from __future__ import annotations

from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any

import click

from peer.cli.checks import (
    check_path_names_it,
    check_shared_name,
    checked,
)
from peer.cli.display import progress
from peer.cli.dropped_versions import ASK_S, announce_retention, announcing_dropped
from peer.cli.options import (
    make_peer,
    peer_options,
)
from peer.cli.publishing import meta_option, print_listing, selection_options
from peer.cli.served import ServedContents, warn_of_only_copies
from peer.content.file_filter import compile_patterns
from peer.files.source.offered import list_path
from peer.files.source.scan import share_name
from peer.files.source.selection import Selection
from peer.files.source.shareable import check_each
from peer.peer import Peer
from peer.sharing.version_publisher import NotWatchable, WouldReveal
from peer.transfer.announce.publishing import Shared
from peer.transfer.announce.sources import WouldEmpty
from tracker_raft.cli.common import (
    emit_json,
    given_path,
    json_option,
    prefix_argument,
)
from tracker_raft.cli.selection import trackers_option
from tracker_raft.cli.value_types import VersionNumber
from tracker_raft.client.trust.decision import KEY_CHARS_MIN
from tracker_raft.errors import Conflict, Contended, P2PError
from tracker_raft.protocol.batches import BATCH_FILES_MAX
from tracker_raft.protocol.fields import check_tag
from tracker_raft.protocol.meta import Metadata
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import Signature
from tracker_raft.support.output.printing import echo
from tracker_raft.support.output.units import size
from tracker_raft.support.system import outputs
from tracker_raft.support.system.stopping import stopped_by_signals

WATCH_CURE = (
    "Your files are unchanged. If somebody else has taken the name, share them under another name, "
    "or look at it with 'p2p-cluster ls' before you take it back with --replace"
)


@click.command(
    short_help="Serve a file or directory from this process.",
    help="""\
    Publish PATH, a file or a directory, and serve it until Ctrl-C.

    Others fetch it with 'get' or 'follow'. To keep it available after this command ends, run
    'follow NAME --seed' on a machine that stays on.

    If a file changes, the command stops serving it. It fails when nothing is left to serve. With
    --watch, it publishes a new version instead, once all files have settled. Use --live for a
    folder in which people work: there, no file waits for another, and logs arrive while they grow.

    Keys of a cluster and .git are left out. Credentials such as .env are refused, or left out with
    --watch and --live. To publish such an entry, name it: --include '*' --include .env.

    In a fleet, use 'push' to leave the files with agents, and 'publish' if they are already at a
    URL. --watch refuses a name that was pushed or placed. Agents count for --copies.

    \b
    Examples:
      p2p-cluster share model.bin --name models/a
      p2p-cluster share model.bin --name models/a --expect 1
      p2p-cluster share ./reports --name team/reports --watch
      p2p-cluster share ./results --name team/results --live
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
    "--expect",
    type=VersionNumber(),
    metavar="N",
    help="Fail unless the tag, or else the name, is at version N; 0: at none. Implies --replace.",
)
@click.option(
    "--watch",
    is_flag=True,
    help="Publish a new version whenever edits have settled. Leaves out the swap and lock files "
    "of editors, and fails once somebody else publishes NAME. Needs no --replace to go on after "
    "an ended --watch of this machine with the same PATH and patterns.",
)
@click.option(
    "--live",
    is_flag=True,
    help="As --watch, for files that do not depend on each other. Publishes each file once it has "
    "settled, and growing logs every 30 s. A file that is in use or unreadable keeps its last "
    "entry. Colleagues get the files one by one, so use --watch if they must fit together.",
)
@click.option(
    "--log",
    "logs",
    multiple=True,
    metavar="PATTERN",
    callback=checked(compile_patterns),
    help="With --watch or --live: publish matching files even while a program has them open, as "
    "*.log, *.out, *.err and TensorBoard's event files are. Repeatable.",
)
@click.option(
    "--allow-empty",
    is_flag=True,
    help="Let a directory without files replace a version that has some.",
)
@click.option(
    "--tag", metavar="TAG", callback=checked(check_tag), help="Move this tag to the version."
)
@meta_option
@click.option(
    "--follow-links", is_flag=True, help="Share the targets of symlinks, not the symlinks."
)
@selection_options
@click.option("--rehash", is_flag=True, help="Hash every file again, ignoring the hash cache.")
@click.option(
    "--copies",
    type=click.IntRange(1, 200),
    metavar="K",
    help="Exit once K other peers serve a complete copy, as 'get --seed' does.",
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
    expect: int | None,
    watch: bool,
    live: bool,
    logs: tuple[str, ...],
    allow_empty: bool,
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
    if each and expect is not None:
        raise click.UsageError("--each publishes many files; --expect is for a single one")
    if expect is not None and name is not None and "@" in name:
        raise click.UsageError("--expect is for a new version; give a --name without '@'")
    replace |= expect is not None
    watch |= live
    if watch and (each or copies is not None):
        both = f"{'--live' if live else '--watch'} and {'--each' if each else '--copies'}"
        raise click.UsageError(f"{both} cannot be combined")
    if logs and not watch:
        raise click.UsageError("--log needs --watch or --live")
    if each and allow_empty:
        raise click.UsageError("--each needs files; --allow-empty is for a single name")
    if dry_run:
        selection = Selection(include, exclude)
        if watch:
            from peer.sharing.live.policy import live_listing  # few commands need them
            from peer.sharing.watcher import watched_selection

            selection = watched_selection(path, selection, is_live=live)
        listing = (live_listing if live else list_path)(path, follow_links, selection)
        if each:
            check_each(prefix, listing.kind, listing.files, listing.links)
            listing.directories.clear()
        print_listing(listing, as_json, prefix)
        return
    if copies is None:  # otherwise it ends by itself, so its output is a result
        outputs.serve(as_json=as_json)
    served = ServedContents(BATCH_FILES_MAX + 1)  # until the number of shared files is known
    if watch:
        served = ServedContents(cure=WATCH_CURE)
    with stopped_by_signals(), make_peer(Peer, trackers, **settings) as peer:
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
            if watch:
                on_published = partial(_print_version, as_json)
                options |= {"watch": True, "live": live, "logs": logs, "on_published": on_published}
            try:
                if each:
                    shared = peer.share_each(path, prefix, **options)
                else:
                    options |= {"tag": tag, "expect": expect, "allow_empty": allow_empty}
                    shared = [peer.share(path, name, **options)]
            except Conflict as error:
                has_remedy = isinstance(error, NotWatchable | WouldReveal | WouldEmpty | Contended)
                if has_remedy or expect is not None or "@" in (name or ""):
                    raise
                # The message of the tracker is for every client; this command can name its option.
                whose = "" if each else _if_anothers(peer, name or share_name(path))
                raise Conflict(f"{error} (share --replace){whose}") from error
        if replace and each:
            announce_retention(peer.client, [one.record for one in shared])
        served.expect(len(shared))
        try:
            _print_shared(shared, peer.id, as_json, each=each, watch=watch)
            if copies is None:
                served.wait()
            else:
                peer.wait_for_copies(shared[0].record.content, copies, stop=served.wait)
                _print_copies(copies, as_json)
        except KeyboardInterrupt:
            if not as_json:
                echo("stopping")
            warn_of_only_copies(peer, [one.record for one in shared], is_watched=watch)
            if copies is not None:  # a script must not go on as if the copies existed
                raise


def _if_anothers(peer: Peer, name: str) -> str:
    """Return a sentence to append to a conflict if another user has published ``name``."""
    with suppress(P2PError):
        publisher, own = peer.client.lookup(name, deadline_s=ASK_S).publisher, peer.client.identity
        if publisher and own is not None and publisher != own.principal.name:
            return f". That takes the name from {publisher}, so you may want another --name"
    return ""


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


def _print_shared(
    all_shared: list[Shared], peer: str, as_json: bool, *, each: bool, watch: bool
) -> None:
    for shared in all_shared:
        if as_json:
            place = {"path": shared.path, "address": shared.address, "peer": peer}
            emit_json({**shared.record.to_dict(), **place, "left_out": shared.left_out})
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
    echo(f"serving{', and watching for edits' if watch else ''}; Ctrl-C stops")


def _print_version(as_json: bool, record: FileRecord) -> None:
    if as_json:
        emit_json({"event": "published", **record.to_dict()})
    else:
        echo(f"published {record.versioned}, {size(record.size)}")


def _print_copies(copies: int, as_json: bool) -> None:
    if as_json:
        emit_json({"event": "copied", "copies": copies})
    else:
        echo(f"{copies} other {'peer has' if copies == 1 else 'peers have'} all of it")
