"""Sends a played host's requests as :mod:`tracker_raft.client.transport.requester` does. The real
client's pure parts choose the trackers, the time-outs and the pauses."""

from __future__ import annotations

import secrets
import ssl
from hashlib import sha256
from typing import Any

from bench.played import tally
from bench.played.link import Link
from bench.played.tally import World
from tracker_raft.client.transport.breaker import JitteredBackoff
from tracker_raft.client.transport.call import Call
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import HANDSHAKE_SILENCES, ConnectionLost
from tracker_raft.client.transport.patience import Limits, Patience
from tracker_raft.client.transport.request_session import RequestSession
from tracker_raft.client.transport.requester import LAST_ATTEMPT_S, REST_JITTER, SECRET_BYTES
from tracker_raft.client.transport.rotation import Choice, Rotation
from tracker_raft.config import Address, MachineLimits
from tracker_raft.errors import OutcomeUnknown, SessionExpired, Unavailable, from_wire
from tracker_raft.protocol import commands, wire
from tracker_raft.protocol.commands import Level, Operation
from tracker_raft.protocol.operation import Kind

Body = dict[str, Any]
WINDOW_MAX = MachineLimits().session_window_max


class Caller:
    """The client of one host, whose connections come from the address ``source``. Its calls raise
    what the real client's calls raise."""

    def __init__(self, world: World, source: str, context: ssl.SSLContext) -> None:
        self._world, self._source, self._context = world, source, context
        self._now_s, self._config = world.loop.now_s, world.config
        self._rotation = Rotation(world.trackers, world.config, world.draws)
        self._patience = Patience(world.config)
        self._links: dict[Address, Link] = {}
        self._session: RequestSession | None = None
        self._seen, self._is_connected = 0, False

    async def call(
        self, operation: Operation, deadline_s: float = 0.0, level: Level = Level.LINEARIZABLE
    ) -> Body:
        deadline = Deadline(deadline_s or self._config.deadline_s, self._now_s)
        kind = operation.declared.kind
        if kind is not Kind.WRITE:
            return await self._carry(
                Call(operation, deadline, level if kind is Kind.READ else None)
            )
        session = self._session or await self._open_session(deadline)
        call = Call(operation, deadline, session=session, seq=session.take(deadline))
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
        deadline = Deadline(deadline_s, self._now_s)
        attempt_s = wait_s + self._config.attempt_timeout_s
        return await self._carry(
            Call(operation, deadline, attempt_s=attempt_s, silence_s=silence_s)
        )

    def close(self) -> None:
        for link in [*self._links.values()]:
            link.close()

    async def _open_session(self, deadline: Deadline) -> RequestSession:
        secret = secrets.token_bytes(SECRET_BYTES)
        body = await self._carry(Call(commands.OpenSession(sha256(secret).digest()), deadline))
        self._session = RequestSession(body["session"], WINDOW_MAX, secret)
        return self._session

    async def _carry(self, call: Call) -> Body:
        config, rotation, backoff = self._config, self._rotation, None
        while True:
            tried: list[Address] = []
            while not call.is_over(LAST_ATTEMPT_S):
                if (choice := rotation.choose(tried, self._now_s())) is None:
                    break
                tried.append(choice.address)
                if (body := await self._attempt(choice, call)) is not None:
                    return body
                self._world.counts[tally.REPEATS] += 1
            backoff = backoff or JitteredBackoff(
                config.backoff_min_s, config.backoff_max_s, self._world.draws
            )
            pause_s = max(backoff.next_s(), rotation.wake_in_s(self._now_s()))
            await self._world.loop.sleep(min(pause_s, call.deadline.left_s()))
            if call.is_over(LAST_ATTEMPT_S):
                self._world.counts[tally.GIVEN_UP] += 1
                raise call.failure(rotation.addresses)

    async def _attempt(self, choice: Choice, call: Call) -> Body | None:
        address, is_only = choice.address, len(self._world.trackers) == 1
        call.attempts += 1
        limits = self._patience.limits(call, address, self._now_s(), is_only=is_only)
        link = self._links.get(address) or self._dial(address, call, limits)
        if not link.is_open and (lost := await link.opened()):
            call.silences += lost.silent
            call.slow_dials += (
                lost.silent and limits.dial_s <= HANDSHAKE_SILENCES * limits.silence_s
            )
            return self._failed(choice, call, lost)
        waiting = call.deadline.within(limits.reply_s)
        message = call.envelope(self._seen, waiting.within(limits.attempt_s))
        if (session := call.session) is not None and link.shown is not session:
            message["secret"] = session.secret
        answer = await link.ask(message, waiting.left_s(), limits.silence_s)
        if link.lag_s:
            self._patience.note_lag(link.lag_s, self._now_s())
            link.lag_s = 0.0
        if isinstance(answer, ConnectionLost):
            call.silences += answer.silent
            call.overruns[address] += waiting.over
            return self._failed(choice, call, answer)
        if "at" in answer:
            self._seen = max(self._seen, answer["at"][0])
            link.shown = session or link.shown
        return self._judge(choice, call, answer)

    def _dial(self, address: Address, call: Call, limits: Limits) -> Link:
        dial_s = min(call.deadline.left_s(), limits.dial_s, HANDSHAKE_SILENCES * limits.silence_s)
        until_s = self._now_s() + dial_s
        link = Link(self._world, address, self._source, self._context, until_s, self._changed)
        self._links[address] = link
        return link

    def _changed(self) -> None:
        self._links = {address: one for address, one in self._links.items() if not one.is_closed}
        is_connected = any(one.has_answered for one in self._links.values())
        self._world.connected += is_connected - self._is_connected
        if is_connected and not self._is_connected:
            self._world.connected_at_s = self._now_s()
        self._is_connected = is_connected

    def _failed(self, choice: Choice, call: Call, lost: ConnectionLost) -> Body | None:
        call.note_lost(choice.address, str(lost), sent=lost.sent)
        self._rotation.failed(choice, self._now_s())
        return None

    def _judge(self, choice: Choice, call: Call, answer: wire.Message) -> Body | None:
        if "ok" in answer:
            self._rotation.answered(choice)
            if len(self._links) > 1:
                self._close_spares(choice.address)
            body: Body = answer["ok"]
            return body
        error = from_wire(answer)
        self._world.counts[f"({error.code})"] += 1
        if isinstance(error, Unavailable | OutcomeUnknown) or answer["id"] == 0:
            call.overruns[choice.address] += isinstance(error, OutcomeUnknown)
            call.note_declined(choice.address, error)
            rest_s = min(error.retry_after_s or 0.0, self._config.breaker_open_max_s)
            rest_s *= 1 + self._world.draws.random() * REST_JITTER
            self._rotation.declined(choice, self._now_s() + rest_s)
            return None
        self._rotation.answered(choice)
        raise error

    def _close_spares(self, current: Address) -> None:
        for address, link in [*self._links.items()]:
            if address != current and link.is_idle:
                link.close()
