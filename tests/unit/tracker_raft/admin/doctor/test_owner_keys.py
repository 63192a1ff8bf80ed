"""``doctor`` warns before the key of an owner lapses."""

from tracker_raft.admin.doctor.owners import DAY_S, judge_owners
from tracker_raft.client.results import KeyState


def findings(days, *, revoked=False, owner="k"):
    key = KeyState("k", "publisher", "ann", 0.0, revoked, days * DAY_S)
    return " ".join(map(str, judge_owners([key], {owner: ["team"]})))


def test_the_warning_comes_two_weeks_ahead_and_then_names_the_invitation():
    assert not findings(22)
    assert "ann, who owns team, lapses in 13" in findings(24)
    assert "p2p-cluster invite --as publisher --name ann" in findings(38)


def test_other_keys_get_no_warning():
    assert not findings(38, revoked=True)
    assert not findings(38, owner="other")
