"""Operations on agents: peers that stay on a host and keep what is placed there. Pure.

An agent has *labels*, such as ``gpu=h200``. They are logged as one text, ``gpu=h200,zone=a``, in
the order of the keys. A *selector* has the same form, and matches the agents that have all its
labels. :func:`tracker_raft.support.values.labels_of` reads them as people type them.
"""

from __future__ import annotations

import re
from enum import StrEnum
from functools import lru_cache
from typing import Final, NamedTuple

from tracker_raft.config import NODE_ID, MachineLimits
from tracker_raft.errors import BadRequest, Unsupported
from tracker_raft.fleet.protocol.costs import OF_A_HEARTBEAT
from tracker_raft.fleet.protocol.failure_codes import Codes, check_codes
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    LABEL_BYTES_MAX,
    brief,
    check_bool,
    check_content,
    check_int,
    check_peer,
    check_text,
)
from tracker_raft.protocol.operation import (
    Operation,
    read,
    write,
)
from tracker_raft.protocol.roles import READER
from tracker_raft.support.labels import HOST_CHARS_MAX as HOST_CHARS_MAX
from tracker_raft.support.labels import HOST_LABEL as HOST_LABEL
from tracker_raft.support.labels import LABELS_CHARS_MAX as LABELS_CHARS_MAX
from tracker_raft.support.labels import LABELS_MAX as LABELS_MAX
from tracker_raft.support.labels import check_host as check_host
from tracker_raft.support.labels import join_labels as join_labels
from tracker_raft.support.labels import parse_labels as parse_labels
from tracker_raft.versions import SOFTWARE_SINCE, WIDE_LABELS_SINCE

ZONE_LABEL: Final = "zone"
"""The label that names an agent's zone. Copies spread over zones, and agents without the label form
one zone."""
STORE_LABEL: Final = "p2p-cluster/store"
"""The label that the instances of a :class:`peer.Store` have, with the store's name."""
REPORTS_MAX: Final = 16
MESSAGE_BYTES_MAX: Final = 200
WORKS: Final = 1
"""The rate that an agent reports while it hashes or syncs, or receives less than a piece."""
STAGE_LEASE_MS: Final = 30_000
"""How long agents keep the copies of a staged version once its push has fallen silent."""
_NARROW_LABELS: Final = re.compile(r"[A-Za-z0-9._:/+=,-]*")
"""Valid labels of these characters may be logged at any cluster version."""
_LIMITS: Final = MachineLimits()


class FetchState(StrEnum):
    """The state that an agent reports for a content that it should have. There is none for success,
    because trackers know from the swarm who has all of it."""

    FETCHING = "fetching"
    FAILED = "failed"


_FETCH_STATES: Final = frozenset(FetchState)


class AgentState(StrEnum):
    """Whether an agent still has its lease.

    Attributes:
        LIVE: The agent has its lease.
        GONE: The agent's lease has ended.
    """

    LIVE = "live"
    GONE = "gone"


class AgentReport(NamedTuple):
    """An agent's progress in fetching one content."""

    content: bytes
    state: str = FetchState.FETCHING
    percent: int = 0
    rate_bytes_s: int = 0
    """It is at least :data:`WORKS` while the agent makes progress."""
    message: str = ""
    """The reason why the fetch failed, or why it has no peer while it goes on."""


def refuse_wide_labels(operation: Operation, version: int) -> None:
    for text in getattr(operation, "labels", ""), getattr(operation, "on", ""):
        if not _NARROW_LABELS.fullmatch(text):
            raise Unsupported(
                f"the cluster is at version {version}, labels such as {brief(text)} need "
                f"{WIDE_LABELS_SINCE}; it rises when all trackers run release "
                f"{SOFTWARE_SINCE[WIDE_LABELS_SINCE]} or later. Until then values have only A-Z, "
                f"a-z, 0-9 and . _ : / + -. Nothing was done"
            )


def check_labels(what: str, value: object) -> str:
    """Return ``value`` if it holds labels in the sorted form that is logged, or raise
    :class:`BadRequest`."""
    if type(value) is not str:
        raise BadRequest(f"{what} is {brief(value)}, expected text such as gpu=h200,zone=a")
    if value and join_labels(parse_labels(value)) != value:
        raise BadRequest(f"{what} is {brief(value)}, expected its keys in order, with bare commas")
    return value


