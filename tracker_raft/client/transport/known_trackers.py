"""Learns the addresses of new trackers from what any connection of a client receives."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from tracker_raft.client.transport.rotation import ENDPOINTS_MAX, Rotation
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.protocol import wire


class KnownTrackers:
    """The tracker addresses that trackers announce. Thread-safe."""

    def __init__(self, rotation: Rotation) -> None:
        self._rotation = rotation
        self.on_hello: Callable[[Mapping[str, Any]], None] = lambda hello: None
        """The callback that gets the tracker's hello on each connection."""
        self.on_learned: Callable[[list[Address]], None] = lambda addresses: None
        """The callback that gets each announced list of trackers."""

    def after_fork(self, rotation: Rotation) -> KnownTrackers:
        """Return a copy for a forked child, with the same callbacks."""
        fresh = KnownTrackers(rotation)
        fresh.on_hello, fresh.on_learned = self.on_hello, self.on_learned
        return fresh

    def notified(self, message: wire.Message) -> None:
        """Learn tracker addresses from a hello, or from a notification of new members."""
        announced = message.get("ok")
        if isinstance(announced, dict):
            self.on_hello(announced)
            self._learn(announced.get("trackers"), announced.get("members", 0))
        else:
            self.learn_from_reply(message)

    def learn_from_reply(self, message: wire.Message) -> None:
        """Learn the tracker addresses that a reply includes, if any."""
        match message.get("trackers"):
            case (int(index), tuple(trackers)):
                self._learn(trackers, index)

    def _learn(self, trackers: object, index: object) -> None:
        """Pass the announced ``trackers`` to the rotation. ``index`` is the log index of this full
        list of members, or 0 if the list may be partial."""
        addresses = []
        for text in trackers[:ENDPOINTS_MAX] if isinstance(trackers, tuple) else ():
            with suppress(BadRequest):  # skip invalid addresses
                addresses.append(Address.parse(str(text)))
        self._rotation.learn(addresses, index if type(index) is int else 0)
        self.on_learned(addresses)
