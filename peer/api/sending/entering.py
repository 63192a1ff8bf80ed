"""Lets a receiver into the sender's cluster, and says why that fails in the terms of ``send``."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from peer.api.sending.kept_key import KeptKey
from peer.progress import Progress
from peer.transfer.download.errors import NoSource
from tracker_raft.client.transport.clocks import read_clocks
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust.joining import OtherAuthority, join_with_key, reach, rejoin
from tracker_raft.errors import Forbidden, NoTracker, OutcomeUnknown, Unavailable
from tracker_raft.identity.authority import new_key
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.own_clusters import own_name
from tracker_raft.identity.validity import difference
from tracker_raft.support.system import real_time as time

REACH_S: Final = 8.0
JOIN_S: Final = 20.0
"""The time for a join once the sender has answered. It may be busy with a whole class."""
ASK_S: Final = 1.0
STALL_S: Final = 1.0
FREED_S: Final = 2.0
"""A refused token is tried for this long, because the sender may be freeing a place."""
PAUSE_S: Final = 0.1


class _HasEnded(NoSource):
    """The sender's port refuses connections."""


def folders_of(dest: str | os.PathLike[str] | None) -> list[Path]:
    """Return where an earlier receiver with this destination may have left its key."""
    if dest is None:
        return [Path()]
    place = Path(os.path.abspath(dest))  # noqa: PTH100 resolve() would follow links
    return [*dict.fromkeys([place.parent, place, Path(os.path.realpath(place)).parent, Path()])]


def enter(line: JoinToken, directory: Path, kept: KeptKey, folders: Sequence[Path]) -> bytes:
    """Put credentials into ``directory``, and return their key. A new key is on disk before it
    joins, because an attempt whose answer is lost may have used the token."""
    reach(line, REACH_S)
    if (key := kept.find(folders)) is not None:
        try:
            rejoin(line, directory, key, JOIN_S)
        except Forbidden:  # it has never joined, or has given its place back
            kept.remove()
        else:
            return key
    key, until_s = new_key(), time.monotonic() + FREED_S
    kept.keep_for_now(key, folders)
    while True:
        try:
            join_with_key(line, directory, key, own_name(), JOIN_S)
        except Forbidden:
            if time.monotonic() > until_s:
                kept.remove()
                raise Forbidden(
                    "this token is used up or mistyped; nothing was fetched. If you have begun to "
                    "receive with it, repeat that with the same destination. Otherwise ask the "
                    "sender to run 'send' again, with --to N for several receivers"
                ) from None
            time.sleep(PAUSE_S)
        else:
            return key


class EndWatch:
    """A progress callback that ends a stalled fetch if its sender has ended, which is for good."""

    def __init__(self, line: JoinToken, progress: Callable[[Progress], object] | None) -> None:
        self._place, self._progress = line.trackers[0], progress
        self._done, self._since_s = 0, time.monotonic()

    def __call__(self, now: Progress) -> None:
        if self._progress is not None:
            self._progress(now)
        is_stalled = now.phase == "fetching" and (now.silent_s is None or now.silent_s > STALL_S)
        if not is_stalled or now.bytes_done != self._done or 0 < now.bytes_total <= now.bytes_done:
            self._done, self._since_s = now.bytes_done, time.monotonic()
        elif time.monotonic() > self._since_s + STALL_S:
            try:
                socket.create_connection((self._place.host, self._place.port), ASK_S).close()
            except ConnectionRefusedError:
                raise _HasEnded("the sender has ended") from None
            except OSError:  # the route may come back
                pass
            self._since_s = time.monotonic()


@contextmanager
def naming_the_route(line: JoinToken) -> Iterator[None]:
    """Word the errors of a cluster for a user who knows only a sender."""
    place = line.trackers[0]
    route = (
        f"If 'send' has ended, ask for a new token. Otherwise this machine cannot reach ports "
        f"{place.port} and {place.port + 1} of {place.host}. There is no relay: both machines need "
        f"a route, as in one network or VPN, and the sender's firewall must let those ports in"
    )
    try:
        yield
    except OtherAuthority:
        raise Forbidden(
            f"the 'send' of this token has ended, and another one runs at {place}; nothing was "
            f"fetched. Ask the sender for the new token"
        ) from None
    except _HasEnded:
        raise NoSource(
            "'send' has ended: the sender has stopped it, or has changed a file. Ask for a new "
            "token. If the files are the same, that continues where this one has stopped"
        ) from None
    except NoSource as error:
        raise NoSource(
            f"nothing more comes from the sender. {route}. A repeat continues the transfer"
        ) from error
    except (Unavailable, OutcomeUnknown) as error:
        for clock in read_clocks(line.trackers, Deadline(ASK_S)).values():
            if clock.differs:
                raise Forbidden(
                    f"the sender's clock is {difference(clock.ahead_s)} this machine's, so its "
                    f"certificate is not valid here. Correct the wrong clock; if it is the "
                    f"sender's, run 'send' again"
                ) from error
        raise NoTracker(
            f"the sender does not answer. {route}. 'send --listen HOST' chooses another of its "
            f"addresses"
        ) from error
