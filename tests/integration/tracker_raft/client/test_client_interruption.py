"""A token ends each wait of a call to the trackers. All other time limits outlast the test."""

import select
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from copy import replace
from functools import partial

import fake_tracker as fake
import pytest
from authorities import Authorities
from fake_tracker import FakeTracker
from patient import PATIENT
from waiting import LIMIT_S, wait_until

from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport import interruption, requester
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.request_session import RequestSession
from tracker_raft.config import Address
from tracker_raft.errors import LocalError, OutcomeUnknown
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.identity.principal import AccessRole
from tracker_raft.support.net import dialling
from tracker_raft.support.system.cancel import Cancel, interrupted_by

LONG_S = 4 * LIMIT_S
LIMITS = "deadline_s attempt_timeout_s connect_timeout_s silence_s backoff_min_s backoff_max_s"
ENDLESS = replace(PATIENT, breaker_open_max_s=LONG_S, **dict.fromkeys(LIMITS.split(), LONG_S))
FILE = {"content": bytes(32), "size": 1, "manifest_bytes": 100, "piece_bytes": 524288}


def interrupt(call, is_waiting):
    """The error of ``call``, which is interrupted once it waits."""
    cancel = Cancel()

    def run():
        with interrupted_by(cancel):
            call()

    with ThreadPoolExecutor() as pool:
        future = pool.submit(run)
        wait_until(is_waiting, "the call waits")
        cancel.set()
        return future.exception(LIMIT_S)


def entered(monkeypatch, owner, name):
    """Whether this function has been called."""
    event, real = threading.Event(), getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *args: (event.set(), real(*args))[1])
    return event.is_set


@contextmanager
def connected():
    with FakeTracker() as tracker, TrackerClient([tracker.address], config=ENDLESS) as client:
        yield tracker, client


@pytest.mark.usefixtures("with_and_without_tls")
@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.lookup("a"),
        lambda client: AgentClient(client).assignments("p", "seen"),
        lambda client: client.status(client.endpoints[0]),
        lambda client: next(client.watch(from_index=1)),
        lambda client: SwarmClient(client).invitations("p").wait(),
    ],
)
def test_a_read_ends_and_the_tracker_is_not_blamed(call):
    with connected() as (tracker, client):
        client.list()
        tracker.script(fake.silent)
        error = interrupt(partial(call, client), lambda: len(tracker.requests) == 2)
        assert type(error) is LocalError and "cancelled" in str(error)
        assert client.endpoint == tracker.address
        assert not client.list().files


def test_a_write_that_was_sent_has_an_unknown_outcome():
    with connected() as (tracker, client):
        tracker.script(fake.serve, fake.run_and_stay_silent)
        error = interrupt(partial(client.publish, "a", **FILE), lambda: tracker.cluster.files)
        assert type(error) is OutcomeUnknown
        assert client.publish("b", **FILE).created
        assert tracker.cluster.runs == ["open_session", "publish", "publish"]


def test_a_write_in_its_back_off_did_not_happen(monkeypatch):
    with connected() as (tracker, client):
        tracker.script(fake.serve, fake.fail("busy", round(LONG_S * 1000)))
        sleeps = entered(monkeypatch, interruption, "sleep")
        error = interrupt(partial(client.publish, "a", **FILE), sleeps)
        assert type(error) is LocalError and "did not happen" in str(error)


def test_with_a_set_token_nothing_is_sent_but_the_end_of_the_session(monkeypatch):
    monkeypatch.setattr(requester, "CLOSE_SESSION_S", LONG_S)
    cancel = Cancel()
    with connected() as (tracker, client), interrupted_by(cancel):
        client.publish("a", **FILE)
        cancel.set()
        with pytest.raises(LocalError, match="nothing was sent"):
            client.remove("a")
        client.close()
        assert tracker.words() == ["open_session", "publish", "close_session"]
        assert tracker.connections == 1


def test_a_write_behind_the_opening_of_the_session_ends_alone(monkeypatch):
    held = []
    with connected() as (tracker, client), ThreadPoolExecutor() as pool:
        tracker.script(lambda *request: held.append(request))
        other = pool.submit(client.publish, "a", **FILE)
        wait_until(lambda: held, "the other thread opens the session")
        queues = entered(monkeypatch, interruption, "acquire")
        assert type(interrupt(partial(client.remove, "a"), queues)) is LocalError
        fake.serve(*held[0])
        assert other.result(LIMIT_S).created


def test_a_write_behind_a_full_window_ends(monkeypatch):
    session = RequestSession(1, window_max=1)
    session.take(Deadline(LONG_S))
    waits = entered(monkeypatch, session._changed, "wait")
    assert type(interrupt(partial(session.take, Deadline(LONG_S)), waits)) is LocalError


def test_a_dial_ends(monkeypatch):
    with ExitStack() as ends:
        full = ends.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
        ends.enter_context(socket.create_connection(full.getsockname()))
        client = ends.enter_context(TrackerClient([Address(*full.getsockname())], config=ENDLESS))
        dials = entered(monkeypatch, dialling, "connect_first")
        assert type(interrupt(client.list, dials)) is LocalError


def test_a_handshake_ends(tmp_path):
    reader = Authorities(tmp_path).credentials(AccessRole.READER, "ann")
    with ExitStack() as ends:
        mute = ends.enter_context(socket.create_server(("127.0.0.1", 0)))
        trackers = [Address(*mute.getsockname())]
        client = ends.enter_context(TrackerClient(trackers, identity=reader, config=ENDLESS))

        def has_begun():
            return select.select([ends.enter_context(mute.accept()[0])], [], [], LIMIT_S)[0]

        assert type(interrupt(client.list, has_begun)) is LocalError


def test_the_wait_for_a_name_server_ends(monkeypatch):
    asked, over = threading.Event(), threading.Event()
    monkeypatch.setattr(dialling, "resolve", lambda _: (asked.set(), over.wait(LONG_S), ())[2])
    with TrackerClient(["localhost:1"], config=ENDLESS) as client:
        try:
            assert type(interrupt(client.list, asked.is_set)) is LocalError
        finally:
            over.set()
