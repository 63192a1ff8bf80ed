"""Asks the agent of this machine, over its Unix socket."""

from __future__ import annotations

import json
import math
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import quote, urlencode

from peer.content.manifest import FileEntry
from peer.fetching.source_errors import NobodyServes
from peer.fleet.agent_socket import events
from peer.fleet.agent_socket.health import Sickness, sickness_of
from peer.fleet.agent_socket.location import connect
from peer.fleet.agent_socket.silence import is_silent, note_silence
from tracker_raft.config import Address
from tracker_raft.support.net.waking import shut_down_by
from tracker_raft.support.system import forks
from tracker_raft.support.system.cancel import Cancel

if TYPE_CHECKING:
    from http.client import HTTPResponse

LINE_BYTES_MAX: Final = 1024 * 1024
FAILURE_CHARS_MAX: Final = 2000
ENDED: Final = "the agent has stopped"
SILENT: Final = Sickness.SILENT.value


class AgentFailed(Exception):
    """The agent cannot serve a request. ``quiet`` means that the user needs no warning, because
    nothing was expected of the agent."""

    def __init__(self, reason: object, *, quiet: bool = False) -> None:
        super().__init__(str(reason) or type(reason).__name__)
        self.quiet = quiet


class AgentSilent(AgentFailed):
    """The agent has not answered in time."""


class AgentGaveUp(AgentFailed, NobodyServes):
    """No peer has served the agent."""


class NoHashes(AgentFailed):
    """The agent has a file, but nothing that is read from it could be verified."""


class StoredFile(NamedTuple):
    """Says where the agent's store has a file, and what that file must contain."""

    place: Path
    entry: FileEntry
    piece_bytes: int


