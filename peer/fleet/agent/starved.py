"""Passes the partial of a *starved* fetch, whose rest no peer had, on to the name's next version.

A program that fetches a watched share moves on after an edit (:mod:`peer.fetching.moving_on`), and
asks the agent for the next version. The partial of any other fetch stays with its version, and the
name's next fetch copies its equal pieces. So does a fetch that begins while another one runs.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from peer.files.destination import part_path
from peer.files.partials.relay import Relay
from peer.files.partials.resume import manifest_to_repair
from peer.fleet.agent.fetches import ContentFetch
from peer.fleet.store.store import ContentStore
from peer.progress import Spent
from tracker_raft.errors import P2PError
from tracker_raft.support.bounded import put_newest

NAMES_MAX: Final = 8
"""The most names whose unfinished fetches are remembered, a starved one with its manifest."""
ENDS_S: Final = 5.0
"""How long a fetch waits for the end of a starved one of its name that is being cancelled."""


class StarvedFetches:
    """Remembers the last unfinished fetch of each name. Any thread may use it."""

    def __init__(self, store: ContentStore) -> None:
        self._store, self._changed = store, threading.Condition()
        self._running: dict[ContentFetch, str] = {}
        self._relays: dict[str, Relay] = {}

    @contextmanager
    def fetching(self, name: str, fetch: ContentFetch) -> Iterator[Relay]:
        """Yield the relay for the download of ``fetch``."""
        with self._changed:
            self._changed.wait_for(lambda: not self._is_ending(name), ENDS_S)
            relay = self._relays.pop(name, None) or Relay()
            others = [one for one, its in self._running.items() if name and its == name]
            self._running[fetch] = name
        if others:
            furthest = max(others, key=lambda one: one.moment.bytes_done)
            relay.unknown = self._store.partial_of(furthest.content)
        relay.spent = Spent()  # each program adds up its own fetch
        is_passing = relay.manifest is not None
        try:
            yield relay
        except P2PError:
            # A repair may hold the last copies of its intact files.
            repairs = manifest_to_repair(self._store.pieces, fetch.content) is not None
            if repairs or relay.manifest is None or not (is_passing or fetch.moment.lacking):
                stays, relay = relay.unknown or relay.part, Relay()
                relay.unknown = stays
            if name and (relay.part or relay.unknown):
                with self._changed:
                    put_newest(self._relays, name, relay, NAMES_MAX)
            raise
        finally:
            with self._changed:
                del self._running[fetch]
                self._changed.notify_all()

    def _is_ending(self, name: str) -> bool:
        starved = (one for one, its in self._running.items() if its == name and one.moment.lacking)
        return any(one.cancel.is_set() for one in starved)

    def pass_on(self, relay: Relay, content: bytes, into: Path) -> None:
        """Move the partial of ``relay`` to the fetch of ``content``, before that reserves room."""
        if (old := relay.manifest) is None or old.id == content:
            return
        if relay.move_to(part_path(into, content)):
            with suppress(P2PError):  # it is in use again
                self._store.remove(old.id)
