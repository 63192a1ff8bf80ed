"""The pages of a search: how much work each does, and what its cursor reveals."""

import pytest
from audited_machine import ANN, BOB, Audited
from machine_driver import Driver, publish

from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.files import List


@pytest.fixture(autouse=True)
def _short_pages(monkeypatch):
    monkeypatch.setattr("tracker_raft.machine.names.search.SEARCH_WORK_PER_ROW", 2)


def pages(driver, match, actor=None):
    found = [driver.machine.query(List(match=match), actor)]
    while found[-1]["more"]:
        found.append(driver.machine.query(List(after=found[-1]["after"], match=match), actor))
    return found


def having(names, driver=None):
    driver = driver or Driver()
    for name in names:
        driver.ok(publish(name, "a"))
    return driver


def test_a_page_ends_after_its_work_even_without_a_result():
    found = pages(having(f"n/{number:02}" for number in range(60)), "59")
    assert len(found) > 2
    assert [one["name"] for page in found for one in page["files"]] == ["n/59"]


def test_long_names_accents_and_wildcards_make_pages_shorter():
    def count(ending, match):
        return len(pages(having(f"{number:02}{ending}" for number in range(30)), match))

    assert count("e" * 8, "x") < count("e" * 400, "x") < 30
    assert count("e" * 400, "*?" * 250 + "[x]") == 30
    assert count("e" * 8, "x") < count("\u00e9" * 8, "x")
    assert count("e" * 8, "x") < count("e" * 8, "*[x]")


@pytest.mark.parametrize("match", ["7", "secret", "*"])
def test_neither_the_cursor_nor_the_length_of_a_page_reveals_a_hidden_name(match):
    seen = [f"{space}/{number}" for space in "az" for number in range(25)]
    hiding = Audited(ANN)
    hiding.ok({"op": "create_namespace", "namespace": "m"})
    hiding.ok({"op": "close_namespace", "namespace": "m", "closed": True})
    having([*seen, "m", *(f"m/secret-{number}" for number in range(40))], hiding)
    expected = pages(having(seen, Audited(ANN)), match, Actor(*BOB))
    assert len(expected) > 2
    assert pages(hiding, match, Actor(*BOB)) == expected != pages(hiding, match, Actor(*ANN))
