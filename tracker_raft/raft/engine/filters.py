"""The safety filters between the links and PySyncObj: message in, verdict out. Pure.

PySyncObj 0.3.17 loses acknowledged writes when its messages reach it as they were sent. Each
rule here mends one cause from outside; each has a test of its name that fails without it.

S1   A follower truncates everything after ``prevLogIdx``, also entries that match. Entries that
     are already in the log are taken off the message, so a matching entry is never truncated
     (Raft paper, figure 2, AppendEntries rules 3 and 4). When nothing new remains the message is
     delivered as a bare heartbeat and the acknowledgement is made here.
S2   Acknowledgements carry no term. The sender stamps them; one of another term is dropped, and
     none may point beyond the leader's own log.
S10  Truncating an entry that was already applied is divergence, never a thing to log and do.
S15  Chunked entries are refused: entries are kept below the size where the library chunks them.
S16  A message without ``prevLogIdx`` proves nothing about the log, so it must not move the
     commit index; a heartbeat moves it at most to the last entry the message speaks of.

Only the messages listed in ``_FIELDS`` reach the library, each field checked. Forwarded
commands, snapshots and membership of the library's own making are not among them: those paths
unpickle what they are sent.

What to re-check when you change it: ``tests/unit/tracker_raft/raft/engine/test_filters.py`` (rule
by rule, against the installed library) and ``tests/property/test_filters_properties.py``.
"""

from __future__ import annotations

from typing import Any, NamedTuple, Protocol

from tracker_raft.protocol.entries import INDEX_MAX
from tracker_raft.protocol.wire import Message

TERM_JUMP_MAX = 2**40
"""The most by which a message's term may exceed this node's own. A larger jump would take centuries
of elections. Accepting it could use up all terms, and no member could be elected any more."""
RAFT_TYPES = frozenset(
    {"append_entries", "next_node_idx", "request_vote", "response_vote", "timeout_now"}
)
NEEDS_DURABLE = frozenset({"next_node_idx", "request_vote", "response_vote"})
"""The types of messages that must not leave before the journal records behind them are synced
(defect S4 of PySyncObj)."""

_FIELDS: dict[str, tuple[str, ...]] = {
    "append_entries": ("term", "commit_index"),
    "next_node_idx": ("term", "next_node_idx"),
    "request_vote": ("term", "last_log_index", "last_log_term"),
    "response_vote": ("term",),
    "timeout_now": ("term",),
}


class Log(Protocol):
    """What the filters need to know of the local log."""

    @property
    def last_index(self) -> int: ...

    def term_at(self, index: int) -> int | None: ...


class Situation(NamedTuple):
    """The local node's term, indexes and log at the arrival of a message. It is a tuple, like
    :class:`Filtered`, because one of each is made for every message, and a frozen dataclass takes
    four times as long."""

    term: int
    commit: int
    applied: int
    log: Log


class Filtered(NamedTuple):
    """What to do with a message: deliver it (perhaps changed), answer it, or neither."""

    deliver: Message | None = None
    answer: Message | None = None
    """The message to send back after the delivery, if any."""
    malformed: str | None = None
    """How the message breaks the protocol, if it does. Its sender's link must then be closed."""
    fatal: str | None = None
    """Why accepting the message would make this replica diverge, if it would."""


DROP = Filtered()


def is_raft(message: Message) -> bool:
    """Return whether a message is for the Raft engine. Its ``type`` field may hold any value."""
    kind = message.get("type")
    return type(kind) is str and kind in RAFT_TYPES


def acknowledge(last: int) -> Message:
    """Return a successful acknowledgement of all entries up to ``last``, in PySyncObj's form."""
    return {"type": "next_node_idx", "next_node_idx": last + 1, "reset": False, "success": True}


def heartbeat(message: Message, here: Situation) -> Message:
    """Reduce an append to a heartbeat, which carries no entries and commits nothing new. A node
    without room for entries still learns from it who leads."""
    commit = min(message["commit_index"], here.commit)
    return {"type": "append_entries", "term": message["term"], "commit_index": commit}


def outgoing(message: Message, term: int, *, forced: bool = False) -> Message:
    """Stamp an acknowledgement with its term (S2), and a vote request that must not be held with
    ``forced``."""
    if message["type"] == "next_node_idx":
        return {**message, "term": term}
    if message["type"] == "request_vote" and forced:
        return {**message, "forced": True}
    return message


