"""A download holds a content while it makes progress, and briefly after its connection ends."""

from peer.transfer.upload.borrowers import PROGRESS_S, RETURN_S, Borrowers


def test_a_connection_that_asks_for_nothing_more_loses_its_hold():
    (borrowers := Borrowers()).asked("c", b"a", 0)
    assert borrowers.holds(b"a", PROGRESS_S - 1) and not borrowers.holds(b"b", 0)
    borrowers.left("c", PROGRESS_S)
    assert not borrowers.holds(b"a", PROGRESS_S)


def test_a_download_has_time_to_connect_again():
    (borrowers := Borrowers()).asked("c", b"a", 0)
    borrowers.left("c", 1)
    assert borrowers.holds(b"a", RETURN_S) and not borrowers.holds(b"a", RETURN_S + 1)
