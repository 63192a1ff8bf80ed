"""Runs one put: hashes the body, hands it to the instances, and publishes it in one write."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, closing
from copy import replace
from functools import partial

from msgspec import Struct

from peer.content.manifest import piece_bytes_for
from peer.fleet.embedded import parcels
from peer.fleet.embedded.handover import RETRY_S, Candidate, Handover, too_few_instances
from peer.fleet.embedded.instance import Instance
from peer.fleet.embedded.membership import ask
from peer.fleet.embedded.parcels import Body, Parcel
from peer.fleet.embedded.results import StoreFull
from peer.fleet.embedded.time_limit import TimeLimit
from peer.fleet.store.intake import Staging
from peer.fleet.store.refusal import NoRoom
from tracker_raft.client.decoding import read_key
from tracker_raft.client.trust.signed_writes import Next
from tracker_raft.errors import Busy, Contended, Refused
from tracker_raft.fleet.protocol.stores import PlanPut, Put
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.awaiting import step_aside


class _Plan(Struct):
    instances: list[Candidate]
    next: Next


def plan(instance: Instance, asked: PlanPut, limit: TimeLimit) -> list[Candidate]:
    """Return the instances that may get a copy, the best first. Raises what would refuse the
    put."""
    try:  # The put checks all again, so only a refusal must be up to date.
        found = ask(instance.client, asked, _Plan, limit.for_trackers, Level.SESSION)
    except Refused:
        found = ask(instance.client, asked, _Plan, limit.for_trackers)
    if (signer := instance.client._signed) is not None:
        signer.expect(asked.name, found.next)
    return found.instances


class Putting:
    """One put, whose arguments are checked when it is made. Raises :class:`BadRequest`."""

    def __init__(
        self,
        instance: Instance,
        name: str,
        *,
        copies: int,
        tag: str,
        meta: str,
        expected: int | None,
        keep: int | None,
        limit: TimeLimit,
    ) -> None:
        member = instance.member
        self._instance, self._copies, self._limit = instance, copies, limit
        self._asked = PlanPut(member.store, name, member.id, tag=tag, expected=expected)
        self._asked.check_request()
        self._write = Put(
            name,
            bytes(32),
            0,
            1,
            piece_bytes_for(0),
            replace=True,
            meta=meta,
            expected=expected or 0,
            tag=tag,
            store=member.store,
            holders=((member.id, 1),),
            is_conditional=expected is not None,
            keep=keep,
        )

    def run(self, body: Body, size: int | None) -> FileRecord:
        """Store ``body``, and return its record. :meth:`peer.Store.put` lists the errors."""
        instance, limit = self._instance, self._limit
        with ExitStack() as ends:
            try:
                before_large = partial(self._before_large, size or 0)
                parcel = parcels.of_body(
                    body, size, instance.store.intake, ends, limit, before_large
                )
            except NoRoom as error:
                raise StoreFull(
                    f"the instance {instance.member.id!r} needs room for a large stream while it "
                    f"passes it on: {error}; nothing was published. Remove versions, raise "
                    f"'limit', or put it at another instance"
                ) from None
            ends.enter_context(instance.transferring(limit))
            limit.progressed()
            return self._publish(parcel)

    def _before_large(self, size: int, staging: Staging) -> Callable[[int], object]:
        """Refuse what would fail after the stream. Return what claims room for its bytes."""
        instance, asked, limit = self._instance, replace(self._asked, size=size), self._limit
        step_aside()
        limit.progressed()
        while len(found := plan(instance, asked, limit)) < self._copies:
            limit.pause(RETRY_S)
            if limit.is_over:
                ids = [one.id for one in found]
                raise too_few_instances(asked.name, asked.store, ids, self._copies)

        def claim(total: int) -> None:
            try:
                staging.claim(total)
            except NoRoom:
                instance.sweeper.make_room()
                staging.claim(total)

        return claim

    def _publish(self, parcel: Parcel) -> FileRecord:
        instance, limit, manifest = self._instance, self._limit, parcel.manifest
        asked = replace(self._asked, size=manifest.size, content=parcel.content)
        write = replace(
            self._write,
            content=asked.content,
            size=manifest.size,
            manifest_bytes=len(parcel.encoded),
            piece_bytes=manifest.piece_bytes,
        )
        choose = partial(plan, instance, asked, limit)
        with closing(Handover(instance, asked.name, parcel, self._copies, choose, limit)) as copies:
            while True:
                write = replace(write, holders=copies.gather())
                try:
                    reply = instance.client._write(write, limit.for_trackers)
                except Contended as error:  # it is a Conflict too, which here means the condition
                    raise Busy(error.message, retry_after_s=error.retry_after_s) from None
                if not (stale := reply.body.get("stale")):
                    return read_key(write, reply, "file", FileRecord)
                copies.ask_again(stale)
