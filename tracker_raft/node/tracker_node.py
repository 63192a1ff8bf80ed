"""TrackerNode: one tracker in a thread of the calling program.

Rules
-----
* The caller's thread prepares the start, so Ctrl-C ends a slow join. The tracker's thread takes the
  lock of the data directory, and owns everything that is opened after that.
* Other threads reach the tracker only through its event loop.
* An error that stops the tracker is kept until a call has raised it.
* In a forked child the thread does not exist, so nothing there waits for it or stops it.
"""

from __future__ import annotations

import asyncio
import logging
import os
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn, Self

from tracker_raft.client.base import selecting
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.config import Address, NodeConfig, RaftTiming
from tracker_raft.errors import BadArgument, BadRequest, LocalError, NoLeader, P2PError, Unsupported
from tracker_raft.identity.credentials import DIRECTORY, Credentials
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.node import first_identity, joining, loop
from tracker_raft.node.environment import arguments_in
from tracker_raft.node.options import NodeOptions, Start, as_arguments
from tracker_raft.node.tracker import Tracker, within_descriptors
from tracker_raft.raft.startup.data_directory import owned
from tracker_raft.settings import Settings
from tracker_raft.support import awaiting
from tracker_raft.support.arguments import Duration, checked_methods, in_seconds
from tracker_raft.support.net import cooperative
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system import descriptors, forks
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.at_exit import close_at_exit
from tracker_raft.support.system.cancel import Cancel, interrupted_by, interrupting

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop


log = always_heard(logging.getLogger(__name__))

READY_LOOK_S: Final = 0.02
ELECTION_TIMEOUT_S: Final = RaftTiming().election_timeout_s


