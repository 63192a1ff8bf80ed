"""What ``doctor`` says about versions that nobody serves."""

from tracker_raft.fleet.doctor.missing_copies import judge_copies


def test_the_all_clear_names_what_was_checked():
    """Broken: it seems to cover a tagged older version, which is not checked."""
    (found,) = judge_copies([], [])
    assert "the newest version of each name is served" in repr(found)


def test_the_first_remedy_needs_no_agent():
    (found,) = judge_copies([], ["a@v3"])
    first, _, rest = repr(found).partition("If you run agents")
    assert "share PATH --name a@v3" in first
    assert "push" not in first
    assert "push PATH --name a@v3" in rest
