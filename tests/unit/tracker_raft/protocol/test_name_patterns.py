"""Which names the pattern of a search finds."""

import random
from fnmatch import fnmatchcase

import pytest

from tracker_raft.protocol.name_patterns import NamePattern, has_wildcard


@pytest.mark.parametrize(
    ("pattern", "found", "missed"),
    [
        ("*report*", "team/Reports", "team/repor/t"),
        ("REPORT", "team/Reports/q1.pdf", "team/rapport"),
        ("report*", "Reports/q1", "team/Reports"),
        ("*/q?.pdf", "a/b/Q1.PDF", "a/q10.pdf"),
        ("[A-C]x", "bX", "dx"),
        ("[^a-c]x", "dx", "Bx"),
        ("*[[]draft]*", "plan [Draft].txt", "plan draft.txt"),
        ("a[b", "xa[by", "ab"),
        ("a\\*", "a\\b", "a*"),
        ("caf\u00e9", "CAFE\u0301", "cafe"),
        ("CAFE\u0301", "caf\u00e9", "caf\u00e8"),
        ("caf?", "cafe\u0301", "cafes"),
        ("caf[e\u0301]", "CAF\u00c9", "cafe"),
        ("STRASSE", "Straße", "Strase"),
        ("straße", "STRASSE", "Strase"),
        ("stra?e", "Straße", "Strasse"),
        ("*[!ß]", "mas", "maß"),
        ("οδος", "ΟΔΟΣΤΡΩΜΑ", "ΟΔΟΙ"),
    ],
)
def test_a_pattern_finds_what_people_mean(pattern, found, missed):
    matches = NamePattern(pattern).matches
    assert [matches(found), matches(missed), matches(found)] == [True, False, True]


def test_wildcards_agree_with_fnmatch():
    draw = random.Random(1)
    parts = [*"ab/***??]", "[ab]", "[!a]", "[a-c]", "[b-ca-b]", "[]a]", "[a-]", "[c-a]", "[*]"]
    verdicts = set()
    for _ in range(300):
        pattern = "".join(draw.choices(parts, k=draw.randrange(6)))
        whole = pattern if has_wildcard(pattern) else f"*{pattern}*"
        matches = NamePattern(pattern).matches
        for _ in range(10):
            name = "".join(draw.choices("aaAbBc/-]*", k=draw.randrange(1, 6)))
            verdicts.add(verdict := matches(name))
            assert verdict == fnmatchcase(name.lower(), whole), (pattern, name)
    assert verdicts == {True, False}
