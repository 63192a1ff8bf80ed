"""Tells the publisher which old versions the retention policy has dropped for a new one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import VERSIONS_KEPT_MAX
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.printing import echo
from tracker_raft.support.output.units import first_few

ASK_S = 2.0
"""The time limit for asking the trackers about dropped versions, so that silent trackers delay the
command little."""


@contextmanager
def announcing_dropped(client: TrackerClient, name: str) -> Iterator[None]:
    """Print the versions of ``name`` that the trackers kept before the block, but not after it."""
    before = None if "@" in name else _kept(client, name)  # NAME@vN publishes no new version
    yield
    if not before or (after := _kept(client, name)) is None:
        return
    if dropped := [one for one in before if one not in after]:
        count = "1 old version" if len(dropped) == 1 else f"{len(dropped)} old versions"
        echo(
            f"the trackers dropped {count}: {first_few(dropped)}. Tagged versions stay; "
            f"{quoted_command('retention')} shows the policy",
            err=True,
        )


def announce_retention(client: TrackerClient, records: Sequence[FileRecord]) -> None:
    """Print the names of a batch that have had more versions than the trackers keep. Listing the
    dropped versions would take two calls for each name."""
    try:
        kept = client.retention(deadline_s=ASK_S).versions_kept or VERSIONS_KEPT_MAX
    except P2PError:
        return
    if names := [record.name for record in records if record.version > kept]:
        newest = "the newest version" if kept == 1 else f"the newest {kept} versions"
        echo(
            f"the trackers keep only {newest} of {first_few(names)}, and drop older ones. Tagged "
            f"versions stay; {quoted_command('retention')} shows the policy",
            err=True,
        )


def _kept(client: TrackerClient, name: str) -> list[str] | None:
    """Return the versions of ``name`` that the trackers keep, or None if the name is new or they do
    not answer."""
    try:
        return [record.versioned for record in client.versions(name, deadline_s=ASK_S)]
    except P2PError:
        return None
