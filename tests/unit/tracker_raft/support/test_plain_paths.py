"""One function decides whether a path stays below its directory."""

import pytest

from tracker_raft.support.checks import is_plain_path


@pytest.mark.parametrize("path", ["a", "a/b", "...", "a..b/.c", "a/..b"])
def test_a_path_of_names_is_plain(path):
    assert is_plain_path(path)


@pytest.mark.parametrize("path", ["", "/a", "a/", "a//b", ".", "a/./b", "..", "a/../b"])
def test_an_empty_or_dot_segment_is_not_plain(path):
    assert not is_plain_path(path)


def test_a_caller_allows_only_the_segments_that_it_names():
    assert is_plain_path("/a//./b", allowed=("", "."))
    assert not is_plain_path("a/./b", allowed=("",))
    assert not is_plain_path("a/../b", allowed=("", "."))
