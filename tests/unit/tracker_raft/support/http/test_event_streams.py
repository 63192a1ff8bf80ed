"""Server-sent events."""

from __future__ import annotations

from tracker_raft.support.http.streams import UNREAD_BYTES_MAX, EventStream


class Listener:
    """It reads nothing until :meth:`read`."""

    def __init__(self) -> None:
        self.unread = b""
        self.is_closed = False

    def unread_bytes(self) -> int:
        return len(self.unread)

    def push(self, data: bytes) -> None:
        self.unread += data

    def abort(self) -> None:
        self.is_closed = True

    def read(self) -> bytes:
        read, self.unread = self.unread, b""
        return read


def test_whoever_reads_stays_however_large_an_event_is() -> None:
    """Broken: one large document ends every live page, again and again."""
    stream, reader, sleeper = EventStream(), Listener(), Listener()
    stream.join(reader)
    stream.join(sleeper)
    large = bytes(UNREAD_BYTES_MAX + 1)
    for _ in range(3):
        stream.push(large)
        assert reader.read() == large
    assert [*stream.listeners] == [reader]
    assert sleeper.is_closed and sleeper.unread == large
