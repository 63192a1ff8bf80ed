"""Opens connections to trackers: a name is looked up, then TCP, then TLS if the client has an
identity.

With an identity every connection begins with TLS, and only a tracker's certificate is accepted.
Only a Raft port that was dialled by mistake is asked without TLS, for the port for clients.
"""

from __future__ import annotations

import contextlib
import math
import socket
import ssl

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.config import PROTOCOL_VERSION, Address
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.identity.credentials import Credentials, Trust, client_context, trust_in
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.identity.validity import date_of
from tracker_raft.protocol import wire
from tracker_raft.support.net import blocking_tls, dialling, tcp
from tracker_raft.support.net.raft_port import CLIENT_PORT_KEY, RAFT_PROTOCOL
from tracker_raft.support.net.waking import shut_down_by
from tracker_raft.support.system.cancel import interrupting

JOIN = "'p2p-cluster join TOKEN' gets a certificate, and an operator's 'invite' prints TOKEN"
REJOIN = (
    "if it was restored without its authorities, get a TOKEN from an operator's 'invite', run "
    "'p2p-cluster join --replace TOKEN', and restart the programs that use the cluster"
)
HANDSHAKE_SILENCES = 4.0
"""The time allowed for a TLS handshake, as a multiple of the silence after which a tracker is
pinged. A tracker that gets many new connections at once begins one handshake every few
milliseconds."""
WITHOUT = "'--identity none' connects without TLS"
ASK_PORT_S = 1.0
"""Time for a Raft port to name the port for clients."""
REFUSAL_BYTES = 4096


class ConnectionLost(Exception):
    """An attempt ended without a reply. Internal to the client.

    ``str()`` is a predicate to the tracker's address, as in "refused the connection".
    """

    def __init__(
        self,
        what: str,
        *,
        sent: bool = False,
        stale: bool = False,
        silent: bool = False,
        forbidden: bool = False,
        outdated: bool = False,
        unreached: bool = False,
        dates: str = "",
        remedies: str = "",
    ) -> None:
        super().__init__(what)
        self.remedies = remedies
        """What the user can do, if the tracker is of another founding. Otherwise it is empty."""
        self.dates = dates
        """What happened, without advice, if the dates of a certificate were refused. A wrong clock
        may be the cause then."""
        self.unreached = unreached
        """Whether not even the tracker's machine has answered, as when this one is cut off."""
        self.forbidden = forbidden
        """Whether one side did not accept the other's identity. No request was run then."""
        self.outdated = outdated
        """Whether the client's certificate was refused, but the tracker might accept a renewed
        one."""
        self.silent = silent
        """Whether the tracker did not even answer a ping or the TLS handshake."""
        self.sent = sent
        """Whether the whole request was sent, so that it may have run."""
        self.stale = stale
        """Whether the request lost a connection that had served before, so that a new one to the
        same tracker is worth a try."""


def broken(error: OSError, *, sent: bool = False, stale: bool = False) -> ConnectionLost:
    """Convert a socket or TLS ``error`` into a :class:`ConnectionLost`, with advice if an identity
    was refused."""
    if refusal := blocking_tls.refusal(error):
        special = {blocking_tls.NO_IDENTITY: WITHOUT, blocking_tls.OTHER_CLUSTER: REJOIN}
        advice = special.get(refusal, JOIN)
        outdated = blocking_tls.is_outdated(error)
        dates = blocking_tls.date_refusal(error)
        what = refusal if dates and not outdated else f"{refusal}; {advice}"
        return ConnectionLost(what, forbidden=True, outdated=outdated, dates=dates)
    return ConnectionLost(f"broke the connection ({error})", sent=sent, stale=stale)


def dial(
    address: Address,
    deadline: Deadline,
    tls: TlsClient | None = None,
    handshake_s: float = math.inf,
    accept_s: float = math.inf,
) -> tuple[socket.socket, float]:
    """Connect to a tracker, and return the socket and the round trip in seconds. Raises
    :class:`ConnectionLost`.

    The system accepts connections for a tracker that is paused, so only the TLS handshake shows
    whether it is alive. That has ``handshake_s``. Each address of the name has ``accept_s`` to
    accept the connection.
    """
    if tls is not None:
        tls.check_time()
    left_s = deadline.left_s()
    connected = _connect(address, deadline, accept_s)
    round_trip_s = left_s - deadline.left_s()
    if tls is None:
        return connected, round_trip_s
    if handshake_s < math.inf:
        deadline = deadline.within(handshake_s)
    secure = tls.handshake(connected, deadline)
    if secure.selected_alpn_protocol() == RAFT_PROTOCOL:
        secure.close()
        port = _client_port(address, deadline.within(ASK_PORT_S))
        right = Address(address.host, port) if port else "the address of its --listen"
        raise ConnectionLost(
            f"is a Raft port, which is only for trackers; clients are served at {right}",
            forbidden=True,
        )
    return secure, round_trip_s


