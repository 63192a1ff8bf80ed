"""Who reads a closed namespace, and when that is decided again."""

import pytest
from audited_machine import ANN, BOB

from tracker_raft.config import MachineLimits
from tracker_raft.errors import NotFound
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.namespaces import CloseNamespace, Namespaces
from tracker_raft.versions import NEWEST, Features

OWNER, STRANGER = Actor(*ANN), Actor(*BOB)


@pytest.fixture
def table():
    table = NamespaceTable(MachineLimits(), Digest(), Features(NEWEST))
    for name in ("closed", "open"):
        table.create(name, OWNER.key, OWNER, has_names=False)
    table.close(CloseNamespace("closed"), OWNER)
    return table


def test_only_a_closed_namespace_limits_its_readers(table):
    admits = table.readers("closed/m")
    assert admits(OWNER) and not admits(STRANGER)
    assert table.readers("open/m") is None
    assert table.readers("unknown/m") is None


@pytest.mark.parametrize("lines", [("with-role", "other"), ("other", "with-role")])
def test_joining_again_with_another_line_counts_as_a_change_of_rights(table, lines):
    table.grant("closed", "with-role", "reader", OWNER)
    before = table.generation
    table.line_changed(*lines)
    assert table.generation > before


def test_nobody_leaves_an_unknown_namespace(table):
    with pytest.raises(NotFound):
        table.leave("unknown", OWNER)


def test_the_last_page_repeats_nothing_and_announces_no_more(table):
    page = table.page(Namespaces(after="closed", limit=1), OWNER)
    assert ([one["namespace"] for one in page["namespaces"]], page["more"]) == (["open"], False)
