"""All calls of a client share one connection, and none of them harms another."""

import queue
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from copy import replace

import fake_tracker as fake
import pytest
from fake_tracker import FakeTracker
from quick_client import CONTENT, PATIENT, client, publish
from waiting import LIMIT_S, wait_until

from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.client.transport import connection, connections, interruption, stream
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.errors import LocalError
from tracker_raft.protocol import wire
from tracker_raft.protocol.trackers import Status
from tracker_raft.support.system.cancel import Cancel, interrupted_by

pytestmark = pytest.mark.usefixtures("with_and_without_tls")
NONE = {"ok": {"invitations": []}}


class Holding(FakeTracker):
    """A tracker that leaves the requests with these names to the test."""

    def __init__(self, *names):
        def hold(line, request):
            if request["op"] in names:
                self.held.put((line, request))
            elif request["op"] == "renew":
                line.answer(request, {"ok": {"lease_ms": 1000}})
            else:
                fake.serve(line, request)

        self.held = queue.SimpleQueue()
        super().__init__(always=hold)

    def next(self):
        return self.held.get(timeout=LIMIT_S)


@pytest.fixture
def start():
    """Run a call in a thread. Clients are closed before the threads are awaited."""
    with ThreadPoolExecutor(32) as pool:
        yield pool.submit


def open_at(tracker):
    return len(tracker._open)


def test_polls_and_calls_share_a_connection_and_get_their_replies_in_any_order(start):
    with Holding("invitations", "list") as one, client(one) as tracker:
        polls = [start(SwarmClient(tracker).invitations(peer).wait) for peer in "abc"]
        held = [one.next() for _ in polls]
        publish(tracker)
        for port, (line, request) in reversed([*enumerate(held, 1)]):
            invited = [(f"{request['peer']}:{port}", bytes(16))]
            line.answer(request, {"ok": {"invitations": invited}})
        assert [poll.result(LIMIT_S)[0].address.host for poll in polls] == [*"abc"]
        assert one.connections == 1


@pytest.mark.parametrize("ended", [0, 1], ids=["the reader", "another"])
@pytest.mark.parametrize("how", ["cancel", "close"])
def test_the_end_of_one_poll_leaves_the_other(start, ended, how):
    def wait(feed, cancel):
        with interrupted_by(cancel):
            return feed.wait()

    with Holding("invitations") as one, client(one) as tracker:
        feeds, cancels = (
            [SwarmClient(tracker).invitations(peer) for peer in "ab"],
            [Cancel(), Cancel()],
        )
        polls, held = zip(
            *((start(wait, *own), one.next()) for own in zip(feeds, cancels, strict=True)),
            strict=True,
        )
        cancels[ended].set() if how == "cancel" else feeds[ended].close()
        assert type(polls[ended].exception(LIMIT_S)) is LocalError
        for line, request in held:
            line.answer(request, NONE)
        assert polls[1 - ended].result(LIMIT_S) == ()
        assert one.connections == 1


@pytest.mark.parametrize(("step", "dials"), [("wait", 1), ("receive", 2)])
def test_a_keyboard_interrupt_in_the_reader_ends_only_its_call(start, monkeypatch, step, dials):
    genuine, victim, may_go = getattr(stream.Stream, step), [], threading.Event()

    def interrupted(own, *arguments):
        if threading.get_ident() in victim and may_go.wait(LIMIT_S):
            raise KeyboardInterrupt
        return genuine(own, *arguments)

    def read():
        victim.append(threading.get_ident())
        tracker.list()

    monkeypatch.setattr(stream.Stream, step, interrupted)
    with Holding("list", "invitations") as one, client(one) as tracker:
        first = start(read)
        fake.serve(*one.next())
        (shared,) = tracker._requester._connections._open.values()
        wait_until(lambda: shared._reader, "the first call reads")
        poll = start(SwarmClient(tracker).invitations("a").wait)
        line, request = one.next()
        may_go.set()
        assert type(first.exception(LIMIT_S)) is KeyboardInterrupt
        victim.clear()
        if dials == 2:
            line, request = one.next()
        line.answer(request, NONE)
        assert poll.result(LIMIT_S) == () and one.connections == dials