class LocalAgent:
    """A client of the agent that listens at the socket ``place``. Any thread may call the methods,
    which raise :class:`AgentFailed`.

    ``trackers`` are the caller's. An agent of another cluster offers only what is in its store.
    ``answer_s`` shortens the wait for the next bytes of an answer.
    """

    def __init__(
        self, place: Path, trackers: Sequence[Address] = (), answer_s: float = math.inf
    ) -> None:
        self.place = place
        self._answer_s = answer_s
        self.trackers = ",".join(map(str, trackers))

    def about(self) -> dict[str, Any]:
        """Return the agent's release, peer id, process and store."""
        return self._json("/agent")

    def stored_file(self, content: bytes, path: str) -> StoredFile:
        """Ask where the agent's store has a file, and what that file must contain. It may be
        removed at any time, but an open file stays readable."""
        match self._json(f"/stored/{content.hex()}/{quote(path)}"):
            case {
                "file": str(place),
                "size": int(size),
                "executable": bool(executable),
                "piece_bytes": int(piece_bytes),
                "hashes": str(hashes),
            } if piece_bytes > 0:
                with explained():
                    entry = FileEntry(path, size, executable, bytes.fromhex(hashes))
                return StoredFile(Path(place), entry, piece_bytes)
        raise NoHashes("the agent is too old to verify what is read; upgrade it")

    @contextmanager
    def fetch(
        self, content: bytes, name: str = "", cancel: Cancel | None = None
    ) -> Iterator[Iterator[dict[str, Any]]]:
        """Have the agent fetch a content into its store unless it is there, and yield the events up
        to ``done``. ``name`` is the name that the caller asked for. ``cancel`` ends any wait for
        the agent. An empty ``content`` stands for the files at the origin of ``name``."""
        query = urlencode({"name": name, "trackers": self.trackers})
        with self.get(f"/fetch/{content.hex() or quote(name)}?{query}", cancel=cancel) as response:
            yield _events(response)

    @contextmanager
    def orders(
        self, reference: str, cluster: Sequence[str], about: Mapping[str, object], cancel: Cancel
    ) -> Iterator[Iterator[events.Order]]:
        """Be a worker for ``reference`` during the block, and yield the agent's orders.
        ``about`` has the fields of :class:`peer.fleet.agent.servers.Worker`: ``program``,
        ``parent``, ``bare``."""
        query = urlencode({"cluster": ",".join(cluster), "process": os.getpid(), **about})
        path = f"/orders/{quote(reference)}?{query}"
        with self.get(path, cancel=cancel, is_endless=True) as response, response, explained():
            yield (events.Order.of(one) for one in _events(response) if one.get("event") == "order")

    def report(
        self, order: events.Order, failure: str | None, cancel: Cancel | None = None
    ) -> None:
        """Send the outcome of ``order``, as :meth:`peer.fleet.agent.workers.Workers.report` takes
        it."""
        failure = failure and failure[:FAILURE_CHARS_MAX].encode(errors="replace").decode()
        body = json.dumps({"worker": order.worker, "number": order.number, "failure": failure})
        with self.get("/outcome", cancel=cancel, body=body) as response:
            response.close()

    def retire(self, reference: str) -> None:
        """Tell the agent that this host no longer has a server for ``reference``."""
        with self.get("/retire", body=json.dumps(reference)) as response:
            response.close()

    @contextmanager
    def get(
        self,
        path: str,
        headers: Mapping[str, str] | None = None,
        cancel: Cancel | None = None,
        *,
        body: str | None = None,
        is_endless: bool = False,
        method: str = "GET",
    ) -> Iterator[HTTPResponse]:
        """Send a request to the agent, and yield the response if it succeeds. A ``body`` is posted.
        An endless response may pause for any time."""
        from http.client import HTTPConnection  # it takes longer to load than a small fetch

        with (
            self._remembering_silence(),
            closing(HTTPConnection("localhost")) as connection,
            ExitStack() as waking,
        ):
            with explained():
                connection.sock = sock = connect(self.place, self._answer_s)
                if cancel is not None:  # the response takes the socket over, so use a second handle
                    waking.enter_context(
                        shut_down_by(cancel, waking.enter_context(forks.uninherited(sock.dup)))
                    )
                connection.request("POST" if body else method, path, body, dict(headers or {}))
                response = connection.getresponse()
                if response.status not in (200, 206):
                    text = response.read(LINE_BYTES_MAX).decode("utf-8", "replace").strip()
                    raise AgentFailed(text, quiet=response.status == 404)
                if is_endless:
                    sock.settimeout(None)
            yield response

    @contextmanager
    def _remembering_silence(self) -> Iterator[None]:
        if is_silent(self.place):
            raise AgentSilent(SILENT)
        try:
            yield
        except AgentSilent:
            note_silence(self.place)
            raise

    def _json(self, path: str) -> dict[str, Any]:
        with self.get(path) as response, explained():
            return _object(response.read())

    def __repr__(self) -> str:
        return f"<LocalAgent {self.place}>"


class OptionalAgent(LocalAgent):
    """A client for a program that can do without the agent, and so first asks whether it works."""

    @contextmanager
    def _remembering_silence(self) -> Iterator[None]:
        if (sickness := sickness_of(self.place, self._answer_s)) is not None:
            raise (AgentSilent if sickness is Sickness.SILENT else AgentFailed)(sickness)
        with super()._remembering_silence():
            yield


@contextmanager
def explained() -> Iterator[None]:
    """Turn the block's time-outs, connection errors and malformed answers into
    :class:`AgentFailed`."""
    from http.client import HTTPException

    try:
        yield
    except TimeoutError as error:
        raise AgentSilent(SILENT) from error
    except (ConnectionError, HTTPException) as error:
        raise AgentFailed(ENDED) from error
    except (OSError, ValueError) as error:
        raise AgentFailed(error) from error


def _events(response: HTTPResponse) -> Iterator[dict[str, Any]]:
    while True:
        with explained():
            line = response.readline(LINE_BYTES_MAX)
        if not line:
            raise AgentFailed(ENDED)
        if not line.startswith(b"data:"):
            continue
        with explained():
            event = _object(line[5:])
        if event.get("event") == events.FAILED:
            message = str(event.get("message", event.get("error")))
            if event.get("error") == "no_source":
                raise AgentGaveUp(message, quiet=True)
            raise AgentFailed(message, quiet=event.get("error") == "not_found")
        yield event


def _object(text: bytes) -> dict[str, Any]:
    value = json.loads(text)
    if not isinstance(value, dict):
        raise ValueError("expected an object")  # noqa: TRY004  # the text is wrong, not the program
    return value