@checked_methods
class TrackerNode:
    """One tracker that runs in this program, in a thread of its own.

    Use it in ``with`` or ``async with``, or call :meth:`start` and :meth:`close`. It has the
    settings of ``p2p-cluster node``, and both kinds of tracker can be members of one cluster. It
    reads no environment variable, unless :meth:`from_environment` makes it, and does not become the
    default cluster of this machine. Pass it as ``trackers`` to a :class:`TrackerClient` or a
    ``Peer``, which then act with its identity.

    The tracker logs through :mod:`logging`. It leaves the program's signals, garbage collector,
    resource limits and event loop alone, and never exits the process. A forked child keeps neither
    the tracker's ports nor its lock, and cannot stop it. ``docs/embedding.md`` is the guide.

    Args:
        node: The tracker's id. It stays the same when the address changes.
        data_dir: The directory for its data. A tracker that is already there starts again.
        listen: The address for clients, as ``host:port``. Beyond loopback, a new cluster gets an
            identity: certificates, without which nobody can connect.
        members: The trackers that found the cluster together, including this one. It maps each id
            to the address at which the other trackers reach it, which is not its ``listen``
            address. Once the cluster is founded, the list only gives addresses; use ``add_node``
            and ``remove_node`` of a client to change the members. Without ``members`` and ``join``,
            this tracker founds a cluster alone.
        secret: The cluster's secret from :func:`new_secret`, or the ``Path`` of a file that has it.
            Give all trackers the same one. The cluster gets an identity, and is founded once all
            ``members`` have met with empty directories. A tracker that starts with an empty
            directory after that waits until a client calls ``add_node`` or ``replace_node`` for it.
            Without other ``members``, it first waits 3 seconds for those of an existing cluster.
        found: False declares that the cluster exists, so that empty directories never found a new
            one, as they would if all volumes were missing. Pass it from the second start on. An
            empty tracker then waits to be added, or fails if nobody could add it.
        join: A join token from :meth:`invite` or ``p2p-cluster invite --as tracker``, to join a
            running cluster without its ``secret``. The first start exchanges the token for a
            certificate. Later starts use that certificate, so you can keep passing the token, even
            after it has expired. For a cluster without identity, give the addresses of its trackers
            instead, and call ``add_node`` of a client.
        raft_listen: The address for the other trackers. None means its own address in ``members``,
            or the port after that of ``listen``.
        advertise: The address for clients that is announced to others. None means ``listen``.
        secure: Give a new cluster an identity even on loopback, where it has none by default. Only
            clients with a certificate can then connect. False does not turn an identity off.
        insecure: Let anybody who reaches a tracker without an identity do everything. By default it
            serves only this user and root, and a new cluster beyond loopback gets an identity. It
            removes no existing identity, and you cannot pass it with ``secure``.
        trust: Whose signatures the peers of a new cluster accept. ``"pinned"`` accepts the first
            signer of each name, and ``"cluster"`` accepts every publisher. None means ``"cluster"``
            with a new secret, and ``"pinned"`` without one.
        cluster: The name of the cluster. None means the name in ``data_dir``, or ``"p2p"``.
        http: The address for health checks, metrics and the live page, or ``"off"``. None means
            loopback, with the port of ``listen`` plus 80, or another one if that is in use.
        http_open: Serve ``http`` to everybody, without a certificate.
        http_cert: Your own HTTPS certificate for ``http``, with its chain (PEM).
        http_key: The private key of ``http_cert``, if it is in another file.
        election_timeout_s: Replace a leader that is silent for this time. Use the same value on all
            trackers.
        on_failure: A function that gets the error when the running tracker stops by itself, as
            after a disk failure, or when the others refuse it for good. It is called once, in the
            tracker's thread.

    Raises:
        BadArgument: An argument has a wrong type or form.

    Example:
        >>> with TrackerNode("n1", data_dir="n1", listen="127.0.0.1:7000") as node:
        ...     node.wait_ready()
        ...     print(node.is_leader, list(node.client.files()))
    """

    _is_embedded = True

    def __init__(
        self,
        node: str = "n1",
        *,
        data_dir: str | os.PathLike[str],
        listen: str | Address = "127.0.0.1:7000",
        join: str | Sequence[str | Address] | None = None,
        members: Mapping[str, str | Address] | Sequence[str] | None = None,
        secret: str | bytes | os.PathLike[str] | None = None,
        found: bool = True,
        raft_listen: str | Address | None = None,
        advertise: str | Address | None = None,
        secure: bool = False,
        insecure: bool = False,
        trust: SignerTrust | str | None = None,
        cluster: str | None = None,
        http: str | Address | None = None,
        http_open: bool = False,
        http_cert: str | os.PathLike[str] | None = None,
        http_key: str | os.PathLike[str] | None = None,
        election_timeout_s: Duration = ELECTION_TIMEOUT_S,
        on_failure: Callable[[P2PError], object] | None = None,
    ) -> None:
        if data_dir == "":
            raise BadArgument("data_dir is empty; the current directory is '.'")
        if isinstance(members, Mapping):
            members = [f"{one}={address}" for one, address in members.items()]
        self._options = NodeOptions(
            node=node,
            data_dir=Path(data_dir).absolute(),
            listen=str(listen),
            raft_listen=_text(raft_listen),
            members=tuple(members or ()),
            join=join if join is None or isinstance(join, str) else ",".join(map(str, join)),
            advertise=_text(advertise),
            cluster=cluster,
            insecure=insecure,
            secure=secure,
            trust=None if trust is None else SignerTrust.parse(trust),
            http=_text(http),
            http_open=http_open,
            http_cert=None if http_cert is None else Path(http_cert).absolute(),
            http_key=None if http_key is None else Path(http_key).absolute(),
            election_timeout_s=in_seconds(election_timeout_s),
            secret=Path(secret).expanduser().absolute()
            if isinstance(secret, os.PathLike)
            else secret,
            found=found,
        )
        self._on_failure = on_failure
        self._pid = os.getpid()
        self._config: NodeConfig | None = None
        self._thread: threading.Thread | None = None
        self._running: tuple[AbstractEventLoop, Tracker] | None = None
        self._clients: dict[int, TrackerClient] = {}
        self._starting = threading.Lock()
        self._inside: set[int] = set()
        """The threads that are starting or closing it. A signal handler may run in one of them."""
        self._is_closed = self._is_raised = False
        self._stopping, self._bound, self._ended = Cancel(), Cancel(), Cancel()
        self._error: P2PError | None = None

    @classmethod
    def from_environment(cls, **arguments: Any) -> Self:
        """Make a tracker from the variables that ``p2p-cluster node`` reads, and do not start it.

        The main ones are ``P2P_NODE_ID``, ``P2P_NODE_DATA_DIR``, ``P2P_NODE_LISTEN``,
        ``P2P_NODE_MEMBERS``, ``P2P_NODE_SECRET`` and ``P2P_NODE_FOUND``. The pytest fixture
        ``tracker_service`` sets them for each instance. Those for the log have no effect here.

        Args:
            **arguments: Arguments of :class:`TrackerNode`, which override their variables.

        Returns:
            The tracker. Use it in ``with`` or ``async with``, or call :meth:`start`.

        Raises:
            BadArgument: ``P2P_NODE_DATA_DIR`` is not set, or a variable has a wrong form.

        Example:
            >>> with TrackerNode.from_environment() as node:
            ...     node.wait_ready()
        """
        return cls(**arguments_in(os.environ, arguments))

    # -- start and stop ---------------------------------------------------------------------------

    def start(self) -> Self:
        """Start the tracker, and return once its ports are bound. ``with`` calls this.

        A majority of the trackers need not run yet: :meth:`wait_ready` waits for that. After an
        error nothing runs, and you can call this again.

        Returns:
            This tracker.

        Raises:
            BadRequest: The settings are invalid, or would let strangers in.
            LocalError: A port or the directory is in use, no tracker of ``join`` answers, or the
                settings contradict what the directory has stored.
            Forbidden: The join token is used up, has expired, or is not for a tracker.
            Conflict: The cluster that it joins has a member with this id.
            NoTracker: No tracker of the join token answers within 20 seconds.
            Damaged: The data directory is corrupt.
            Removed: This tracker was removed from its cluster.

        Example:
            >>> node = TrackerNode("n1", data_dir="n1").start()
        """
        with self._alone():
            if self._thread is not None or self._stopping.is_set():
                raise LocalError(f"{self!r} cannot start again; make a new TrackerNode")
            if cooperative.is_patched("threading") or cooperative.is_patched():
                raise LocalError(
                    "gevent has replaced this program's threads, and a tracker needs a real one; "
                    "nothing was started. Run it as a separate process, with 'p2p-cluster node'"
                )
            self._pid = os.getpid()
            try:
                self._launch(self._resolve())
            except P2PError as error:
                raise self._worded(error) from error.__cause__
        return self

    def stop(self) -> None:
        """Ask the tracker to stop as in :meth:`close`, and return at once. A signal handler or
        another thread can call this. A :meth:`start` that is still joining fails."""
        self._stopping.set()
        self._on_loop(lambda tracker: tracker.stop())

    def close(self) -> None:
        """Stop the tracker, and free its ports, its directory, its threads and :attr:`client`.

        A leader first transfers its leadership, and requests in progress get a second to finish.
        The tracker stays a member of its cluster. A second call does nothing.

        Raises:
            P2PError: The tracker had stopped by itself, and no call has raised its error yet.

        Example:
            >>> node.close()
        """
        self._is_closed = True
        try:
            if (client := self._clients.pop(os.getpid(), None)) is not None:
                client.close()
        finally:
            self.stop()
        is_inside = (
            self._thread is threading.current_thread() or threading.get_ident() in self._inside
        )
        if self._pid != os.getpid() or is_inside:
            return
        with self._alone():  # another thread may be starting it
            if self._thread is not None:
                self._thread.join()
        if not self._is_raised:
            self._raise_error()

    async def aclose(self) -> None:
        """Close without blocking the event loop. A cancelled task still closes completely."""
        await awaiting.completed(self.close)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        try:
            self.close()
        except P2PError as failure:
            if error is None:
                raise
            error.add_note(f"The tracker had stopped: {failure}")

    async def __aenter__(self) -> Self:
        return await awaiting.awaited(self.start)

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        await awaiting.completed(lambda: self.__exit__(kind, error, trace))

    # -- waits ------------------------------------------------------------------------------------

    def wait_ready(self, deadline_s: Duration = 30.0) -> None:
        """Wait until this tracker votes, knows a leader, and has caught up with it.

        Args:
            deadline_s: Fail after this time, such as ``"30s"``.

        Raises:
            NoLeader: The deadline passed. The message says what is missing. The tracker runs on.
            P2PError: The tracker has stopped.

        Example:
            >>> node.wait_ready("1m")
        """
        until_s = time.monotonic() + (seconds := in_seconds(deadline_s))
        ended = self._ended_or_interrupted()
        while why := self._why_not_ready(max(until_s - time.monotonic(), 1.0), ended):
            if ended.wait(READY_LOOK_S):
                self._raise_error()
                raise LocalError(f"tracker {self.id} was stopped before it was ready")
            if time.monotonic() >= until_s:
                late = NoLeader(f"tracker {self.id} is not ready after {seconds:g} s: {why}")
                raise self._worded(late)

    async def await_ready(self, deadline_s: Duration = 30.0) -> None:
        """Wait as :meth:`wait_ready` does, without blocking the event loop."""
        await awaiting.awaited(lambda: self.wait_ready(deadline_s))

    def wait_stopped(self, timeout_s: Duration | None = None) -> bool:
        """Wait until the tracker has stopped, and raise its error if it stopped by itself.

        Args:
            timeout_s: Return after this time. None waits without a limit.

        Returns:
            True if it has stopped, and False if it still runs.

        Raises:
            Removed: An operator has removed the tracker from its cluster. Do not start it again.
            LocalError: Its disk failed, the others refuse it for good, or it cannot go on safely.

        Example:
            >>> has_stopped = node.wait_stopped(timeout_s=0)
        """
        self._ended_or_interrupted().wait(in_seconds(timeout_s))
        if has_ended := self._ended.is_set():
            self._raise_error()
        return has_ended

    async def await_stopped(self) -> None:
        """Wait as :meth:`wait_stopped` does, without blocking the event loop."""
        await awaiting.awaited(self.wait_stopped)

    # -- state ------------------------------------------------------------------------------------

    @property
    def id(self) -> str:
        """The tracker's id."""
        return self._options.node

    @property
    def is_leader(self) -> bool:
        """Whether this tracker leads, as far as it knows. This is no lock: a leader that is cut off
        believes it for a moment after its successor was elected."""
        running = self._running
        return running is not None and self._pid == os.getpid() and running[1].leads

    @property
    def error(self) -> P2PError | None:
        """The error with which the tracker stopped by itself, or None."""
        return self._error

    @property
    def identity(self) -> Credentials | None:
        """The tracker's credentials, which have an operator's rights, or None if the cluster has no
        identity."""
        return Credentials.found(self._started().data_dir / DIRECTORY)

    @property
    def endpoints(self) -> list[str]:
        """The addresses for clients: this tracker's first, then those of the others that it has
        saved. A client learns the rest from any of them."""
        saved = () if (own := self.identity) is None else own.trackers()
        return [*dict.fromkeys(map(str, [self._started().client_advertised, *saved]))]

    @property
    def client(self) -> TrackerClient:
        """A client of the cluster with this tracker's identity. It fails over to the other
        trackers, as any client does, and closes with this one."""
        config = self._started()
        if self._is_closed:
            raise LocalError(f"tracker {self.id} is closed, and so is its client")
        if (pid := os.getpid()) in self._clients and self._clients[pid]._requester.is_closed:
            self._clients.pop(pid, None)  # the program has used it in a 'with'
        if pid not in self._clients:  # a client connects at its first call
            places = [*self.endpoints, str(joining.local_address(config))]
            made = TrackerClient(places, identity=self.identity or "none", settings=Settings())
            made._selecting = selecting(self, made)
            self._clients.setdefault(pid, made)
        return self._clients[pid]

    def invite(
        self,
        role: AccessRole | str = AccessRole.READER,
        *,
        name: str = "",
        uses: int = 1,
        valid_s: Duration = "15m",
    ) -> str:
        """Create a join token. A client does that with ``join_line``, not with its ``invite``.

        With the token, another user, machine or tracker gets an identity of this cluster. The
        command is ``p2p-cluster invite``. Under asyncio, call this in a thread.

        Args:
            role: ``"tracker"`` for the ``join`` of another tracker. ``"reader"``, ``"publisher"``
                and ``"operator"`` are for :func:`join` and ``p2p-cluster join``.
            name: The name in the new certificates. If it is empty, each user chooses one.
            uses: How many can join with the token.
            valid_s: The token expires after this time.

        Returns:
            The join token. It contains a secret, so keep it out of logs.

        Raises:
            Unsupported: The cluster has no identity.
            Unavailable: The cluster has no leader.

        Example:
            >>> token = node.invite("tracker", uses=2)
        """
        if self.identity is None:
            raise Unsupported(
                "this cluster has no identity, so it has no join tokens. Found it with secret= or "
                "secure=True in a new directory, or give its founders members= instead of join="
            )
        line = JoinToken.parse(self.client.join_line(role, name=name, uses=uses, valid_s=valid_s))
        config = self._started()
        only_here = {joining.local_address(config)} - {config.client_advertised}
        return str(replace(line, trackers=tuple(a for a in line.trackers if a not in only_here)))

    def __reduce__(self) -> NoReturn:
        raise TypeError("a TrackerNode cannot be pickled. Send the worker its client instead")

    def __repr__(self) -> str:
        state = "new" if self._thread is None else "stopped" if self._ended.is_set() else "running"
        return f"<TrackerNode {self.id} {state} at {self._options.listen}>"

    # -- what the command does in another way -----------------------------------------------------

    def _resolve(self) -> Start:
        if self._options.secure and self._options.insecure:
            raise BadRequest("secure and insecure cannot be combined; nothing was started")
        start = self._options.resolve()
        if why := start.why_unreachable():
            raise BadRequest(f"{why}; nothing was started")
        return start

    def _fit_process(self, config: NodeConfig) -> NodeConfig:
        """Return ``config`` with limits that suit this process. The tracker starts next."""
        return within_descriptors(config, descriptors.limit(), is_shared=True)

    def _loaded(self) -> None:
        """Do nothing. The tracker's thread calls this once the state is in memory."""

    def _worded(self, error: P2PError) -> P2PError:
        error.message = as_arguments(error.message)
        error.args = (error.message,)
        return error

    def _report(self, error: P2PError) -> None:
        """Notify the owner that the running tracker has stopped by itself."""
        log.error("tracker %s has stopped: %s", self.id, error)
        if self._on_failure is not None:
            try:
                self._on_failure(error)
            except BaseException:
                log.exception("on_failure of tracker %s has failed", self.id)

    # -- inside -----------------------------------------------------------------------------------

    @contextmanager
    def _alone(self) -> Iterator[None]:
        """Keep other threads from starting or closing the tracker during the block."""
        self._inside.add(threading.get_ident())
        try:
            with self._starting:
                yield
        finally:
            self._inside.discard(threading.get_ident())

    def _launch(self, start: Start) -> None:
        """Prepare the start, and run the tracker's thread until it has bound its ports."""
        try:
            with interrupted_by(Cancel(self._stopping, *filter(None, [interrupting()]))):
                config, identity = _prepared(start)
        except P2PError as error:
            if self._stopping.is_set():
                raise LocalError(f"tracker {self.id} was stopped during its start") from error
            raise
        except OSError as error:
            raise _local(error) from error
        config = self._fit_process(config)
        addition = None
        if start.line is not None:
            addition = joining.SelfAddition(config, start.trackers, identity, self._refused)
        name = f"tracker {self.id}"
        thread = threading.Thread(target=self._run, args=(config, addition), name=name, daemon=True)
        self._config, self._thread = config, thread
        close_at_exit(self)
        try:
            thread.start()
            Cancel(self._bound, self._ended).wait()
        except BaseException:  # Ctrl-C
            self.stop()
            with suppress(RuntimeError):  # the thread did not start
                thread.join()
            raise
        if not self._bound.is_set():
            thread.join()
            failure, self._error = self._error, None
            self._config = self._thread = None
            self._ended = Cancel()
            assert failure is not None
            raise failure

    def _run(self, config: NodeConfig, addition: joining.SelfAddition | None) -> None:
        forks.watch_thread()
        try:
            self._serve(config, addition)
        except P2PError as error:
            self._error = self._worded(error)
        except OSError as error:
            self._error = _local(error)
        except BaseException as error:  # noqa: BLE001 the owner gets it
            self._error = LocalError(f"tracker {self.id} failed: {error!r}")
            self._error.__cause__ = error
        self._running = None
        self._ended.set()
        if self._error is not None and self._bound.is_set():
            self._report(self._error)

    def _serve(self, config: NodeConfig, addition: joining.SelfAddition | None) -> None:
        def bound() -> None:
            if addition is not None:
                addition.start()
                stack.callback(addition.close)
            self._bound.set()

        async def serve() -> None:
            tracker = Tracker(config, is_embedded=self._is_embedded)
            self._running = asyncio.get_running_loop(), tracker
            if self._stopping.is_set():
                tracker.stop()
            await tracker.serve(self._loaded, bound)

        with owned(config.data_dir), ExitStack() as stack:
            loop.run(serve)

    def _refused(self, error: P2PError) -> None:
        if not self._stopping.is_set():
            self._error = self._worded(error)
            self.stop()

    def _on_loop(self, work: Callable[[Tracker], object]) -> None:
        """Let the tracker's event loop call ``work``, if it still runs."""
        if (running := self._running) is not None and self._pid == os.getpid():
            with suppress(RuntimeError):  # the loop has just closed
                running[0].call_soon_threadsafe(work, running[1])

    def _why_not_ready(self, timeout_s: float, ended: Cancel) -> str:
        said, done = ["its thread does not answer"], Cancel(ended)

        def ask(tracker: Tracker) -> None:
            said.append("it is stopping" if self._stopping.is_set() else tracker.why_not_ready())
            done.set()

        self._on_loop(ask)
        done.wait(timeout_s)
        return said[-1]

    def _started(self) -> NodeConfig:
        if self._config is None:
            raise LocalError(f"tracker {self.id} has not started; use 'with', or call start()")
        return self._config

    def _ended_or_interrupted(self) -> Cancel:
        self._started()
        if self._pid != os.getpid():
            raise LocalError(
                f"tracker {self.id} runs in process {self._pid}, of which this one is a fork; "
                f"wait there, or use the client"
            )
        return self._ended if (cancel := interrupting()) is None else Cancel(self._ended, cancel)

    def _raise_error(self) -> None:
        if self._error is not None:
            self._is_raised = True
            raise self._error