@pytest.mark.parametrize("caller", ["the handler", "a thread that it awaits"])
def test_a_signal_handler_that_stops_the_reader_holds_up_no_call(start, caller):
    def ask():
        long_s = 10 * LIMIT_S  # so no time-out looks for the reply
        return tracker._requester.wait(
            Status(), Deadline(long_s), attempt_s=long_s, silence_s=long_s
        )

    def handle(*_):
        if only_once.acquire(blocking=False):
            replies.put(ask() if caller == "the handler" else start(ask).result(LIMIT_S))

    def is_handled():
        """Python misses a signal that comes just before a system call, until that returns."""
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
        return only_once.locked()

    def interrupt():
        line, request = one.next()
        wait_until(is_waiting.is_set, "the main thread reads")
        wait_until(is_handled, "the handler runs")
        try:
            reply = replies.get(timeout=LIMIT_S)
            line.answer(request, NONE)
            return reply
        except queue.Empty:
            tracker.close()
            raise

    replies, is_waiting, only_once = queue.SimpleQueue(), threading.Event(), threading.Lock()
    with Holding("invitations") as one, client(one) as tracker:
        ask()
        (shared,) = tracker._requester._connections._open.values()
        wait = shared._stream.wait
        shared._stream.wait = lambda wait_s: (is_waiting.set(), wait(wait_s))[1]
        before = signal.signal(signal.SIGUSR1, handle)
        try:
            interrupting = start(interrupt)
            assert SwarmClient(tracker).invitations("a").wait() == ()
        finally:
            signal.signal(signal.SIGUSR1, before)
        assert interrupting.result(LIMIT_S).attempts == 1 and one.connections == 1


def test_a_request_whose_rest_may_still_leave_counts_as_sent(monkeypatch):
    """Its caller leaves while another thread offers it to a socket that takes only a part."""

    def offer():
        own.offered = own.queued

    def take_a_part():
        own.offered = own.queued - 1

    with FakeTracker() as one, client(one) as tracker:
        tracker.call(Status())
        (shared,) = tracker._requester._connections._open.values()
        own, cancel = shared._stream, Cancel()
        cancel.set()
        with monkeypatch.context() as patch, pytest.raises(ConnectionLost) as caught:
            patch.setattr(own, "flush", offer)
            patch.setattr(shared, "_close_if_done", take_a_part)
            shared.request({"op": "status"}, Deadline(LIMIT_S), cancel=cancel)
        assert shared.usable and caught.value.sent


def test_calls_that_need_a_connection_share_one_dial(start, monkeypatch):
    def dial(*arguments):
        dials.append(arguments)
        wait_until(lambda: len(sleepers) == 3, "the other calls wait for this dial")
        return genuine(*arguments)

    genuine, sleep, dials, sleepers = connections.dial, interruption.sleep, [], []
    monkeypatch.setattr(connections, "dial", dial)
    monkeypatch.setattr(interruption, "sleep", lambda *given: (sleepers.append(1), sleep(*given)))
    with FakeTracker() as one, client(one) as tracker:
        calls = [start(tracker.peers, CONTENT) for _ in range(4)]
        assert all(call.result(LIMIT_S).total for call in calls) and len(dials) == 1


def test_abandoned_polls_do_not_fill_the_limit_of_a_connection(start, monkeypatch):
    monkeypatch.setattr(connection, "LEFT_POLLS_MAX", 3)
    with Holding("invitations") as one, client(one) as tracker:
        stays = start(SwarmClient(tracker).invitations("stays").wait)
        one.next()
        for _ in range(3):
            feed = SwarmClient(tracker).invitations("goes")
            poll, _ = start(feed.wait), one.next()
            feed.close()
            poll.exception(LIMIT_S)
        line, request = one.next()
        line.answer(request, NONE)
        assert stays.result(LIMIT_S) == () and one.connections == 2
        wait_until(lambda: open_at(one) == 1, "the first connection is closed")


