"""Decides who may still receive, and when a sender is done. Pure.

Rules
-----
* Each key that joins takes one of the places, and keeps it while its receiver may resume.
* A receiver that gives up frees its place, so that a refused destination does not use the token up.
* The only place is not freed once a byte has left. Otherwise a thief of the token could fetch the
  files and go unnoticed.
* A receiver that repeats the command, and finds the files there, does not count twice. A copy in
  another folder does, because different people can have one name.
* The sender has succeeded only if every place has confirmed all files.
"""

from __future__ import annotations

from collections.abc import Mapping

from peer.api.sending.receipts import Outcome
from tracker_raft.errors import Refused
from tracker_raft.support.output.units import first_few


class Admissions:
    """The receivers of one sender. Its methods return what there is to tell the user."""

    def __init__(self, places: int) -> None:
        self.places = places
        self._names: dict[str, str] = {}
        self._outcomes: dict[str, Outcome] = {}
        self.freed: list[str] = []
        """The keys that have given their places back."""

    def joined(self, names: Mapping[str, str]) -> list[str]:
        """Take in the names of all readers, by key."""
        new = [name for key, name in names.items() if key not in self._names]
        self._names |= names
        return [f"{name} has connected" for name in new]

    def reported(self, digits: str, outcome: Outcome, *, has_sent: bool) -> list[str]:
        """Take in the receipt of the key that begins with ``digits``. Only its first one counts."""
        key = next((one for one in self._names if one.startswith(digits)), None)
        if key is None or key in self._outcomes or key in self.freed:
            return []
        name = self._names[key]
        if outcome is Outcome.GAVE_UP and (self.places > 1 or not has_sent):
            self.freed.append(key)
            return [f"{name} has stopped without any files, and may use the token again"]
        if outcome is Outcome.HAD_IT:
            if name in self.received and not self.is_done:
                self.freed.append(key)
                return [f"{name} had received it before, and does not count again"]
            outcome = Outcome.RECEIVED
        again = ", in a further copy under that name" if name in self.received else ""
        self._outcomes[key] = outcome
        count = f" ({len(self._outcomes)} of {self.places}{again})" if self.places > 1 else ""
        what = {
            Outcome.RECEIVED: "has received everything",
            Outcome.PART: "has received a part, and excluded the rest",
            Outcome.GAVE_UP: "has given up",
        }
        return [f"{name} {what[outcome]}{count}"]

    @property
    def open_places(self) -> int:
        return self.places - len(self._names) + len(self.freed)

    @property
    def received(self) -> tuple[str, ...]:
        """The names of those who have confirmed all files."""
        return self._named(Outcome.RECEIVED)

    @property
    def is_done(self) -> bool:
        return len(self._outcomes) >= self.places

    def failure(self) -> Refused | None:
        """Return why a sender that is done has not succeeded."""
        if names := self._named(Outcome.PART):
            return Refused(f"{first_few(names)} did not take all files; keep yours")
        if names := self._named(Outcome.GAVE_UP):
            return Refused(
                f"{first_few(names)} has given up after the transfer had begun, which has used the "
                f"token up. Send the files again"
            )
        return None

    def _named(self, outcome: Outcome) -> tuple[str, ...]:
        return tuple(self._names[key] for key, one in self._outcomes.items() if one is outcome)
