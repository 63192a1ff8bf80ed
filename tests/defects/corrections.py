"""The corrections that the record needs, each taken out while a stack lasts.

A name that is gone from the code raises ``AttributeError`` here: the entry must move with the code.
The corrections of PySyncObj are taken out by :mod:`tests.sim.mutations.consensus`.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import stat
from collections.abc import Callable, Hashable
from contextlib import ExitStack
from copy import replace
from typing import Any, NoReturn
from unittest.mock import patch

from tests.sim.mutants import Patch
from tracker_raft.admin.backup import recover as backup_recovery
from tracker_raft.admin.backup import restore
from tracker_raft.client.transport.call import Call
from tracker_raft.client.transport.requester import Requester
from tracker_raft.client.transport.rotation import Rotation
from tracker_raft.config import Address, RaftTiming
from tracker_raft.machine import tracker_machine
from tracker_raft.machine.names import history
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.dispatch import Dispatcher
from tracker_raft.raft.election.policy import Elections
from tracker_raft.raft.engine import engine
from tracker_raft.raft.engine.engine import Engine, EngineNode
from tracker_raft.raft.log import records
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.log.segments import PREFIX, Identity, SegmentFiles
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.membership.members import AllowedNodes, Membership
from tracker_raft.raft.membership.refusals import Refusal
from tracker_raft.raft.pipeline import LogPipeline
from tracker_raft.raft.proposals.forwarding import Forwarding
from tracker_raft.raft.proposals.queue import ProposalQueue
from tracker_raft.raft.proposals.read_index import Reads
from tracker_raft.raft.snapshot.manager import SnapshotManager
from tracker_raft.raft.startup import data_directory
from tracker_raft.server import time_slices
from tracker_raft.server.time_slices import RoundBudget
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.net import sockets
from tracker_raft.support.net.admission import Admission, ConnectionSlot, Holder
from tracker_raft.support.net.budgets import Budget
from tracker_raft.support.system import tasks


def instead(owner: Any, name: str, value: object) -> Patch:
    """``owner.name`` is ``value``."""
    return lambda stack: stack.enter_context(patch.object(owner, name, value))


def never(owner: Any, name: str) -> Patch:
    """``owner.name`` does nothing and returns nothing."""
    return instead(owner, name, lambda *_, **__: None)


def both(*patches: Patch) -> Patch:
    """All of these."""

    def apply(stack: ExitStack) -> None:
        for one in patches:
            one(stack)

    return apply


def wrapped(owner: Any, name: str, change: Callable[..., Any]) -> Patch:
    """``owner.name`` is ``change``, which gets the genuine one first."""

    def apply(stack: ExitStack) -> None:
        genuine = getattr(owner, name)
        instead(owner, name, lambda *args, **more: change(genuine, *args, **more))(stack)

    return apply


# -- log and snapshots -----------------------------------------------------------------------------


def _unsynced(recover: Any, files: SegmentFiles, *args: Any) -> None:
    with patch.object(type(files._storage), "sync", lambda *_: None):
        recover(files, *args)


WRITTEN_COUNTS_AS_SYNCED = wrapped(SegmentFiles, "recover", _unsynced)


def _added(genuine: Any, journal: SegmentJournal, *entry: Any) -> None:
    with patch.object(records, "BODY_BYTES_MAX", 1 << 60):
        genuine(journal, *entry)


RECORDS_OF_ANY_SIZE = wrapped(SegmentJournal, "add", _added)


OLD_HEAD_IS_LEFT = both(
    instead(backup_recovery, "HEAD_NAME", "-"), instead(backup_recovery, "HEAD_NAME_NEW", "-")
)


def _by_log(genuine: Any, storage: Storage) -> Identity | None:
    is_begun = any(name.startswith(PREFIX) for name in storage.names())
    return Identity("", "", "") if is_begun else genuine(storage)


A_BEGUN_LOG_HIDES_THE_SNAPSHOT = wrapped(data_directory, "identity_of", _by_log)


def _files_only(genuine: Any, file: int, operation: int) -> None:
    if not stat.S_ISDIR(os.fstat(file).st_mode):
        genuine(file, operation)


ONLY_A_FILE_IS_LOCKED = wrapped(fcntl, "flock", _files_only)


def _own_leader(genuine: Any, engine: Engine) -> None:
    super(Engine, engine)._SyncObj__onBecomeLeader()


LONE_LEADER_AT_ONCE = both(
    wrapped(Engine, "_SyncObj__onBecomeLeader", _own_leader), never(Engine, "lead_alone")
)


def _written(genuine: Any, manager: SnapshotManager, making: Any, error: OSError | None) -> None:
    genuine(manager, making, None)


def _sealed(
    genuine: Any, manager: SnapshotManager, making: Any, snapshot: Any, error: OSError | None
) -> None:
    genuine(manager, making, snapshot, None)


RENAMED_AFTER_A_FAILED_WRITE = both(
    wrapped(SnapshotManager, "_written", _written), wrapped(SnapshotManager, "_sealed", _sealed)
)


def _as_of_the_commit(genuine: Any, membership: Membership, index: int, applied: int) -> bool:
    return bool(genuine(membership, index, index))


MEMBERS_FORGOTTEN_EARLY = wrapped(Membership, "committed", _as_of_the_commit)


def _judged(genuine: Any, allowed: AllowedNodes, hello: NodeHello) -> Refusal | None:
    refusal: Refusal | None = genuine(allowed, hello)
    return None if hello.index > allowed.in_force.index else refusal


LINKED_FOR_BEING_AHEAD = wrapped(AllowedNodes, "judge", _judged)


def _loaded(genuine: Any, changes: history.ChangeHistory, rows: Any) -> None:
    with patch.object(history, "_place", lambda _: (-1, -1)):
        genuine(changes, rows)


CHANGES_IN_ANY_ORDER = wrapped(history.ChangeHistory, "load", _loaded)


# -- elections -------------------------------------------------------------------------------------


def _hinted(genuine: Any, elections: Elections, term: int, *, led: bool = False) -> None:
    genuine(elections, term, led=False)


HINT_OF_A_LED_TERM_IS_A_CALL = wrapped(Elections, "term_hinted", _hinted)


def _append_received(
    genuine: Any, elections: Elections, now_s: float, timeout_s: float, term: int
) -> None:
    genuine(elections, now_s, timeout_s, term)
    elections.transfer_pending = False


APPEND_CANCELS_A_TRANSFER = wrapped(Elections, "append_received", _append_received)


def _believed_again(genuine: Any, elections: Elections, state: Any) -> bool:
    elections._silent = False
    return bool(genuine(elections, state))


SILENCE_IS_FORGOTTEN = wrapped(Elections, "_is_silent", _believed_again)


def _answered(genuine: Any, dispatcher: Dispatcher, node: str, answer: Message) -> None:
    if answer["type"] == "term_hint":
        dispatcher._links.send(node, answer)
    else:
        genuine(dispatcher, node, answer)


HINT_BEFORE_THE_VOTE_IS_DURABLE = wrapped(Dispatcher, "_answer", _answered)


# -- sending and answering -------------------------------------------------------------------------


def _delivered(genuine: Any, engine: Engine, node: EngineNode, message: Message) -> None:
    engine._SyncObj__onMessageReceived(node, message)


SENT_AGAIN_FOR_EACH_ANSWER = wrapped(Engine, "deliver", _delivered)


def _returned(
    genuine: Any, queue: ProposalQueue, number: int, replies: Any, node: str, now_s: float
) -> bool:
    asked, _ = queue._in_flight.get(number, (node, []))
    return bool(genuine(queue, number, replies, asked, now_s))


ANSWERED_BY_ANYONE = wrapped(ProposalQueue, "returned", _returned)


def _granted(genuine: Any, reads: Reads, number: int, index: int | None, node: str) -> bool:
    asked = reads._rounds.get(number)
    return bool(genuine(reads, number, index, asked.leader if asked else node))


READS_GRANTED_BY_ANYONE = wrapped(Reads, "returned", _granted)


def _lagged(genuine: Any, engine: Engine, node: EngineNode) -> None:
    engine._host.follower_lags(str(node.id))


EMPTY_MESSAGES = wrapped(Engine, "_follower_lags", _lagged)
TRIED_TO_THE_END = instead(Call, "is_over", lambda call, _: call.deadline.left_s() <= 0)


def _raised(boundary: Boundary, where: str, error: Exception) -> NoReturn:
    raise error


NO_BOUNDARY = instead(Boundary, "met", _raised)


def _moved(genuine: Any, pipeline: LogPipeline, now_s: float, *, full: bool = False) -> None:
    genuine(pipeline, now_s, full=full)
    if pipeline._engine.has_more:
        pipeline._steps.request(pipeline.step_kind)


STEPS_WHILE_THE_DISK_WORKS = wrapped(LogPipeline, "move", _moved)


# -- what clients and members send -----------------------------------------------------------------


class _Never(Exception):
    """In the place of an error that is caught: then nothing is."""


REFUSALS_ARE_RAISED = instead(tracker_machine, "P2PError", _Never)


def _small_batch(genuine: Any, **settings: Any) -> Any:
    settings["appendEntriesBatchSizeBytes"] = RaftTiming().entry_bytes_max
    return genuine(**settings)


ENTRIES_AS_LARGE_AS_A_BATCH = wrapped(engine, "SyncObjConf", _small_batch)


def _any_list(genuine: Any, forwarding: Forwarding, node: str, message: Message) -> None:
    anything = replace(forwarding._limits, intake_max=1 << 62)
    with patch.object(forwarding, "_limits", anything):
        genuine(forwarding, node, {**message, "ops": list(message["ops"])})


A_TEXT_IS_A_LIST = wrapped(Forwarding, "_on_forward", _any_list)
ANY_BACKUP = both(never(restore, "require_possible"), instead(row_checks, "INDEX_MAX", 1 << 64))


def _apart(genuine: Any, requester: Requester) -> Requester:
    sibling: Requester = genuine(requester)
    sibling.rotation = Rotation(requester.rotation.addresses, sibling._config, sibling._random)
    sibling._start_afresh()
    return sibling


EACH_WATCH_LEARNS_FOR_ITSELF = wrapped(Requester, "sibling", _apart)


async def _as_raised(genuine: Any, *args: Any) -> Any:
    try:
        return await genuine(*args)
    except OSError as error:
        first: BaseException = error
        while first.__cause__ is not None:
            first = first.__cause__
        raise first from None


A_MALFORMED_ADDRESS_ENDS_DIALLING = both(
    instead(Address, "parse", Address.logged),
    wrapped(sockets, "connect", _as_raised),
    instead(tasks, "lasting", lambda loop, boundary, where, work: loop.create_task(work())),
)

LAST_OUT_FIRST_IN = both(
    instead(time_slices, "heappush", lambda waiting, entry: waiting.insert(0, entry)),
    instead(time_slices, "heappop", lambda waiting: waiting.pop(0)),
)


def _clients_first(
    genuine: Any, rounds: RoundBudget, loop: Any, boundary: Any = None, consensus_first: Any = None
) -> None:
    genuine(rounds, loop, boundary)


CLIENTS_BEFORE_CONSENSUS = wrapped(RoundBudget, "__init__", _clients_first)


def _first_come(
    genuine: Any, budget: Budget, owner: str, holder: Hashable, more: int
) -> Hashable | None:
    return None if genuine(budget, owner, holder, more) is None else holder


FIRST_COME_FIRST_SERVED = wrapped(Budget, "yields", _first_come)


def _closed_at_once(
    genuine: Any, admission: Admission, source: str, now_s: float, holder: Holder
) -> tuple[ConnectionSlot, ConnectionSlot | None]:
    if admission.pending < admission.limits.pending_max:
        admitted: tuple[ConnectionSlot, ConnectionSlot | None] = genuine(
            admission, source, now_s, holder
        )
        return admitted
    newcomer = ConnectionSlot(source, now_s, holder, kept=False)
    newcomer.left = True
    return newcomer, newcomer


NEWCOMERS_STAY_OUT = wrapped(Admission, "admit", _closed_at_once)


async def _streams_with_tls_at_once(address: Address, tls: Any) -> Any:
    return await sockets._dial(
        address, lambda made: asyncio.open_connection(sock=made, ssl=tls, server_hostname="")
    )


PROBES_LEAVE_TRANSPORTS = instead(sockets, "streams", _streams_with_tls_at_once)
