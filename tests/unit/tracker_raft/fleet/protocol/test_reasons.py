"""The table of what may be deleted is that of the manual, for every combination of reasons."""

import re
from itertools import combinations, product
from pathlib import Path

import pytest

from tracker_raft.errors import BadRequest
from tracker_raft.fleet.machine.reasons import Copy, copy_reasons
from tracker_raft.fleet.protocol.inherited import RUNS_MAX, inherited_runs, inherited_text
from tracker_raft.protocol.deletion_rules import (
    Pressure,
    Rank,
    Reason,
    Worth,
    in_order,
    standing,
    worth_of,
)

DOCS = Path(__file__).parents[5] / "docs"
PAGE = (DOCS / "fleet/reference/deletion.md").read_text()
OVERRIDES = {
    Pressure[cause.upper()]: {*re.findall(r"`(\w+)`", reasons)}
    for cause, reasons in re.findall(r"(?m)^\| `(\w+)` \|(?:[^|\n]*\|){2}([^|\n]*)\|$", PAGE)
}
NEVER_OVERRIDDEN = re.findall(r"`(\w+)`", PAGE.partition("Nothing overrides")[2].partition(".")[0])
COPIES = [Copy(*facts) for facts in product((False, True), repeat=len(Copy._fields))]


@pytest.mark.parametrize("most", [2, pytest.param(len(Reason), marks=pytest.mark.full)])
def test_a_pressure_overrides_only_the_reasons_that_the_manual_names(most):
    assert sorted([*NEVER_OVERRIDDEN, *set().union(*OVERRIDES.values())]) == sorted(Reason)
    for pressure, count in product(Pressure, range(most + 1)):
        firm = {*Reason} - OVERRIDES[pressure]
        for reasons in combinations(Reason, count):
            assert firm.intersection(reasons) == {*standing(reasons, pressure)}


def test_the_guide_sorts_each_reason_by_whether_it_prevents_an_eviction():
    tables = (DOCS / "fleet/retention.md").read_text().partition("### The reasons")[2]
    firm, weak = (re.findall(r"(?m)^\| `(\w+)` \|", one) for one in tables.split("These do not"))
    assert sorted([*firm, *weak]) == sorted(Reason)
    assert {*firm} == {*standing(Reason, Pressure.ROOM)}


@pytest.mark.parametrize("reason", [Reason.TAGGED, Reason.RELEASED, Reason.RUNNING, Reason.UNDO])
def test_no_fact_and_no_pressure_takes_the_last_copy_of_a_needed_version(reason):
    for copy, pressure in product(COPIES, Pressure):
        assert not copy.is_last or standing(copy_reasons(copy, [reason]), pressure)


def test_a_copy_that_was_asked_for_gives_way_only_to_its_own_name():
    for copy, pressure in product(COPIES, Pressure):
        if copy.is_asked_for and not standing(copy_reasons(copy, ()), pressure):
            assert pressure is Pressure.NEXT_VERSION
            assert copy.is_expendable or not copy.is_last


def test_the_only_source_goes_last():
    for copy in COPIES:
        rank = worth_of(copy_reasons(copy, ()), Worth()).rank
        assert (rank is Rank.LAST_COPY) == (copy.is_last and copy.is_only_source)


def test_the_words_of_older_trackers_keep_their_force():
    words = ["released", "handover", "base", "earlier_good", "unknown"]
    assert in_order(words) == ["in_use", "released", "running", "surplus"]


def test_a_supplied_file_never_counts_as_inherited():
    assert inherited_text([(True, 1), (True, 1), (False, 1), (True, 1)]) == "0-2,3-4"
    runs = inherited_runs(inherited_text((bool(at % 2), at) for at in range(1000)))
    assert [at for run in runs for at in run] == [*range(1, 1000, 2)][-RUNS_MAX:]
    with pytest.raises(BadRequest):
        inherited_runs("0-")
