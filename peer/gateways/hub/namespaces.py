"""Remembers the namespaces of the cluster's names, so that an outage sends none of them to the Hub,
where a stranger may own the same name."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from peer.gateways.pull_through.answers import Answers
from peer.trackers import Trackers
from tracker_raft.client.transport.outages import reporting_outages
from tracker_raft.errors import P2PError

AGAIN_S: Final = 5.0
PAGE: Final = 100
_LAST: Final = "\U0010ffff"


def _key(name: str) -> str:
    first, slash, _ = name.partition("/")
    return f"namespace {first}{slash}"


def may_be_own(answers: Answers, name: str) -> bool:
    return answers.has(_key(name))


@reporting_outages()
def follow_namespaces(trackers: Trackers, answers: Answers, _now_s: float) -> float:
    """List the namespaces, and then note new ones for as long as the trackers allow."""

    def note(name: str) -> None:
        if not may_be_own(answers, name):
            answers.keep(_key(name), True)

    with suppress(P2PError):
        page = first = trackers.list("", limit=PAGE)
        while page.files:
            for record in page.files:
                note(record.name)
            space, slash, _ = page.files[-1].name.partition("/")
            page = trackers.list("", after=space + (slash and f"/{_LAST}"), limit=PAGE)
        with trackers.watch(from_index=first.index + 1) as changes:
            for change in changes:
                note(change.file.name)
    return AGAIN_S
