"""``p2p-cluster path``: where a version is on this host."""

from __future__ import annotations

import click

from peer.assembly.fetching_peer import FetchingPeer, parts_of
from peer.cli.checks import check_name_or_id, checked
from peer.cli.display import ProgressDisplay, longest_wait_s
from peer.cli.options import (
    deadline_option,
    freshness_options,
    naming_timeout,
    signed_by_option,
    timeout_option,
)
from peer.fetching.calls import request_for
from peer.fleet.fetching.locating import locate
from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system.stopping import stopped_by_signals


@click.command(
    short_help="Print the path of a version on this host.",
    help="""\
    Print the read-only path of NAME, NAME@vN, NAME@TAG or a content id. If the store lacks that
    version, this host's agent fetches it first. Nothing is copied.

    The path belongs to one version, so it does not change when a tag moves. The store may evict
    that version to make room, unless it is placed on this host or pinned ('store pin').

    A name that is placed on this host with --at-once means the version of its symlink. --fresh
    gives the tag's version.

    \b
    Examples:
      p2p-cluster path models/a@stable
      python serve.py --model "$(p2p-cluster path models/a@stable)"
    """,
)
@click.argument("name_or_id", metavar="NAME|ID", callback=checked(check_name_or_id))
@signed_by_option
@freshness_options
@timeout_option("Fail")
@deadline_option
@trackers_option
@json_option
def path(
    name_or_id: str,
    signed_by: tuple[str, ...],
    fresh: bool,
    offline: bool | None,
    timeout_s: float | None,
    deadline_s: float | None,
    trackers: str | None,
    as_json: bool,
) -> None:
    with (
        stopped_by_signals(),
        naming_timeout(),
        FetchingPeer(settings=cluster_meant(trackers)) as peer,
        ProgressDisplay(name_or_id, as_json, longest_wait_s(timeout_s, deadline_s)) as show,
    ):
        fetcher = parts_of(peer).fetcher
        request = request_for(fetcher.sources, name_or_id, signed_by, fresh, offline, deadline_s)
        found, resolved = locate(fetcher, request, timeout_s, None if as_json else show)
    if as_json:
        held_back = {} if resolved.tag_version is None else {"tag_version": resolved.tag_version}
        emit_json({"path": found, "content": found.name, **held_back})
    else:
        echo(found)
