"""Sends a played host's requests as :mod:`tracker_raft.client.transport.requester` does. The real
client's pure parts choose the trackers, the time-outs and the pauses."""

from __future__ import annotations

import secrets
import ssl
from hashlib import sha256
from typing import Any

from bench.played import tally
from bench.played.link import Link, Outcome
from bench.played.links import Links
from bench.played.tally import World
from tracker_raft.client.transport.call import Call
from tracker_raft.client.transport.connection import Clogged, Recalled
from tracker_raft.client.transport.connections import ConnectionKey
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.client.transport.pacing import Pacing
from tracker_raft.client.transport.request_session import RequestSession
from tracker_raft.client.transport.requester import LAST_ATTEMPT_S, REST_JITTER, SECRET_BYTES
from tracker_raft.client.transport.rotation import Choice, Rotation
from tracker_raft.client.transport.timeouts import TimeoutPolicy, Timeouts
from tracker_raft.client.transport.traffic import Traffic
from tracker_raft.config import Address, MachineLimits
from tracker_raft.errors import OutcomeUnknown, SessionExpired, Unavailable, from_wire
from tracker_raft.protocol import wire
from tracker_raft.protocol.operation import Kind, Level, Operation
from tracker_raft.protocol.sessions import OpenSession

Body = dict[str, Any]
WINDOW_MAX = MachineLimits().session_window_max


