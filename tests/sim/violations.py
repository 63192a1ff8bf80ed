"""What a run may break, by name: a canary says which of these it must cause."""

from __future__ import annotations

from enum import StrEnum


class Rule(StrEnum):
    """What was found, in the words of docs/safety.md."""

    APPLIED_UNCOMMITTED = "applied what is not committed"
    COMMITTED_TWICE = "another entry committed at the same index"
    TWO_VOTES = "two votes in one term"
    TWO_LEADERS = "two leaders in one term"
    OTHER_STATE = "another state at the same index"
    COMMITTED_BY_FEW = "an entry committed that no majority has on disk"
    DURABLE_LOST = "an entry on disk that a crash took"
    WENT_BACK = "a state that goes back"
    DISPUTED = "a leader whose entries contradict what was applied"
    MALFORMED = "a message that no member may send"
    LOG_TOO_SHORT = "a log that ends before what it had committed"
    ACKNOWLEDGED_LOST = "an acknowledged operation that is not in the log"
    OTHER_REPLY = "another reply than the log gives"
    OUT_OF_ORDER = "an operation placed before one that was acknowledged earlier"
    RAN_TWICE = "an operation run twice"
    RAN_THOUGH_REFUSED = "an operation that ran though its client was told that it did not"
    EXPIRED = "a request session that expired without a reason"
    OTHER_RESULT = "a read that returned something else than was there"
    WATCH = "a watch with a gap, a repeat or a wrong order"
    TIME = "a logical time that runs ahead"
    STALE_READ = "a read older than what was acknowledged before it"
    NO_ANSWER = "an operation without its one answer"
    DEPOSED = "a healthy leader deposed"
    NO_PROGRESS = "no progress"
    DAMAGE = "damage that nobody did"
    STOPPED = "a node that stopped"
    LEADS_WITHOUT_VOTE = "a leader that is no voter"
    TWO_OPEN_CHANGES = "a log with two changes that nobody committed"
    WRONG_CHANGE = "another change of the members than was acknowledged"
    OTHER_MEMBERS = "other members than were committed"
    REVOKED_WRITES = "a revoked key that does something"
    TOKEN_OVERUSED = "a join line that admits more keys than it allows"
    NO_OWNER = "a namespace without an owner"
    AUDIT = "an audit trail that is not what was done"
    ISSUED_EARLY = "new authorities that not all trackers have"
    RUNS_ON = "a removed node that runs on"
    UNFINISHED_CHANGE = "a change of the members that never ends"
    STOPPED_AS_REMOVED = "a member that stopped as if it was removed"
    TWO_HISTORIES = "trackers with different histories that act as one cluster"
    SECOND_FOUNDING = "a secret that founds a cluster although a listed member has a history"
    OTHER_FOUNDING = "a client that takes another founding for its cluster"
    NO_REMEDY = "a refusal without a remedy that works"
    EXCEPTION = "an exception"


class Violation(AssertionError):
    """Something that must never happen did."""

    def __init__(self, rule: Rule, text: str) -> None:
        super().__init__(text)
        self.rule = rule
