"""Server-sent events: the same bytes for all listeners. A slow one is dropped, never waited for."""

from __future__ import annotations

from typing import Final, Protocol

UNREAD_BYTES_MAX: Final = 512 * 1024
"""The most bytes of events that a listener may leave unread. Above it the connection is closed; a
browser connects again by itself."""
HELLO: Final = b"retry: 500\n\n"
"""The first bytes of an event stream. They tell the browser how many ms to wait before it
reconnects."""


class EventReader(Protocol):
    """A connection that receives events."""

    def unread_bytes(self) -> int: ...
    def push(self, data: bytes) -> None: ...
    def abort(self) -> None: ...


class EventStream:
    """A stream of server-sent events, which sends each change of a document to all its
    listeners."""

    def __init__(self) -> None:
        self.listeners: dict[EventReader, None] = {}
        self.dropped = 0
        """The number of listeners that were disconnected for being too slow."""

    def join(self, listener: EventReader) -> None:
        self.listeners[listener] = None

    def leave(self, listener: EventReader) -> None:
        self.listeners.pop(listener, None)

    def push(self, data: bytes) -> None:
        """Send ``data``, one or more whole events, to everybody."""
        for listener in list(self.listeners):
            if listener.unread_bytes() > UNREAD_BYTES_MAX:
                self.dropped += 1
                self.leave(listener)
                listener.abort()
            else:
                listener.push(data)


def event(data: bytes) -> bytes:
    """Encode ``data``, which has no line break, as one server-sent event."""
    return b"data: " + data + b"\n\n"
