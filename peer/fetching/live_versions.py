"""Decides whether a fetch treats a version as live, and reports what it has left out."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from peer.files.live import Live
from peer.progress import Fetched
from peer.transfer.download.downloader import NoSource
from peer.transfer.download.request import FetchRequest
from tracker_raft.protocol.commands import parse_content_hex
from tracker_raft.support.output.units import first_few

WAIT_PART: Final = 1 / 2
"""A single fetch waits for this part of its time-out for the next version, before it does without
the files that nobody serves. A follower does not wait, because it tries again."""
NAMED_MAX: Final = 10


def live_for(request: FetchRequest, timeout_s: float) -> Live | None:
    """Return the state for the live versions of ``request``, or None if it needs whole ones. Agents
    and programs that load a version do. So does a content id, which any publisher could mark."""
    if request.follows:
        return Live()
    is_named = request.moves_on and parse_content_hex(request.name) is None
    return Live(WAIT_PART * timeout_s) if is_named and request.options.local is None else None


def with_left_out(fetched: Fetched, live: Live) -> Fetched:
    return replace(fetched, missing=(*sorted(live.missing),), edited=(*sorted(live.edited),))


def not_served(fetched: Fetched, *, remedy: bool) -> NoSource:
    """Return the error about the missing files of ``fetched``."""
    named = first_few([*map(repr, fetched.missing)], NAMED_MAX)
    text = (
        f"no peer has {named}, which the owner may still be writing; all other files are in "
        f"{fetched.path}"
    )
    later = ". To get the rest, repeat the fetch later with --update (update=True)"
    error = NoSource(text + later * remedy)
    error.missing = fetched.missing
    return error