def _prepared(start: Start) -> tuple[NodeConfig, Credentials | None]:
    """Give the tracker its identity, and ask the cluster that it joins for its members."""
    config, identity = start.config, None
    if not (config.may_found or start.trackers):
        first_identity.require_way_in(config)
    if config.identity is not None:
        with owned(config.data_dir):
            if start.secret is not None:
                first_identity.take_secret(config, start.secret, start.trust)
            identity = first_identity.prepare(
                config.identity, config.node, start.line, config.client_advertised
            )
            if start.trust is not None:
                first_identity.choose_trust(identity, config, start.trust, start.line)
    elif start.trust is SignerTrust.CLUSTER:
        log.warning("--trust has no effect: a cluster without identity signs nothing")
    if start.trackers:
        return joining.as_joining(config, start.trackers, identity), identity
    if identity is not None and start.secret is None:
        first_identity.require_secret(config, identity)
        joining.require_joined(config, identity)
    return config, identity


def _text(address: str | Address | None) -> str | None:
    return None if address is None else str(address)


def _local(error: OSError) -> LocalError:
    place = f"{os.fsdecode(error.filename)}: " if isinstance(error.filename, str | bytes) else ""
    failure = LocalError(f"{place}{error.strerror or error}")
    failure.__cause__ = error
    return failure