@pytest.mark.parametrize("trouble", [fake.silent, fake.fail("no_leader")], ids=["frozen", "alone"])
def test_a_poll_follows_a_call_to_the_next_tracker(start, monkeypatch, trouble):
    monkeypatch.setattr(connections, "SURPLUS_S", 0.01)
    with Holding("invitations") as one, Holding("invitations") as two, client(one, two) as tracker:
        start(SwarmClient(tracker).invitations("a").wait)
        one.next()
        one.script(trouble)
        silence_s = 0.01 if trouble is fake.silent else LIMIT_S
        requester = tracker._requester
        requester.wait(Status(), Deadline(LIMIT_S), attempt_s=LIMIT_S, silence_s=silence_s)
        assert two.next()[1]["peer"] == "a"
        wait_until(lambda: (open_at(one), open_at(two)) == (0, 1), "only one connection stays")


@pytest.mark.parametrize("cause", ["slow read", "large reply"])
def test_a_lease_leaves_a_clogged_connection(start, monkeypatch, cause):
    monkeypatch.setattr(connection, "CLOGGED_S", 0.01)
    monkeypatch.setattr(connections, "SURPLUS_S", 0.01)
    with Holding("invitations", "list") as one, client(one) as tracker:
        poll = start(SwarmClient(tracker).invitations("a").wait)
        line, request = one.next()
        frame = wire.encode({"id": request["id"], **NONE, "more": bytes(50_000)}, 100_000)
        cut = 1000 if cause == "large reply" else 0
        (shared,) = tracker._requester._connections._open.values()
        wait_until(lambda: shared._reader, "the poll reads, and so closes what is not needed")
        if not cut:
            listing, read = start(tracker.list), one.next()
        serve = one.always

        def clog(own, asked):
            if own is line:
                line.write(frame[:cut])
            else:
                serve(own, asked)

        one.always = clog
        assert SwarmClient(tracker).renew("a") == 1
        assert one.connections == 2 and not poll.done()
        wait_until(lambda: open_at(one) == 1, "the side connection is closed")
        line.write(frame[cut:])
        assert poll.result(LIMIT_S) == ()
        if not cut:
            fake.serve(*read)
            assert not listing.result(LIMIT_S).files


def test_a_refusal_of_the_connection_is_no_verdict_on_the_writes_in_flight(start):
    with Holding("publish") as one, client(one) as tracker:
        writes = [start(publish, tracker, name) for name in "ab"]
        (line, request), _ = one.next(), one.next()
        one.cluster.serve(request)
        one.always = fake.serve
        line.send({"id": 0, "error": "bad_request", "message": "a bad frame"})
        assert all(write.result(LIMIT_S).created for write in writes)
        assert one.cluster.runs.count("publish") == 2


def test_an_ended_certificate_replaces_a_connection_on_which_a_poll_waits(start):
    ended = "the certificate of this connection has ended; connect again"
    with Holding("invitations") as one, client(one) as tracker:
        start(SwarmClient(tracker).invitations("a").wait)
        old, _ = one.next()
        one.script(fake.fail("unavailable", message=ended))
        tracker.peers(CONTENT)
        assert one.next()[0] is not old and one.connections == 2


def test_requests_that_exceed_the_buffer_of_the_socket_arrive_whole(start):
    config = replace(PATIENT, frame_bytes_max=fake.FRAME_BYTES_MAX)

    def measure(line, request):
        line.answer(request, {"ok": {"bytes": len(request.get("data", b""))}})

    with FakeTracker(always=measure) as one, client(one, config=config) as tracker:
        tracker.call(Status())
        (shared,) = tracker._requester._connections._open.values()
        shared._stream.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        sizes = [200_000 + more for more in range(6)]
        asked = [{"op": "status", "data": bytes(size)} for size in sizes]
        calls = [start(shared.request, message, Deadline(LIMIT_S)) for message in asked]
        assert [call.result(LIMIT_S)["ok"]["bytes"] for call in calls] == sizes
