"""Decides which version a subscriber fetches next, where no agent gives it orders. Pure.

Rules
-----
* A *look* says what the name means: the version of this host's link, or else that of the trackers,
  or else the files at its origin. Each look leads to one fetch at most.
* A version is new if its files or its metadata differ from those that the subscriber has. One that
  began without trackers is fetched once more if the subscriber seeds, but is not delivered again.
* After a fetch that was given up, or that has brought another version, it looks again at once.
* Otherwise it waits for a change. It also looks after a pause if a fetch has failed, or if the
  change would go unnoticed, as that of a link or an origin does.
* A live version is fetched again while the destination lacks some of its files. It is delivered
  again when one arrives that nobody had served.
* An origin is read once. After a failure the pause doubles, because the origin may be large.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple

from peer.fetching.interfaces import Origin
from tracker_raft.protocol.records import FileRecord

ORIGIN_RETRY_S: Final = 5.0
ORIGIN_RETRY_MAX_S: Final = 300.0


class Action(Enum):
    LOOK = auto()
    FETCH = auto()
    TELL = auto()
    """Tell the program that the subscriber waits for another version."""
    WAIT = auto()
    PAUSE = auto()
    """Wait, but only for a limited time."""


class Meaning(NamedTuple):
    """The result of a look. With neither a record nor an origin, nothing has the name."""

    record: FileRecord | None = None
    is_linked: bool = False
    origin: Origin | None = None


class Backoff(NamedTuple):
    """The failed reads of one origin."""

    url: str = ""
    sha256: bytes = b""
    pause_s: float = 0.0
    until_s: float = 0.0

    def is_of(self, origin: Origin) -> bool:
        return (self.url, self.sha256) == (origin.url, origin.sha256)


class State(NamedTuple):
    has: FileRecord | None = None
    must_announce: bool = False
    meaning: Meaning | None = None
    """None means that a look is due."""
    has_tried: bool = False
    """Whether a fetch has followed the last look."""
    told: tuple[object, ...] | None = None
    """The version for whose successor the program knows that the subscriber waits."""
    read: tuple[str, bytes] | None = None
    """The URL and the draft of the origin, if the subscriber has its files."""
    backoff: Backoff = Backoff()
    missing: tuple[str, ...] = ()
    """The files of a live version that nobody has served."""
    has_lost: bool = False
    """Whether the user has deleted a file of a live version."""


def next_action(state: State, now_s: float) -> Action:
    if (meaning := state.meaning) is None:
        return Action.LOOK
    record, origin = meaning.record, meaning.origin
    if record is not None and wants(state, record):
        return Action.PAUSE if state.has_tried else Action.FETCH
    if origin is not None and not state.has_tried and _is_due(state, origin, now_s):
        return Action.FETCH
    if state.told != _told(record):
        return Action.TELL
    return Action.PAUSE if record is None or meaning.is_linked else Action.WAIT


def wants(state: State, record: FileRecord) -> bool:
    lacks_files = bool(state.missing) or state.has_lost
    return state.must_announce or lacks_files or _is_new(state, record)


def looked(state: State, meaning: Meaning | None) -> State:
    """Return the state after a look, or with None, after anything that calls for one."""
    return state._replace(meaning=meaning, has_tried=False)


def told(state: State) -> State:
    assert state.meaning is not None
    return state._replace(told=_told(state.meaning.record))


def failed(state: State, now_s: float) -> State:
    assert state.meaning is not None
    backoff = state.backoff
    if (origin := state.meaning.origin) is not None:
        doubled_s = min(2 * backoff.pause_s, ORIGIN_RETRY_MAX_S)
        pause_s = doubled_s if backoff.is_of(origin) else ORIGIN_RETRY_S
        backoff = Backoff(origin.url, origin.sha256, pause_s, now_s + pause_s)
    return state._replace(has_tried=True, backoff=backoff)


def arrived(
    state: State, got: FileRecord, origin: Origin | None = None, missing: tuple[str, ...] = ()
) -> tuple[State, bool]:
    """Return the state after a fetch, and whether to deliver ``got``. ``origin`` is the name's
    origin after it was read."""
    assert state.meaning is not None
    wanted = state.meaning.record
    if wanted is not None and wanted.content != got.content:  # the link has just moved
        return looked(state._replace(has=None), None), False
    read = None if origin is None else (origin.url, origin.draft)
    after = State(got, False, state.meaning, True, state.told, read, missing=missing)
    return after, _is_new(state, got) or not {*missing}.issuperset(state.missing)


def _is_due(state: State, origin: Origin, now_s: float) -> bool:
    pauses = state.backoff.is_of(origin) and now_s < state.backoff.until_s
    return state.read != (origin.url, origin.draft) and not pauses


def _is_new(state: State, record: FileRecord) -> bool:
    has = state.has
    return has is None or (has.content, has.meta) != (record.content, record.meta)


def _told(record: FileRecord | None) -> tuple[object, ...]:
    return () if record is None else (record.version, record.content)