def incoming(message: Message, here: Situation) -> Filtered:
    """Check a member's message of :data:`RAFT_TYPES`, and return whether to deliver, answer or drop
    it."""
    if problem := _malformed(message):
        return Filtered(malformed=problem)
    kind = message["type"]
    if message["term"] > here.term + TERM_JUMP_MAX:
        return Filtered(malformed=f"{kind} of term {message['term']}, here {here.term}")
    if kind == "next_node_idx":
        return _acknowledgement(message, here)
    return _append_entries(message, here) if kind == "append_entries" else Filtered(message)


def _acknowledgement(message: Message, here: Situation) -> Filtered:
    if message["term"] != here.term:
        return DROP
    beyond = here.log.last_index + 1
    if message["next_node_idx"] <= beyond:
        return Filtered(message)
    if message["success"]:
        return Filtered(malformed=f"an acknowledgement beyond entry {here.log.last_index}")
    # The library would ask forever for an entry that it does not have (its "previous entry" is
    # None).
    return Filtered(deliver={**message, "next_node_idx": beyond})


def _malformed(message: Message) -> str | None:
    kind = message.get("type")
    if type(kind) is not str or kind not in RAFT_TYPES:
        return f"message type {kind!r}"
    for name in _FIELDS[kind]:
        if type(value := message.get(name)) is not int or not 0 <= value <= INDEX_MAX:
            return f"{kind} with {name}={value!r}"
    if type(flight := message.get("flight", 0)) is not int or not 0 <= flight <= INDEX_MAX:
        return f"{kind} with a malformed flight"
    if kind == "next_node_idx":
        if message["next_node_idx"] < 2:  # entry 1 is the same in every log; no node lacks it
            return f"{kind} with next_node_idx={message['next_node_idx']}"
        reset, success = message.get("reset"), message.get("success")
        if type(reset) is not bool:
            return f"{kind} with reset={reset!r}"
        return None if type(success) is bool else f"{kind} with success={success!r}"
    return _malformed_append(message) if kind == "append_entries" else None


def _are_indexes(index: Any, term: Any) -> bool:
    return type(index) is type(term) is int and 0 <= index <= INDEX_MAX and 0 <= term <= INDEX_MAX


def _malformed_append(message: Message) -> str | None:
    if "transmission" in message:
        return "a chunked entry (S15)"
    if message.get("serialized") is not None:
        return "a snapshot in the library's own format"
    if "prevLogIdx" not in message:
        return None
    index, term = message["prevLogIdx"], message.get("prevLogTerm")
    if not _are_indexes(index, term):
        return f"append_entries after {index!r} of term {term!r}"
    entries = message.get("entries")
    if type(entries) is not tuple and type(entries) is not list:
        return "append_entries without entries"
    for entry in entries:
        if type(entry) not in (tuple, list) or len(entry) != 3 or type(entry[0]) is not bytes:
            return "an entry that is not (command, index, term)"
        if not entry[0] or not _are_indexes(entry[1], entry[2]):
            return "an entry without command, index or term"
        if entry[1] != index + 1 or not term <= entry[2] <= message["term"]:
            return f"entry {entry[1]} of term {entry[2]} behind {index} of term {term}"
        index, term = entry[1], entry[2]
    return None


def _append_entries(message: Message, here: Situation) -> Filtered:
    if message["term"] < here.term:
        # The library would ignore it, and its sender would never learn that it is out of date.
        return Filtered(answer={"type": "term_hint", "term": here.term})
    if "prevLogIdx" not in message:
        return Filtered(deliver=heartbeat(message, here))
    before = message["prevLogIdx"]
    if here.log.term_at(before) != message["prevLogTerm"]:
        return Filtered(deliver=message)  # the library answers "reset" and touches nothing
    entries = [*map(tuple, message["entries"])]
    last = before + len(entries)
    known, held = 0, min(len(entries), here.log.last_index - before)
    while known < held and here.log.term_at(entries[known][1]) == entries[known][2]:
        known += 1
    commit = min(message["commit_index"], last)
    if known == len(entries):
        bare = {"type": "append_entries", "term": message["term"], "commit_index": commit}
        return Filtered(bare, acknowledge(last))
    if known:
        _, before, before_term = entries[known - 1]
        message = {**message, "prevLogIdx": before, "prevLogTerm": before_term}
    if before < here.applied and before < here.log.last_index:
        return Filtered(
            fatal=f"the leader of term {message['term']} has other entries from index "
            f"{before + 1} on, but {here.applied} was already applied here"
        )
    return Filtered({**message, "entries": entries[known:], "commit_index": commit})
