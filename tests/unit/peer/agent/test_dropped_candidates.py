"""Which stored versions an agent would free if retention has dropped them."""

from peer.agent.dropped import replaced
from peer.store import StoredContent


def version(number, *, pinned=False, placed=False):
    return StoredContent(b"%d" % number, 1, (f"m@v{number}",), number, 0, pinned, placed)


def test_an_older_version_stays_if_it_is_pinned_or_placed():
    stored = [version(1), version(2, pinned=True), version(3, placed=True), version(4, placed=True)]
    assert replaced(stored) == [b"1"]
