"""The log run again: an answer that no single tracker gives is found."""

from __future__ import annotations

import pytest

from tracker_raft.testing.replay import Answer, PlacedWrite, too_early, unexplained

A, B = "aa" * 8, "bb" * 8
PEER = f"c1-0 of {A}"


def answers() -> list[Answer]:
    """Two versions, a read between them and one behind, a removal and a read of nothing."""
    return [
        Answer(0, 1, (5, 0), "publish", "x", A, 1),
        Answer(1, 2, (5, 0), "list", "x", A, 1),
        Answer(1, 3, (6, 3), "publish_many", "x", B, 2),
        Answer(4, 5, (6, 0), "versions", "x", f"{A} {B}", 2),
        Answer(6, 7, (9, 1), "remove", "x", f"{A} {B}", 2),
        Answer(8, 9, (9, 0), "list", "x", None, 0),
    ]


def other_answers() -> list[Answer]:
    """A tag of the older of two versions, and a peer that comes and goes."""
    return [
        *answers()[:3],
        Answer(4, 5, (7, 0), "tag", "x@live", A, 1),
        Answer(6, 7, (7, 0), "lookup", "x@live", A, 1),
        Answer(8, 9, (8, 0), "untag", "x@live", A, 1),
        Answer(10, 11, (9, 0), "join", PEER, "partial", 0),
        Answer(12, 13, (9, 0), "peers", PEER, "partial", 0),
        Answer(14, 15, (10, 0), "complete", PEER, "complete", 0),
        Answer(16, 17, (10, 0), "peers", PEER, "complete", 0),
        Answer(18, 19, (11, 0), "leave", PEER, None, 1),
        Answer(20, 21, (11, 0), "peers", PEER, None, 0),
    ]


def test_answers_of_one_log_are_explained_in_any_order() -> None:
    """Broken: a good run fails."""
    for given in (answers(), other_answers()):
        assert list(unexplained(given[::-1], [])) == []
        assert list(too_early(given[::-1])) == []


@pytest.mark.parametrize(
    ("at", "wrong"),
    [
        (1, {"value": B, "version": 2}),
        (2, {"version": 3}),
        (3, {"value": A, "version": 1}),
        (4, {"version": 1}),
        (5, {"value": B, "version": 2}),
    ],
)
def test_an_answer_of_another_state_is_found(at: int, wrong: dict[str, object]) -> None:
    """Broken: a write that ran twice, or a read of another entry than it names, passes."""
    given = answers()
    given[at] = given[at]._replace(**wrong)
    ((found, expected),) = unexplained(given, [])
    assert found == given[at]
    assert expected == str(answers()[at])


@pytest.mark.parametrize(
    ("at", "wrong"),
    [
        (4, {"value": B, "version": 2}),
        (5, {"value": B, "version": 2}),
        (7, {"value": None}),
        (9, {"value": "partial"}),
        (10, {"version": 0}),
        (11, {"value": "complete"}),
    ],
)
def test_a_wrong_answer_about_a_tag_or_a_peer_is_found(at: int, wrong: dict[str, object]) -> None:
    """Broken: the load uses tags and swarms, and nobody looks at what the trackers say of them."""
    given = other_answers()
    given[at] = given[at]._replace(**wrong)
    assert [found for found, _ in unexplained(given, [])] == [given[at]]


def test_writes_whose_answer_was_lost_count_where_a_watch_showed_them() -> None:
    """Broken: the first lost answer makes every later version look wrong, or is passed over."""
    (_, read, *rest), shown = answers(), PlacedWrite((5, 0), "x", A, 1)
    assert list(unexplained([read, *rest], [shown])) == []
    assert [one for one, _ in unexplained([read, *rest], [])] == [read, rest[0], rest[1], rest[2]]
    *before, _, lookup, untag = other_answers()[:6]
    shown = PlacedWrite((7, 0), "x@live", A, 1)
    assert list(unexplained([*before, lookup, untag], [shown])) == []
    assert [one for one, _ in unexplained([*before, lookup, untag], [])] == [lookup, untag]


def test_a_place_before_that_of_an_earlier_answer_is_found() -> None:
    """Broken: a stale read passes, because at its place in the log it was right."""
    first, read, second, *_ = answers()
    stale = read._replace(called=3.5, returned=4)
    assert list(too_early([first, second, stale])) == [(second, stale)]
    overlapping = read._replace(called=2.5, returned=4)
    assert list(too_early([first, second, overlapping])) == []


@pytest.mark.parametrize(
    ("numbers", "continues", "is_explained"),
    [
        ((1, 2, 3), True, True),
        ((1, 1, 2), True, False),
        ((1, 1, 2), False, True),
        ((1, 2, 1), False, False),
    ],
)
def test_numbers_begin_again_only_before_the_cluster_version_rises(
    numbers: tuple[int, ...], continues: bool, is_explained: bool
) -> None:
    given = [
        Answer(0, 1, (index, position), operation, "x", A, number)
        for index, number in enumerate(numbers, 1)
        for position, operation in enumerate(("publish", "remove"))
    ]
    assert ([*unexplained(given, [], continues_numbers=continues)] == []) == is_explained
