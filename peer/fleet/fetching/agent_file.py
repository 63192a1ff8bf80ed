"""Reads one file of a content through this machine's agent, as a file object.

The agent sends it from a :class:`~peer.reading.file.VerifiedFile`, so it is not hashed again here.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import ExitStack
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urlencode

from peer.fleet.agent_socket.connection import (
    ENDED,
    AgentFailed,
    AgentSilent,
    LocalAgent,
    NoHashes,
    explained,
)
from peer.fleet.fetching.stored_file import StoredFileReader
from peer.reading.file_object import SeekableFile, VersionFile, buffered
from tracker_raft.errors import LocalError
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import Cancel, interrupting

if TYPE_CHECKING:
    from http.client import HTTPResponse

SKIP_BYTES_MAX: Final = 1024 * 1024
"""The longest forward seek that is done by reading and dropping bytes, instead of by another
request."""

_log = logging.getLogger(__name__)


def open_through(
    agent: LocalAgent,
    content: bytes,
    path: str,
    direct: Callable[[float], SeekableFile],
    *,
    on_demand: bool = False,
    late: Cancel | None = None,
) -> VersionFile:
    """Open the file ``path`` of a content through the agent. ``direct`` opens it without the agent,
    given the time that was spent waiting for the agent. ``late`` ends the wait for the file to
    open.

    If the agent's store has the file, it is read there. It can then be mapped, and stays readable
    when the store removes it. With ``on_demand``, the agent is not made to fetch the whole content.
    """
    began_s = time.monotonic()
    try:
        stored = StoredFileReader(agent, content, path)
    except (NoHashes, AgentSilent) as error:
        _log.warning("reading without the agent: %s", error)
        return buffered(direct(time.monotonic() - began_s))
    except AgentFailed, OSError:
        pass  # not yet
    else:
        return VersionFile(stored)
    try:
        return buffered(AgentFile(agent, content, path, direct, on_demand, late))
    except AgentFailed as error:
        _log.info("reading without the agent: %s", error)
        return buffered(direct(time.monotonic() - began_s))


class AgentFile(SeekableFile):
    """A file that the agent fetches. Reads wait for their bytes, which are fetched first.

    ``direct`` opens the content without the agent. It is called when the agent fails, and reads go
    on at the same position. The ambient token ends a wait for the agent, and the file stays usable.
    """

    def __init__(
        self,
        agent: LocalAgent,
        content: bytes,
        path: str,
        direct: Callable[[float], SeekableFile],
        on_demand: bool = False,
        late: Cancel | None = None,
    ) -> None:
        """Request the file from the agent. Raises :class:`AgentFailed` if the agent cannot fetch
        it."""
        super().__init__()
        self._agent = agent
        self._place = f"/content/{content.hex()}"
        if path:
            self._place += f"/{quote(path)}"
        if path or on_demand:  # 'here' keeps an older agent from fetching all of the content
            takes = "ranges" if on_demand else "file"
            self._place += f"?{urlencode({'here': 1, 'takes': takes, 'trackers': agent.trackers})}"
        self._on_demand, self._run_bytes = on_demand, 0
        """On demand, a request covers one read, and more after many reads in a row."""
        self._tag = f'"{content.hex()}"'
        self._direct = direct
        self._own: SeekableFile | None = None
        self._request = ExitStack()
        self._ends.callback(self._stop)
        self._response: HTTPResponse | None = None
        self._next = 0
        """The position of the next byte of the response."""
        self._ask(0, late)

    def _stop(self) -> None:
        """Close the request and any direct reader. The agent then stops fetching, unless others
        want the content."""
        self._request.close()
        if self._own is not None:
            self._own.close()

    def rest(self) -> None:
        self._response = None
        self._request.close()
        if self._own is not None:
            self._own.rest()

    def _read(self, view: memoryview) -> int:
        if self._own is None:
            view = view[: max(self.size - self._position, 0)]
            if not view:
                return 0
            began_s, cancel = time.monotonic(), interrupting() or Cancel()
            for may_ask_again in (True, False):
                try:
                    with explained(), cancel.waking(self._end_request.set):
                        return self._receive(view)
                except AgentFailed as error:
                    self._response = None
                    if cancel.is_set():
                        self._request.close()
                        raise LocalError("the read was cancelled") from None
                    # It closes connections on which nothing is read, so ask once more.
                    if isinstance(error, AgentSilent) or not may_ask_again:
                        _log.warning("reading without the agent: %s", error)
                        break
            self._request.close()
            self._own = self._direct(time.monotonic() - began_s)
        self._own.seek(self._position)
        return self._own.readinto(view) or 0  # it never has nothing for now

    def _receive(self, view: memoryview) -> int:
        """Read from the agent's response into ``view``, and return the count. Raises
        :class:`AgentFailed` or a connection error if the agent has failed."""
        ahead = self._position - self._next
        left = 0 if self._response is None else self._response.length or 0
        if not 0 <= ahead < min(SKIP_BYTES_MAX + 1, left):
            self._request.close()
            self._run_bytes = 0 if ahead else self._run_bytes
            self._ask(self._position, count=max(len(view), self._run_bytes // 4))
            ahead = 0
        assert self._response is not None
        if ahead and len(self._response.read(ahead)) < ahead:
            raise AgentFailed(ENDED)
        count = self._response.readinto(view)
        if not count:
            raise AgentFailed(ENDED)
        self._next = self._position + count
        self._run_bytes += count
        return count

    def _ask(self, position: int, cancel: Cancel | None = None, count: int = 0) -> None:
        """Request the bytes from ``position`` on. The first request has no ``count``."""
        last = position + count - 1 if self._on_demand else ""
        ranges = {"Range": f"bytes={position}-{last}"} if count else {}
        method = "HEAD" if self._on_demand and not count else "GET"
        self._end_request: Cancel = Cancel(*filter(None, [cancel, interrupting()]))
        with ExitStack() as ends:
            response = ends.enter_context(
                self._agent.get(self._place, ranges, self._end_request, method=method)
            )
            length = response.headers["Content-Length"]
            if length is None or response.headers["ETag"] != self._tag:
                raise AgentFailed("the agent sends another file")
            self.size = self.size if count else int(length)
            self._response, self._next = response, position
            self._request = ends.pop_all()

    def __repr__(self) -> str:
        return f"<AgentFile {self.size} bytes at {self._position}>"
