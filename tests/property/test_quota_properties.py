"""What is counted for quotas, beside a count of all records."""

from __future__ import annotations

from copy import replace

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st
from machine_logs import (
    ANN,
    BOB,
    CONTENTS,
    LIMITS,
    RISE_3,
    Logged,
    batches,
    logs,
    quotas,
    removes,
    retentions,
    tag_words,
)
from visible_state import visible

from tracker_raft.config import MachineLimits
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import operation_name
from tracker_raft.protocol.quotas import ReadQuota
from tracker_raft.support.checks import INTEGER_MAX

ROOMY = replace(LIMITS, names_per_key=9, sessions_max=9)
versions = st.builds(
    lambda name, content: ("publish", name, content, 1, 9, 16384, "", "", True),
    st.sampled_from(["a", "b"]),
    st.sampled_from(CONTENTS),
)
writes = st.one_of(versions, versions, batches, removes, tag_words, retentions, quotas)


@st.composite
def stories(draw: st.DrawFn) -> list[Logged]:
    """Ann and bob publish and remove the same few names, often up to their quota."""
    common = {"op": "set_quota", "size": draw(st.sampled_from([0, 2, 3]))}
    rows = [(1, 1, 1, common)]
    for seq, body in enumerate(draw(st.lists(writes, min_size=5, max_size=25)), 2):
        rows.append((draw(st.sampled_from([1, 2])), seq, seq, body))
    size = draw(st.sampled_from([1, 3]))
    entries = [tuple(rows[start : start + size]) for start in range(0, len(rows), size)]
    return [RISE_3, ANN, BOB, *(Logged(0, entry) for entry in entries)]


def recounted(machine: TrackerMachine) -> dict[bytes, tuple[int, int]]:
    """Names and bytes by account, as the records in a snapshot tell them."""
    found: dict[bytes, tuple[int, int]] = {}
    for _, packed in visible(machine).get("files", ()):
        versions = msgpack.unpackb(packed)[1]
        for version in versions:
            if len(version) > 8:
                names, size = found.get(version[8], (0, 0))
                found[version[8]] = names + (version is versions[-1]), size + version[2]
    return found


def counted(machine: TrackerMachine) -> dict[bytes, tuple[int, int]]:
    found = {}
    for key in CONTENTS:
        used = machine.query(ReadQuota(key.hex()))["used"]
        if used["names"] or used["size"]:
            found[key[:8]] = used["names"], used["size"]
    return found


@pytest.mark.full
@given(stories().map(lambda log: (log, ROOMY)) | logs().map(lambda log: (log, LIMITS)))
def test_counts_equal_a_recount(story: tuple[list[Logged], MachineLimits]) -> None:
    """Broken: after some order of publishes, replacements and removals a user has less room than
    their files leave, or more."""
    log, limits = story
    machine = TrackerMachine(limits)
    for index, entry in enumerate(log, 1):
        machine.apply(index, entry.pack())
        assert counted(machine) == recounted(machine)
    restored = TrackerMachine.restore(machine.snapshot(), limits)
    assert counted(restored) == counted(machine)
    assert counted(restored.for_new_cluster(1 << 40)) == counted(machine)


@pytest.mark.full
@given(stories())
def test_nobody_passes_a_quota_by_publishing(log: list[Logged]) -> None:
    """Broken: some way to publish is not stopped. A quota that is lowered, and names that others
    leave, may exceed it."""
    machine = TrackerMachine(ROOMY)
    rows = [(entry.time_ms, row) for entry in log for row in entry.rows]
    for index, (time_ms, row) in enumerate(rows, 1):
        before = {key: machine.query(ReadQuota(key.hex())) for key in CONTENTS}
        machine.apply(index, Logged(time_ms, (row,)).pack())
        if operation_name(row[3]) not in ("publish", "publish_many"):
            continue
        for key, shown in before.items():
            after = machine.query(ReadQuota(key.hex()))
            for kind in ("names", "size"):
                most = after["quota"][kind] or INTEGER_MAX
                assert after["used"][kind] <= max(most, shown["used"][kind])
