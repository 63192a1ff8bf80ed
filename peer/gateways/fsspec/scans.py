"""Keeps a process on one version while it scans a reference, by the rule of the S3 gateway.

A switch ends that, because a server that reloads must get the version of the switch.
"""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Final

from peer.fetching.host import Host
from peer.gateways.holds import Hold, Holds
from peer.support.loads import LOADS
from peer.transfer.download.request import Resolved

REFERENCES_MAX: Final = 10_000


class Scans:
    """The versions that one process holds. A forked one begins with those of its ``parent``."""

    def __init__(self, host: Host, parent: Scans | None = None) -> None:
        self._host = host
        self.forget()
        for reference, (hold, found) in parent._held.copy().items() if parent else ():
            if not hold.has_ended(time.monotonic()):
                self._held[reference] = self.holds.keep("", reference, found.content), found

    def forget(self) -> None:
        self.holds = Holds(time.monotonic, lambda: 0)  # dates come from content ids
        self._held: dict[str, tuple[Hold, Resolved]] = {}

    def hold_of(self, reference: str) -> Hold | None:
        return self.holds.find("", reference)

    def version(self, found: Resolved) -> Resolved:
        """Return the version to read, where a look-up has ``found`` one."""
        reference = found.asked
        if switch := LOADS.get(reference) or self._host.switching_to(reference):
            found = replace(found, content=switch.content, record=switch)
        hold = self.holds.keep("", reference, found.content, overrides=switch is not None)
        before = self._held.get(reference)
        if hold.content != found.content and before is not None:
            return before[1]
        if before is None and len(self._held) >= REFERENCES_MAX:
            now_s = time.monotonic()
            live = [one for one in self._held.copy().items() if not one[1][0].has_ended(now_s)]
            self._held = dict(sorted(live, key=lambda o: o[1][0].asked_s)[-REFERENCES_MAX // 2 :])
        self._held[reference] = hold, found
        return found