def _client_port(raft: Address, deadline: Deadline) -> int | None:
    """Return the port for clients that a Raft port names when it refuses a hello without TLS, or
    None if it names none in time. Nothing proves that answer, so it is only for an error text."""
    hello: wire.Message = {"id": 0, "op": "hello", "protocol": PROTOCOL_VERSION}
    with contextlib.suppress(ConnectionLost, OSError, P2PError), _connect(raft, deadline) as sock:
        sock.settimeout(max(deadline.left_s(), 0.001))
        sock.sendall(wire.encode(hello, REFUSAL_BYTES))
        for message in wire.FrameDecoder(REFUSAL_BYTES).feed(sock.recv(REFUSAL_BYTES)):
            port = message.get(CLIENT_PORT_KEY)
            if type(port) is int and 0 < port < 1 << 16:
                return port
    return None


def _connect(address: Address, deadline: Deadline, accept_s: float = math.inf) -> socket.socket:
    try:
        found = dialling.places(address, deadline.left_s(), interrupting())
    except OSError as error:
        raise ConnectionLost(f"has no known address ({error})", unreached=True) from error
    limit_s = min(deadline.left_s(), accept_s + dialling.STAGGER_S * (len(found) - 1))
    try:
        return dialling.connect_first(
            found, limit_s, lambda sock, place: tcp.prompt(sock), interrupting()
        )
    except TimeoutError as error:
        raise ConnectionLost("accepted no connection in time", unreached=True) from error
    except ConnectionRefusedError as error:
        raise ConnectionLost("refused the connection") from error
    except OSError as error:
        raise ConnectionLost(f"was not reached ({error})", unreached=True) from error


class TlsClient:
    """Starts TLS with trackers. Thread-safe."""

    own: Credentials | None = None
    """The identity whose founding trackers must have."""

    def __init__(self, credentials: Credentials) -> None:
        """Load the TLS context of ``credentials``. Raises the errors of
        :meth:`Credentials.client`."""
        self.own = self._credentials = credentials
        self.context()

    def context(self) -> ssl.SSLContext:
        """Return the TLS context for the next connection."""
        return self._credentials.client(Trust.TRACKERS, offers=(RAFT_PROTOCOL,))

    def check_time(self) -> None:
        """Raise :class:`ConnectionLost` if this client's certificate has ended."""
        if self._credentials.has_expired():
            until = date_of(self._credentials.validity.ends_s)
            dates = f"was sent nothing: the certificate of this client ended on {until}"
            raise ConnectionLost(
                f"{dates}; {JOIN}",
                forbidden=True,
                outdated=True,  # another process may have kept its key alive
                dates=dates,
            )

    def is_valid_at(self, now_s: float) -> bool:
        """Return whether this client has a certificate that is valid at the Unix time ``now_s``."""
        return self._credentials.validity.covers(now_s)

    def handshake(self, sock: socket.socket, deadline: Deadline) -> ssl.SSLSocket:
        """Run the TLS handshake on ``sock``, and return the secure socket. Raises
        :class:`ConnectionLost`, and ``sock`` is then closed."""
        context = self.context()
        try:
            with contextlib.ExitStack() as stack:
                stack.callback(sock.close)  # does nothing once TLS has taken it over
                twin = None
                if (cancel := interrupting()) is not None:
                    twin = stack.enter_context(sock.dup())
                    stack.enter_context(shut_down_by(cancel, twin))
                secure, principal = blocking_tls.handshake(
                    sock, context, deadline.left_s(), Principal.of, twin=twin
                )
        except TimeoutError as error:
            raise ConnectionLost("did not answer the TLS handshake in time", silent=True) from error
        except OSError as error:
            raise broken(error) from error
        except BadRequest as error:
            raise ConnectionLost(f"has an invalid certificate ({error})", forbidden=True) from error
        if principal.role is not AccessRole.TRACKER:
            secure.close()
            raise ConnectionLost(f"is {principal}, expected a tracker", forbidden=True)
        return secure

    def __repr__(self) -> str:
        return f"<TlsClient {self._credentials!r}>"


class PinnedTls(TlsClient):
    """A TLS client without a certificate of its own, which accepts only trackers certified by the
    given authorities."""

    def __init__(self, *authorities: bytes, own: Credentials | None = None) -> None:
        """Trust only ``authorities``, which are DER certificates. PEM is not used, because further
        certificates could hide in it."""
        self.own = own
        self._context = client_context()
        self._context.set_alpn_protocols([RAFT_PROTOCOL])
        trust_in(self._context, authorities)

    def context(self) -> ssl.SSLContext:
        return self._context

    def check_time(self) -> None:
        """Do nothing, because this client has no certificate that could expire."""

    def is_valid_at(self, now_s: float) -> bool:
        return False

    def __repr__(self) -> str:
        return "<PinnedTls>"
