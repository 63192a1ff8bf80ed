"""Listings that come in pages."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from tracker_raft.client.decoding import Kind, decoder, read_key, read_reply
from tracker_raft.client.transport.call import Reply
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import check_name
from tracker_raft.protocol.operation import Operation


def pages[T](
    call: Callable[[Operation], Reply],
    make: Callable[..., Operation],
    what: str,
    kind: Kind[T],
    key: Callable[[T], tuple[str, ...]],
    cursor: Callable[[dict[str, Any]], tuple[str, ...]] = lambda body: (),
) -> Iterator[tuple[Reply, list[T]]]:
    """Read a listing page by page, and yield each reply with its decoded rows.

    ``make`` builds the operation for the rows after a key, which is that of the last row so far.
    ``cursor`` reads a later key from a reply that has one, and such a page may be empty. ``what``
    names the rows in the reply, and ``kind`` is what each of them holds. Raises :class:`BadRequest`
    for a page that does not go on after the one before.
    """
    after: tuple[str, ...] = ()
    read = decoder(kind)
    while True:
        operation = make(*after)
        reply = call(operation)
        page = read_key(operation, reply, what, lambda rows: [*map(read, rows)])
        end = max(read_reply(operation, reply, cursor), key(page[-1]) if page else ())
        if end:
            before, after = after, end
            check_advance(operation, reply, before, after)
        yield reply, page
        if not end or not read_key(operation, reply, "more", bool):
            return


def name_cursor(body: dict[str, Any]) -> tuple[str, ...]:
    """Return the last name that a page of a search has examined."""
    return (check_name(body["after"]),) if "after" in body else ()


def check_advance(
    operation: Operation, reply: Reply, before: tuple[Any, ...], after: tuple[Any, ...]
) -> None:
    """Raise :class:`BadRequest` unless a page ends after the one before. Otherwise a tracker could
    make a listing last for ever."""
    if after <= before:
        raise BadRequest(
            f"a page of {reply.endpoint} for {operation.op} ends at {after!r:.200}, expected a "
            f"position after {before!r:.200}"
        )
