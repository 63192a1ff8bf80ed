"""``p2p-cluster follow``: keep the newest version of a name."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

import click

from peer.assembly import preloading
from peer.assembly.fetching_peer import parts_of
from peer.cli.checks import checked
from peer.cli.display import ProgressDisplay, load_bar, print_fetched
from peer.cli.live_changes import LiveChanges
from peer.cli.options import (
    agent_option,
    freshness_options,
    make_peer,
    output_option,
    peer_options,
    signed_by_option,
    timeout_option,
)
from peer.cli.status_files import StatusFile, place_of
from peer.files.destination import NewerCopy
from peer.following import blocking
from peer.peer import Peer
from peer.progress import Progress
from peer.transfer.download.name_watch import check_followed
from tracker_raft.cli.common import check_no_path, downloads_dir, emit_json, error_text, json_option
from tracker_raft.cli.selection import settings_given, trackers_option
from tracker_raft.cli.value_types import time_option
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system import outputs
from tracker_raft.support.system.stopping import stopped_by_signals


@click.command(
    short_help="Fetch a name, and each new version of it.",
    help="""\
    Fetch NAME, then each new version as soon as it is published, until Ctrl-C. NAME@TAG follows
    the tag.

    Each version replaces PATH in one step, so readers find one whole version, except on some
    network volumes. A shell inside PATH may have to enter it again. Your own files there stay. If a
    version needs the path of such a file, the file is renamed with the suffix .kept. The copy of
    another name is replaced only if -o names that very path.

    You can work in a folder from 'share --live'. Its files are replaced one by one, and a file that
    nobody serves, or that your disk cannot take, holds up no other. Your edit of a file stays until
    the owner changes that file, and is then renamed with the suffix .kept. A file that you delete
    returns. The command also serves the unedited files, so others can fetch them while the owner is
    away. It never sends your edits or your own files.

    If NAME is not published yet, the command waits. Failed fetches are reported
    and retried. A removed NAME leaves PATH as it is. So does a restore of the trackers that has
    lost the version in PATH, until the next version or move of the tag. The command outlasts
    outages. It fails if PATH cannot be written, or if this machine does not trust a version.

    Without trackers, the command starts with the version that PATH has, and fails if there is none.

    In a fleet, it can also start with the version in this host's store. With --offline it stops
    after that version. If NAME is placed on this host with --at-once, the command follows the
    host's symlink; --fresh follows the tag.

    \b
    Examples:
      p2p-cluster follow models/a
      p2p-cluster follow models/a@stable
      p2p-cluster follow lab/notes -o notes --no-seed
      p2p-cluster follow models/a -o /srv/model.bin --seed
    """,
)
@click.argument("name", metavar="NAME[@TAG]", callback=checked(check_no_path, check_followed))
@output_option(streams=False)
@signed_by_option
@agent_option
@freshness_options
@click.option(
    "--link",
    is_flag=True,
    help="Make hard links to the store of this machine's agent. The files are read-only.",
)
@click.option(
    "--seed/--no-seed",
    default=None,
    help="Serve each version until the next one arrives, and fail if that is impossible; or serve "
    "none. Default: serve those of a live share, if possible.",
)
@timeout_option("Retry a fetch")
@time_option("--deadline", "Fail when no tracker answers for this long. Default: outlast outages.")
@peer_options
@trackers_option
@json_option
def follow(
    name: str,
    output: str | None,
    signed_by: tuple[str, ...],
    fresh: bool,
    offline: bool | None,
    link: bool,
    seed: bool | None,
    timeout_s: float | None,
    deadline_s: float | None,
    trackers: str | None,
    as_json: bool,
    **settings: Any,
) -> None:
    is_offline = settings_given().offline and not fresh if offline is None else offline
    if not is_offline:  # that ends by itself, so its output is a result
        outputs.serve(as_json=as_json)
        preloading.for_subscriber()
        load_bar()
    with (
        stopped_by_signals(),
        make_peer(Peer, trackers, **settings) as peer,
    ):
        bar = ExitStack()  # the bar and the row in `downloads`, only while a version arrives
        displays: list[Callable[[Progress], None]] = []

        failed, changes = list[str](), LiveChanges()

        def show(moment: Progress) -> None:
            if not displays:
                bar.callback(displays.clear)
                status = StatusFile(downloads_dir(), name, place_of(name, output))
                displays.append(bar.enter_context(status).update)
                displays.append(bar.enter_context(ProgressDisplay(name, as_json)))
            for display in displays:
                display(moment)

        def show_wait(here: FileRecord | None) -> None:
            if here is None and not as_json:
                echo(f"{name} is not published; waiting for it", err=True)
                from peer.cli.path_hints import hint_for  # most names are published

                if hint := hint_for(name, trackers):
                    echo(f"only a whole folder can be followed. {hint}", err=True)
            elif here is not None and not as_json:
                echo(f"{here.versioned} is here; waiting for the next version", err=True)

        def show_failure(record: FileRecord, error: P2PError) -> None:
            bar.close()
            if as_json:
                emit_json({"event": "failed", "name": record.versioned, "error": error.code})
            elif failed != [record.versioned] and not isinstance(error, NewerCopy):  # it is logged
                failed[:] = [record.versioned]
                echo(f"{record.versioned}: {error_text(error, 'follow')}; retrying", err=True)

        def show_version(record: FileRecord) -> None:
            bar.close()
            failed.clear()
            if as_json:
                emit_json({"event": "version", **record.to_wire()})

        def show_withdrawn(reason: str) -> None:
            if not as_json:
                echo(f"{name} is no longer served: {reason}", err=True)

        if not as_json:
            echo(f"following {name}; Ctrl-C stops", err=True)
        try:
            with bar:
                for fetched in blocking.follow(
                    name,
                    output,
                    peer=parts_of(peer),
                    client=peer.client,
                    signed_by=signed_by,
                    fresh=fresh,
                    offline=offline,
                    link=link,
                    seed=bool(seed),
                    serve_live=seed is None,
                    progress=show,
                    on_failed=show_failure,
                    on_wait=show_wait,
                    on_version=show_version,
                    on_withdrawn=show_withdrawn,
                    stall_timeout_s=timeout_s,
                    deadline_s=deadline_s,
                ):
                    manifest = parts_of(peer).fetcher.destinations.delivered(fetched)
                    if not as_json and (line := changes.line(fetched, manifest)):
                        echo(line)
                    else:
                        print_fetched(fetched, peer.id, as_json)
        except KeyboardInterrupt:
            if not as_json:
                echo("stopping", err=True)