class Caller:
    """The client of one host, whose connections come from the address ``source``. Its calls raise
    what the real client's calls raise."""

    def __init__(self, world: World, source: str, context: ssl.SSLContext) -> None:
        self._world, self._now_s, self._config = world, world.loop.now_s, world.config
        self._rotation = rotation = Rotation(world.trackers, world.config, world.draws)
        self._policy, self.pacing = TimeoutPolicy(world.config), Pacing(world.draws)
        self._links = Links(world, source, context, lambda: rotation.in_use)
        self._session: RequestSession | None = None
        self._seen = 0

    async def call(
        self,
        operation: Operation,
        deadline_s: float = 0.0,
        level: Level = Level.LINEARIZABLE,
        *,
        is_background: bool = False,
    ) -> Body:
        deadline = Deadline(deadline_s or self._config.deadline_s, self._now_s)
        call, kind = Call(operation, deadline, is_background=is_background), operation.declared.kind
        if kind is not Kind.WRITE:
            call.level = level if kind is Kind.READ else None
            return await self._carry(call)
        session = call.session = self._session or await self._open_session(call)
        call.seq = session.take(deadline)
        try:
            return await self._carry(call)
        except SessionExpired:
            self._session = None
            raise
        finally:
            session.answered(call.seq)

    async def wait(
        self, operation: Operation, wait_s: float, deadline_s: float, silence_s: float
    ) -> Body:
        """Run a long poll of ``wait_s``."""
        call = Call(operation, Deadline(deadline_s, self._now_s), silence_s=silence_s)
        call.attempt_s = wait_s + self._config.attempt_timeout_s
        return await self._carry(call)

    def close(self) -> None:
        self._links.close()

    async def _open_session(self, write: Call) -> RequestSession:
        secret = secrets.token_bytes(SECRET_BYTES)
        opening = OpenSession(sha256(secret).digest())
        body = await self._carry(Call(opening, write.deadline, is_background=write.is_background))
        self._session = RequestSession(body["session"], WINDOW_MAX, secret)
        return self._session

    async def _carry(self, call: Call) -> Body:
        retries = 0
        while (body := await self._round(call)) is None:
            self.pacing.round_failed(now_s := self._now_s())
            pause_s = max(self._rotation.pause_s(retries, now_s), call.rest_s)
            retries += 1
            if call.is_background:
                pause_s = max(pause_s, self.pacing.pause_s(now_s))
            await self._world.loop.sleep(min(pause_s, call.deadline.left_s()))
            if call.is_over(LAST_ATTEMPT_S):
                self._world.counts[tally.GIVEN_UP] += 1
                if call.is_background:
                    await self._sit_out_pause()
                raise call.failure(self._rotation.addresses)
        return body

    async def _sit_out_pause(self) -> None:
        """Sleep while no tracker may be dialled. A real host's loops fail without a packet
        meanwhile, which thousands of hosts could not do on one core."""
        addresses = self._world.trackers
        if not any(self._links.find(ConnectionKey(one)) for one in addresses):
            left_s = min(map(self.pacing.held_until_s, addresses)) - self._now_s()
            if left_s > 0:
                await self._world.loop.sleep(left_s)

    async def _round(self, call: Call) -> Body | None:
        rotation, tried = self._rotation, list[Address]()
        call.rest_s = 0.0
        while not (call.rest_s or call.is_over(LAST_ATTEMPT_S)):
            if (choice := rotation.choose(tried, self._now_s())) is None:
                break
            tried.append(address := choice.address)
            is_held = call.is_background and self.pacing.held(address, self._now_s())
            if is_held and self._links.find(ConnectionKey(address)) is None:
                rotation.abandoned(choice)
                continue
            answer = await self._exchange(address, call)
            if isinstance(answer, Recalled):
                rotation.abandoned(choice)
                tried.clear()
            elif isinstance(answer, ConnectionLost):
                call.note_lost(address, str(answer), sent=answer.sent)
                rotation.failed(choice, self._now_s())
            else:
                try:
                    if (body := self._judge(choice, call, answer)) is not None:
                        return body
                finally:
                    self._links.settle()
            self._world.counts[tally.REPEATS] += 1
        return None

    async def _exchange(self, address: Address, call: Call) -> Outcome:
        call.attempts += 1
        is_only, traffic, key = len(self._world.trackers) == 1, call.traffic, ConnectionKey(address)
        timeouts = self._policy.timeouts(call, address, self._now_s(), is_only=is_only)
        main = self._links.find(key)
        avoids_main = main is not None and traffic.is_small and main.is_clogged()
        if not avoids_main:
            if main is None or main.is_doubted:
                if isinstance(opened := await self._open(key, call, timeouts), ConnectionLost):
                    return opened
                main = opened
            answer = await self._request(main, address, call, timeouts, traffic)
            avoids_main = isinstance(answer, Clogged)
            if not (isinstance(answer, ConnectionLost) and (answer.stale or avoids_main)):
                return answer
        link = await self._open(ConnectionKey(address, is_side=avoids_main), call, timeouts)
        if avoids_main and isinstance(link, ConnectionLost):
            link = await self._open(key, call, timeouts)
        if isinstance(link, ConnectionLost):
            return link
        traffic = Traffic.SMALL if traffic is Traffic.LEASE else traffic
        return await self._request(link, address, call, timeouts, traffic)

    async def _open(
        self, key: ConnectionKey, call: Call, timeouts: Timeouts
    ) -> Link | ConnectionLost:
        """Return the connection of ``key``. Dial if there is none, or if it is doubted and its
        tracker is not known to be overloaded."""
        waiting = call.deadline.within(min(timeouts.dial_s, timeouts.handshake_s))
        while (link := self._links.find(key)) is not None:
            if not link.is_doubted:
                return link
            if not self._policy.is_overloaded(key.address, self._now_s()):
                break
            if waiting.over:
                call.silences += 1
                return ConnectionLost("was silent, and still owes a reply", silent=True)
            await self._world.loop.sleep(min(timeouts.silence_s / 4, waiting.left_s()))
        opened = await self._links.connect(key, waiting)
        if isinstance(opened, ConnectionLost):
            self.pacing.dial_failed(key.address, str(opened), self._now_s())
            if opened.silent:
                self._policy.note_missed_handshake(key.address, self._now_s())
                call.silences += 1
                call.slow_dials += timeouts.dial_s <= timeouts.handshake_s
        return opened

    async def _request(
        self, link: Link, address: Address, call: Call, timeouts: Timeouts, traffic: Traffic
    ) -> Outcome:
        waiting, is_poll = call.deadline.within(timeouts.reply_s), traffic.is_poll
        if is_poll:
            self._rotation.waits_at(address)
        message = call.envelope(self._seen, waiting.within(timeouts.attempt_s))
        if (session := call.session) is not None and link.shown is not session:
            message["secret"] = session.secret
        is_patient, begun_s = call.is_background or is_poll, self._now_s()
        answer = await link.ask(message, waiting.left_s(), timeouts.silence_s, traffic, is_patient)
        if isinstance(answer, ConnectionLost):
            call.silences += answer.silent
            call.overruns[address] += waiting.over
            if answer.silent or waiting.over:
                now_s = self._now_s()
                self._policy.note_unanswered(call, address, now_s, is_silent=link.is_doubted)
            return answer
        now_s, ok = self._now_s(), "error" not in answer
        self._policy.note_reply(call, address, timeouts, now_s - begun_s, now_s, ok=ok)
        if link.lag_s:
            self._policy.note_lag(link.lag_s, self._now_s())
            link.lag_s = 0.0
        if "at" in answer:
            self._seen = max(self._seen, answer["at"][0])
            link.shown = session or link.shown
        return answer

    def _judge(self, choice: Choice, call: Call, answer: wire.Message) -> Body | None:
        """Return the reply, or None if another tracker should be tried."""
        if "ok" in answer:
            self._served(choice)
            body: Body = answer["ok"]
            return body
        error = from_wire(answer)
        self._world.counts[f"({error.code})"] += 1
        if answer["id"] == 0:
            self.pacing.dial_failed(choice.address, error.code, self._now_s())
        elif not isinstance(error, Unavailable | OutcomeUnknown):
            self._served(choice)
            raise error
        call.overruns[choice.address] += isinstance(error, OutcomeUnknown)
        call.note_declined(choice.address, error)
        rest_s = min(error.retry_after_s or 0.0, self._config.breaker_open_max_s)
        rest_s *= 1 + self._world.draws.random() * REST_JITTER
        if answer["id"] != 0 and self._policy.waits_out(call, error, rest_s):
            self._rotation.answered(choice)
        else:
            self._rotation.declined(choice, self._now_s() + rest_s)
        return None

    def _served(self, choice: Choice) -> None:
        self._rotation.answered(choice)
        self.pacing.served()
        self._policy.note_served()
