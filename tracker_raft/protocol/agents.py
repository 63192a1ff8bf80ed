"""Operations on agents: peers that stay on a host and keep what is placed there. Pure.

An agent has *labels*, such as ``gpu=h200``. They are logged as one text, ``gpu=h200,zone=a``, in
the order of the keys. A *selector* has the same form, and matches the agents that have all its
labels. :func:`tracker_raft.support.values.labels_of` reads them as people type them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from tracker_raft.config import MachineLimits
from tracker_raft.errors import BadRequest, Unsupported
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
from tracker_raft.versions import SOFTWARE_SINCE, WIDE_LABELS_SINCE

HOST_LABEL: Final = "host"
"""The label that every agent has: the name of its host."""
ZONE_LABEL: Final = "zone"
"""Copies spread over its values. Agents without it are in one zone."""
LABELS_MAX: Final = 16
LABELS_CHARS_MAX: Final = 4_096
"""More than so many labels of the greatest length have."""
REPORTS_MAX: Final = 16
MESSAGE_BYTES_MAX: Final = 200
HOST_CHARS_MAX: Final = 253
_LABEL_KEY: Final = re.compile(r"[A-Za-z][A-Za-z0-9._/-]{0,62}")
# The log is checked with these, so they list characters and use no class of Unicode. The
# punctuation leaves out what looks like a pattern or a comparison, which selectors do not have.
_LABEL_VALUE: Final = re.compile(
    r"(?:[A-Za-z0-9]|[^\x00-\xa0])(?:[A-Za-z0-9 ._:/+()@&#'-]|[^\x00-\xa0])*(?<! )"
)
_NARROW_LABELS: Final = re.compile(r"[A-Za-z0-9._:/+=,-]*")
"""Valid labels of these characters may be logged at any cluster version."""
_HOST: Final = re.compile(rf"[A-Za-z0-9][A-Za-z0-9._:-]{{0,{HOST_CHARS_MAX - 1}}}")
_LIMITS: Final = MachineLimits()


class FetchState(StrEnum):
    """What an agent says of a content that it should have. Trackers know from the swarm who has all
    of it."""

    FETCHING = "fetching"
    FAILED = "failed"


class AgentState(StrEnum):
    LIVE = "live"
    GONE = "gone"
    """Its lease has ended."""


class AgentReport(NamedTuple):
    """How far an agent is with one content."""

    content: bytes
    state: str = FetchState.FETCHING
    percent: int = 0
    rate_bytes_s: int = 0
    message: str = ""
    """Why it failed."""


def parse_labels(text: str) -> dict[str, str]:
    """``gpu=h200,zone=a`` as a map, in the order of its keys. Raises :class:`BadRequest`."""
    if len(text) > LABELS_CHARS_MAX:
        raise BadRequest(f"labels of {len(text)} characters, limit {LABELS_CHARS_MAX}")
    labels: dict[str, str] = {}
    for part in text.split(",") if text else ():
        key, equals, value = part.strip(" ").partition("=")
        if not equals or not key or not value:
            raise BadRequest(f"label {brief(part)}, expected KEY=VALUE, such as gpu=h200")
        _check_label(key, value)
        if labels.setdefault(key, value) != value:
            raise BadRequest(f"label {key!r} has two values, {labels[key]!a} and {value!a}")
    if len(labels) > LABELS_MAX:
        raise BadRequest(f"{len(labels)} labels, limit {LABELS_MAX}")
    return dict(sorted(labels.items()))


def _check_label(key: str, value: str) -> None:
    if not _LABEL_KEY.fullmatch(key):
        raise BadRequest(
            f"label key {brief(key)}, expected up to 63 of A-Z, a-z, 0-9 and . _ / -, beginning "
            f"with a letter"
        )
    if "=" in value:
        raise BadRequest(f"label {key!r} has a second '='; write KEY=VALUE,KEY=VALUE")
    if key == HOST_LABEL:
        check_host(value)
    elif not _LABEL_VALUE.fullmatch(check_text(f"label {key!r}", value, LABEL_BYTES_MAX)):
        raise BadRequest(
            f"label {key!r} is {brief(value)}, expected a letter or digit, then also spaces and "
            f". _ : / + - ( ) @ & # '"
        )


def check_labels_allowed(operation: Operation, version: int) -> None:
    """Raises :class:`Unsupported` if a tracker of a cluster at ``version`` may be too old to decode
    the labels in ``operation``. Those are its fields ``labels`` and ``on``."""
    if version >= WIDE_LABELS_SINCE:
        return
    for text in getattr(operation, "labels", ""), getattr(operation, "on", ""):
        if not _NARROW_LABELS.fullmatch(text):
            raise Unsupported(
                f"the cluster is at version {version}, labels such as {brief(text)} need "
                f"{WIDE_LABELS_SINCE}; it rises when all trackers run release "
                f"{SOFTWARE_SINCE[WIDE_LABELS_SINCE]} or later. Until then values have only A-Z, "
                f"a-z, 0-9 and . _ : / + -. Nothing was done"
            )


def join_labels(labels: Mapping[str, str]) -> str:
    """The text of a map of labels. Raises :class:`BadRequest`."""
    text = ",".join(f"{key}={value}" for key, value in labels.items())
    found = parse_labels(text)
    if found != dict(labels):  # a value with a comma looks like two labels
        raise BadRequest(f"labels {brief(text)}, expected values without ',' and '='")
    return ",".join(f"{key}={value}" for key, value in found.items())


def check_labels(what: str, value: object) -> str:
    """Labels as they are logged. Raises :class:`BadRequest`."""
    if type(value) is not str:
        raise BadRequest(f"{what} is {brief(value)}, expected text such as gpu=h200,zone=a")
    if value and join_labels(parse_labels(value)) != value:
        raise BadRequest(f"{what} is {brief(value)}, expected its keys in order, with bare commas")
    return value


def check_host(value: object) -> str:
    if type(value) is not str or not _HOST.fullmatch(value):
        raise BadRequest(f"host is {brief(value)}, expected the name of a host")
    return value


def check_report(value: object) -> AgentReport:
    if not isinstance(value, tuple) or len(value) != len(AgentReport._fields):
        raise BadRequest(f"a report is {brief(value)}, expected {', '.join(AgentReport._fields)}")
    report = AgentReport(*value)
    check_content("content", report.content)
    if not isinstance(report.state, str) or report.state not in set(FetchState):
        raise BadRequest(f"state is {brief(report.state)}, expected one of {', '.join(FetchState)}")
    check_int("percent", report.percent, 0, 100)
    check_int("rate_bytes_s", report.rate_bytes_s, 0, INTEGER_MAX)
    check_text("message", report.message, MESSAGE_BYTES_MAX)
    return report


@write("report_agent", since=3, role=READER, names=None, phrase=None)
class ReportAgent(Operation):
    """An agent says that it is there, and how far it is. Opens or renews its lease.

    Reply: ``{"lease_ms": int}``, the duration of the lease. A report replaces the one before. One
    that says nothing new is not logged by itself, but as the renewal of a lease.
    """

    peer: str
    host: str
    labels: str = ""
    """Without that of the host."""
    store_bytes: int = 0
    store_limit_bytes: int = 0
    """0: no limit."""
    lease_ms: int = 60_000
    reports: tuple[AgentReport, ...] = ()
    """One for each content that it fetches, or cannot get."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_host(self.host)
        if HOST_LABEL in parse_labels(check_labels("labels", self.labels)):
            raise BadRequest(f"label {HOST_LABEL!r} is set by 'host'")
        check_int("store_bytes", self.store_bytes, 0, INTEGER_MAX)
        check_int("store_limit_bytes", self.store_limit_bytes, 0, INTEGER_MAX)
        check_int("lease_ms", self.lease_ms, _LIMITS.lease_ttl_min_ms, _LIMITS.lease_ttl_max_ms)
        if not isinstance(self.reports, tuple) or len(self.reports) > REPORTS_MAX:
            raise BadRequest(f"reports are {brief(self.reports)}, expected {REPORTS_MAX} at most")
        for report in self.reports:
            check_report(report)


@read("agents", role=READER)
class ReadAgents(Operation):
    """The agents in the order of their peer ids, also those that went within the last hour.

    Reply: ``{"agents": [{"peer", "host", "labels", "store_bytes", "store_limit_bytes", "state",
    "seen_ms"}...], "more": bool}``. ``state`` is ``live`` or ``gone``.
    """

    after: str = ""
    """Only agents after this peer id."""
    limit: int = 100
    with_keys: bool = False
    """Add ``key``, the id of each agent's key, if the caller is an operator."""

    def __post_init__(self) -> None:
        check_bool("with_keys", self.with_keys)
        check_text("after", self.after, LABEL_BYTES_MAX)
        check_int("limit", self.limit, 1, 1_000)
