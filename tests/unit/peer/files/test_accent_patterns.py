"""A pattern matches a name whether their accents are composed or characters of their own."""

import itertools
import logging
from unicodedata import normalize

import pytest
from destinations import download

from peer.content.file_filter import compile_patterns, spelled_by
from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.files.deliveries.ownership import Ownership
from peer.files.source.listing import walk
from peer.files.source.mistakes import MistypedExclusion
from peer.files.source.scan import scan
from peer.files.source.selection import Selection

FORMS = "NFC", "NFD"
each_pair = pytest.mark.parametrize(("typed", "stored"), [*itertools.product(FORMS, FORMS)])
TREE = "résumé.txt", "resume.txt", "été/a.csv", "été/ça/b.csv", "한글.txt"


def deliver(source, copy, pattern):
    owned = Ownership(WrittenVersions(copy), deletes=True)
    download(scan(source), copy, include=[pattern], owned=owned)


def write(top, paths, form, text=""):
    for path in paths:
        place = top / normalize(form, path)
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(text)


def listed(top, selection):
    return {normalize("NFC", path) for path in walk(top, False, selection).files} - {".p2pignore"}


@each_pair
@pytest.mark.parametrize(
    ("pattern", "matched"),
    [
        ("résumé.txt", {"résumé.txt"}),
        ("r?sum?.txt", {"résumé.txt", "resume.txt"}),
        ("r[éè]sum[à-ü].txt", {"résumé.txt"}),
        ("r[!é]*", {"resume.txt"}),
        ("été/", {"été/a.csv", "été/ça/b.csv"}),
        ("/été/ça/*.csv", {"été/ça/b.csv"}),
        ("/?t?/**/b.csv", {"été/ça/b.csv"}),
        ("한?.txt", {"한글.txt"}),
    ],
)
def test_include_and_exclude_match_both_forms(tmp_path, typed, stored, pattern, matched):
    write(tmp_path, TREE, stored)
    pattern = normalize(typed, pattern)
    assert listed(tmp_path, Selection(include=pattern)) == matched
    assert listed(tmp_path, Selection(exclude=pattern)) == {*TREE} - matched


@each_pair
@pytest.mark.parametrize(
    ("lines", "ignored"),
    [
        ("résumé.txt", {"résumé.txt"}),
        ("# é\n\n*.txt\n!résumé.txt", {"resume.txt", "한글.txt"}),
        ("!résumé.txt\nr*", {"résumé.txt", "resume.txt"}),
        ("/été/ça/", {"été/ça/b.csv"}),
        ("été/*\n!été/ça", {"été/a.csv"}),
    ],
)
def test_an_ignore_file_matches_both_forms(tmp_path, typed, stored, lines, ignored):
    write(tmp_path, TREE, stored)
    (tmp_path / ".p2pignore").write_bytes(normalize(typed, lines).encode())
    assert listed(tmp_path, Selection()) == {*TREE} - ignored


@pytest.mark.parametrize("pattern", ["re*", "re??um*", normalize("NFD", "résume*")])
def test_what_a_pattern_excludes_as_it_is_written_stays_excluded(tmp_path, pattern):
    assert compile_patterns([pattern]).fullmatch(normalize("NFD", "résumé.txt"))


@pytest.mark.parametrize("form", FORMS)
def test_a_reader_of_one_file_gets_the_twin_that_it_has_spelled(form):
    twins = [normalize(one, "é") for one in FORMS]
    assert spelled_by([normalize(form, "/é")], twins) == [normalize(form, "é")]
    assert spelled_by([normalize(form, "é"), "a"], [*twins, "a"]) == [*twins, "a"]


@each_pair
def test_an_update_deletes_only_what_matches_and_names_it(tmp_path, caplog, typed, stored):
    part, copy = tmp_path / "part", tmp_path / "copy"
    write(part, ["été/a.csv"], stored, "new")
    write(copy, ["été/a.csv", "été/old.csv", "été/mine.txt", "ete/mine.csv"], stored, "old")
    with caplog.at_level(logging.WARNING):
        deliver(part, copy, normalize(typed, "été/*.csv"))
    assert listed(copy, Selection()) == {"été/a.csv", "été/mine.txt", "ete/mine.csv"}
    assert (copy / normalize(stored, "été/a.csv")).read_text() == "new"
    assert "deleted 1 file" in caplog.text and "old.csv" in caplog.text


@pytest.mark.parametrize("has_both", [False, True])
@pytest.mark.parametrize(("typed", "other"), [FORMS, FORMS[::-1]])
def test_an_update_keeps_the_twin_of_the_file_that_it_spells(tmp_path, typed, other, has_both):
    part, copy = tmp_path / "part", tmp_path / "copy"
    write(part, ["é.txt"], typed, "new")
    write(copy, ["é.txt"], other, "mine")
    if (copy / normalize(typed, "é.txt")).exists():
        pytest.skip("this volume has no twins")
    write(copy, ["é.txt"] if has_both else [], typed, "old")
    deliver(part, copy, normalize(typed, "é.txt"))
    found = [(copy / normalize(form, "é.txt")).read_text() for form in (typed, other)]
    assert found == ["new", "mine"]


@each_pair
def test_a_path_from_outside_is_refused_in_both_forms(tmp_path, monkeypatch, typed, stored):
    monkeypatch.chdir(tmp_path)
    write(tmp_path, ["docs/é.txt"], stored)
    with pytest.raises(MistypedExclusion, match="matches nothing"):
        walk("docs", False, Selection(exclude=normalize(typed, "docs/é.txt")))
