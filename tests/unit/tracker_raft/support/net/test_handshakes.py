"""The order of TLS handshakes at a port."""

from types import SimpleNamespace
from typing import Any

from tracker_raft.support.net.handshakes import HandshakeQueue


class Named:
    """A connection that a set can hold."""

    def __init__(self, source: str, *, kept: bool = False) -> None:
        self.place: Any = SimpleNamespace(source=source, kept=kept)


def test_no_source_waits_for_the_crowd_of_another() -> None:
    """Broken: a host with a thousand half handshakes keeps everyone else out."""
    queue: HandshakeQueue[Named] = HandshakeQueue()
    crowd, single = [Named("a") for _ in range(100)], Named("b")
    for one in [*crowd, single]:
        queue.add(one)
    assert [queue.pop(), queue.pop()] == [crowd[-1], single]


def test_members_go_first() -> None:
    """Broken: a tracker that comes back waits behind strangers, and its cluster for it."""
    queue: HandshakeQueue[Named] = HandshakeQueue()
    stranger, member = Named("a"), Named("b", kept=True)
    queue.add(stranger)
    queue.add(member)
    assert [queue.pop(), queue.pop(), queue.pop()] == [member, stranger, None]


def test_a_flood_from_reserved_sources_keeps_nobody_out() -> None:
    """Broken: one user of a tracker's machine keeps all other machines out."""
    queue: HandshakeQueue[Named] = HandshakeQueue()
    remote = Named("a")
    queue.add(remote)
    for _ in range(100):
        queue.add(Named("b", kept=True))
    assert remote in [queue.pop() for _ in range(4)]


def test_a_closed_connection_is_forgotten() -> None:
    """Broken: closed connections pile up in the queue, or are opened."""
    queue: HandshakeQueue[Named] = HandshakeQueue()
    some = [Named("a"), Named("a"), Named("b", kept=True)]
    for one in some:
        queue.add(one)
    for one in [*some, *some]:
        queue.discard(one)
    assert len(queue) == 0 and queue.pop() is None
