"""Prints the progress and the result of a fetch. Progress goes to stderr, as a bar on a terminal
and otherwise as a line every few seconds."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from peer.fleet.agent_socket import events
from peer.limits import PeerLimits
from peer.progress import Fetched, Progress
from tracker_raft.cli.common import emit_json
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.printing import echo
from tracker_raft.support.output.units import duration, first_few, size

LINE_INTERVAL_S = 2.0
JSON_INTERVAL_S = 0.5
"""Shortest time between two progress lines with ``--json``."""
PHASES = {
    "hashing": "hashing existing data",
    "verifying": "verifying the files",
    "waiting": "waiting for another fetch to this path",
    "copying": "copying from the store",
}
"""The text beside the progress bar for each phase in which nothing is downloaded."""

Update = Callable[[int, int, str], None]
"""The type of a progress callback. It takes the finished bytes, the total (0 if unknown) and a
note."""


@contextmanager
def progress(what: str, *, quiet: bool = False) -> Iterator[Update]:
    """Show the progress of ``what`` while the block runs. ``quiet`` shows nothing."""
    if quiet:
        yield lambda done, total, note: None
    elif sys.stderr.isatty():
        with _bar(what) as update:
            yield update
    else:
        yield _lines(what)


def load_bar() -> None:
    """Load the progress bar now, for a command that may first show it after an upgrade."""
    if sys.stderr.isatty():
        import peer.cli.bar  # noqa: F401


@contextmanager
def _bar(what: str) -> Iterator[Update]:
    from peer.cli.bar import bars_on_stderr  # only a terminal pays for importing rich

    with bars_on_stderr() as bars:
        task = bars.add_task(shown(what), total=None, note="")

        def update(done: int, total: int, note: str) -> None:
            bars.update(task, completed=done, total=total or None, note=shown(note))

        yield update


def _lines(what: str) -> Update:
    shown_s = time.monotonic()

    def update(done: int, total: int, note: str) -> None:
        nonlocal shown_s
        now_s = time.monotonic()
        if now_s - shown_s < LINE_INTERVAL_S:
            return
        shown_s = now_s
        of = f" of {size(total)}" if total else ""
        echo(f"{what}: {size(done)}{of}{', ' if note else ''}{note}", err=True)

    return update


# -- of a fetch ------------------------------------------------------------------------------------


def longest_wait_s(timeout_s: float | None, deadline_s: float | None) -> float:
    """Return how long a fetch with this ``--timeout`` and ``--deadline`` waits for a peer."""
    wait_s = PeerLimits().stall_timeout_s if timeout_s is None else timeout_s
    return wait_s if deadline_s is None else min(wait_s, deadline_s)


class ProgressDisplay:
    """Shows progress as a bar, or as JSON lines, while the block runs. ``wait_s`` is how long the
    command waits for a peer before it fails."""

    def __init__(self, name: str, as_json: bool, wait_s: float | None = None) -> None:
        self._as_json = as_json
        self._looking = "looking for peers"
        if wait_s is not None:
            self._looking = f"looking for a peer that has it, for up to {wait_s:g} s"
        self._bar = progress(name, quiet=as_json)
        self._shown_s = time.monotonic()

    def __enter__(self) -> Callable[[Progress], None]:
        self._update = self._bar.__enter__()
        self._update(0, 0, "asking the trackers")
        return self._json if self._as_json else self._text

    def __exit__(self, *exc_info: Any) -> None:
        self._bar.__exit__(*exc_info)

    def _text(self, moment: Progress) -> None:
        note = PHASES.get(moment.phase) or f"{size(moment.rate_bytes_s)}/s, {_peers(moment.peers)}"
        if moment.phase == "fetching" and not moment.peers and not moment.rate_bytes_s:
            note = "reading its origin" if moment.reads_origin else self._looking
        self._update(moment.bytes_done, moment.bytes_total, note)

    def _json(self, moment: Progress) -> None:
        now_s = time.monotonic()
        if now_s - self._shown_s >= JSON_INTERVAL_S:
            self._shown_s = now_s
            emit_json(events.of_progress(moment))


def print_fetched(fetched: Fetched, peer: str, as_json: bool) -> None:
    if as_json:
        emit_json({**events.of_fetched(fetched), "peer": peer})
        return
    named = "" if fetched.record is None else f" ({fetched.record.versioned})"
    for label, paths in (
        ("without", fetched.missing),
        ("with your edit of", fetched.edited),
        ("beside your own", fetched.own_files),
    ):
        named += f", {label} {first_few([*map(repr, paths)], 3)}" if paths else ""
    if fetched.already_there and fetched.verified_s is None:
        echo(f"{fetched.path}: already there, {size(fetched.bytes)}, verified{named}")
        return
    if fetched.verified_s is not None:
        age = duration(max(time.time() - fetched.verified_s, 0))
        already = "already " if fetched.already_there else ""
        echo(
            f"{fetched.path}: {size(fetched.bytes)} {already}hard-linked from the store of this "
            f"machine's agent, not read; last verified {age} ago (--verify hashes them now){named}"
        )
        return
    if fetched.by_agent and not fetched.peers:
        echo(
            f"{fetched.path}: {size(fetched.bytes)} in {fetched.seconds:.2f} s, from the store of "
            f"this machine's agent{named}"
        )
        return
    local = f", {size(fetched.bytes_resumed)} of it was here" if fetched.bytes_resumed else ""
    if fetched.bytes_saved:
        local += f" (deltas saved {size(fetched.bytes_saved)})"
    local += f", {size(fetched.bytes_repeated)} of it repeats" if fetched.bytes_repeated else ""
    local += f", {size(fetched.holes)} of it holes" if fetched.holes else ""
    local += ", by the agent" if fetched.by_agent else ""
    not_sent = fetched.bytes_resumed + fetched.bytes_repeated + fetched.holes
    rate = size(max(fetched.bytes - not_sent, 0) / fetched.seconds)
    source = _peers(fetched.peers)
    if fetched.bytes_read:
        source = f"its origin{f' and {source}' if fetched.peers else ''}"
    echo(
        f"{fetched.path}: {size(fetched.bytes)} in {fetched.seconds:.2f} s, {rate}/s, "
        f"from {source}, verified{local}{named}"
    )
    for banned in fetched.banned:
        echo(f"banned: {banned}", err=True)


def _peers(count: int) -> str:
    return "1 peer" if count == 1 else f"{count} peers"
