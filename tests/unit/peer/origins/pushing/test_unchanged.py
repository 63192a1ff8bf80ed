"""Marks tell which files of a version an origin still has."""

from copy import replace
from types import SimpleNamespace

import pytest

from peer.origins.draft import draft_of
from peer.origins.files import OriginFile
from peer.origins.pushing.unchanged import marks_of, unchanged

FILES = [OriginFile(path, 1, "1") for path in "abcde"] + [OriginFile("f", 1, "", sha256=bytes(32))]
RECORD = SimpleNamespace(content=b"c", size=6, origin_note="")


@pytest.mark.parametrize(
    ("url", "content", "count", "kept"),
    [("u", b"c", 6, "bcdef"), ("u", b"c", 3, "cdef"), ("other", b"c", 6, "f"), ("u", b"x", 6, "")],
)
@pytest.mark.parametrize("first", [[], [replace(FILES[0], version="2")]], ids=["gone", "changed"])
def test_a_change_costs_its_group(first, url, content, count, kept):
    marks = marks_of(url, content, FILES, count)
    found = unchanged("u", [*first, *FILES[1:]], RECORD, draft_of(FILES), [marks])
    assert "".join(one.path for one in found) == kept