@lru_cache(maxsize=1024)  # each heartbeat repeats them, and most hosts share theirs
def _check_own_labels(labels: str) -> None:
    if HOST_LABEL in parse_labels(check_labels("labels", labels)):
        raise BadRequest(f"label {HOST_LABEL!r} is set by 'host'")


def check_store_word(what: str, value: object) -> str:
    """Return ``value`` if it can name a store or an instance, or raise :class:`BadRequest`."""
    if type(value) is not str or not NODE_ID.fullmatch(value):
        raise BadRequest(
            f"{what} is {brief(value)}, expected up to 63 of A-Z, a-z, 0-9 and . _ -, beginning "
            f"with a letter or digit"
        )
    return value


def store_selector(store: str) -> str:
    """Return the selector of a store's instances."""
    return f"{STORE_LABEL}={store}"


def check_report(value: object) -> AgentReport:
    if not isinstance(value, tuple) or len(value) != len(AgentReport._fields):
        raise BadRequest(f"a report is {brief(value)}, expected {', '.join(AgentReport._fields)}")
    report = AgentReport(*value)
    check_content("content", report.content)
    if not isinstance(report.state, str) or report.state not in _FETCH_STATES:
        raise BadRequest(f"state is {brief(report.state)}, expected one of {', '.join(FetchState)}")
    check_int("percent", report.percent, 0, 100)
    check_int("rate_bytes_s", report.rate_bytes_s, 0, INTEGER_MAX)
    check_text("message", report.message, MESSAGE_BYTES_MAX)
    return report


@write("report_agent", since=3, role=READER, names=None, phrase=None)
class ReportAgent(Operation, frozen=True):
    """Report that an agent is alive, with the progress of its fetches. This opens or renews its
    lease.

    Reply: ``{"lease_ms": int}``, the duration of the lease. A report replaces the one before. One
    that says nothing new is not logged by itself, but as the renewal of a lease.
    """

    cost = OF_A_HEARTBEAT
    is_heartbeat = True

    peer: str
    host: str
    labels: str = ""
    """The agent's labels, except the label ``host``, which the field of that name sets."""
    store_bytes: int = 0
    store_limit_bytes: int = 0
    """The size limit of the agent's store, or 0 for no limit."""
    lease_ms: int = 60_000
    reports: tuple[AgentReport, ...] = ()
    """One report for each content that the agent is fetching or cannot get."""
    codes: Codes = ()
    """The codes of the failures among the reports. They are ignored before cluster version 10."""
    store: str = ""
    """The name of the :class:`peer.Store` whose instance this agent is. It then takes only that
    store's versions. It is ignored before cluster version 12."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_host(self.host)
        if type(self.labels) is not str:
            check_labels("labels", self.labels)  # raises the error
        _check_own_labels(self.labels)
        check_int("store_bytes", self.store_bytes, 0, INTEGER_MAX)
        check_int("store_limit_bytes", self.store_limit_bytes, 0, INTEGER_MAX)
        check_int("lease_ms", self.lease_ms, _LIMITS.lease_ttl_min_ms, _LIMITS.lease_ttl_max_ms)
        if not isinstance(self.reports, tuple) or len(self.reports) > REPORTS_MAX:
            raise BadRequest(f"reports are {brief(self.reports)}, expected {REPORTS_MAX} at most")
        for report in self.reports:
            check_report(report)
        check_codes(self.codes, REPORTS_MAX)
        if self.store != "":
            check_store_word("store", self.store)

    def check_request(self) -> None:
        if STORE_LABEL in self.labels and STORE_LABEL in parse_labels(self.labels):
            raise BadRequest(f"label {STORE_LABEL!r} is only for the instances of a Store")


@read("agents", role=READER)
class ReadAgents(Operation, frozen=True):
    """List the agents in the order of their peer ids, including those that left within the last
    hour.

    Reply: ``{"agents": [{"peer", "host", "labels", "store_bytes", "store_limit_bytes", "state",
    "seen_ms"}...], "more": bool}``. ``state`` is ``live`` or ``gone``. An agent that is marked as
    late also has ``late_ms``, the time until that ends.
    """

    after: str = ""
    """The peer id after which the page begins."""
    limit: int = 100
    with_keys: bool = False
    """Add ``key``, the id of each agent's key, if the caller is an operator."""

    def __post_init__(self) -> None:
        check_bool("with_keys", self.with_keys)
        check_text("after", self.after, LABEL_BYTES_MAX)
        check_int("limit", self.limit, 1, 1_000)
