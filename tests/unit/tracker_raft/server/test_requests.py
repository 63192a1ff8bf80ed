"""What a client asks becomes what the log is given, by the short way as by the general one."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from copy import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tracker_raft.config import Address, Member, NodeConfig
from tracker_raft.errors import (
    BadRequest,
    Conflict,
    Forbidden,
    NoLeader,
    P2PError,
    UnknownOperation,
)
from tracker_raft.fleet.protocol.placements import AddPlacement
from tracker_raft.machine.tables import DECODER
from tracker_raft.node.tracker import TrackerServices
from tracker_raft.protocol.access import ObtainIdentity, SetIdentity
from tracker_raft.protocol.batches import NewFile, PublishMany
from tracker_raft.protocol.entries import ROWS_SINCE, unpack_operation
from tracker_raft.protocol.fields import check_int
from tracker_raft.protocol.files import Publish, Remove
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.operation_list import BY_NAME, READS, WRITES
from tracker_raft.protocol.retention import Tag
from tracker_raft.protocol.signatures import SIGNER_BYTES, Signature
from tracker_raft.raft.proposals.admission import AdmissionControl
from tracker_raft.raft.proposals.pending import NOWHERE
from tracker_raft.server.connection import OPENING_MAX
from tracker_raft.server.requests import SHORT_PAGE
from tracker_raft.server.server import Server
from tracker_raft.server.time_slices import RoundBudget
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.versions import NEWEST, OLDEST, SERVED

ANY = st.none() | st.booleans() | st.integers() | st.text(max_size=3) | st.just((1,))
NUMBERS = st.sampled_from([1, 2, 7, 2**63 - 1]) | st.sampled_from([0, -1, 2**63, True, 1.0, "1"])
NAMES = st.sampled_from(["a", "models/a", "ä/b", "a" * 64, "a" * 512])
SIGNED = Signature(1, bytes(16), bytes(32), 1, bytes(64)).packed()
LABELS = st.sampled_from(["", "team", "ö"])


def mostly(good: st.SearchStrategy[Any], bad: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    return st.one_of(good, good, good, good, bad)


PUBLISHES = st.fixed_dictionaries(
    {
        "name": mostly(
            NAMES, ANY | st.sampled_from(["", "a@b", "a//b", "a\n", "0" * 64, "é" * 300])
        ),
        "content": mostly(st.just(bytes(32)), ANY | st.just(b"short")),
        "size": mostly(st.sampled_from([0, 1, 2**63 - 1]), NUMBERS | ANY),
        "manifest_bytes": mostly(st.sampled_from([1, 2**63 - 1]), NUMBERS | ANY),
        "piece_bytes": mostly(st.sampled_from([1 << 14, 1 << 24]), NUMBERS | ANY | st.just(20_000)),
        "session": mostly(st.just(7), NUMBERS | ANY),
        "seq": mostly(st.just(7), NUMBERS | ANY),
        "low": mostly(st.just(7), NUMBERS | ANY),
    },
    optional={
        "owner": mostly(LABELS, ANY | st.just("\n")),
        "group": mostly(LABELS, ANY | st.just("x" * 129)),
        "replace": mostly(st.booleans(), ANY),
        "signature": mostly(st.sampled_from([b"", SIGNED]), ANY | st.just(b"short")),
        "deadline_ms": mostly(st.sampled_from([0, 5, 2**62]), NUMBERS | ANY),
        "unknown": ANY,
    },
)


class Asked:
    """A server whose replica writes down what it was given, in a cluster at ``version``."""

    def __init__(self, version: int) -> None:
        self.given: list[tuple[bytes, float, str]] = []
        self.answers: list[tuple[Any, Any]] = []
        self.in_use = 0
        machine = SimpleNamespace(
            version=version,
            on_changes=lambda changed: None,
            on_assignments=lambda assigned: None,
            applied=9,
            namespaces=SimpleNamespace(generation=0),
            placements=SimpleNamespace(progress=SimpleNamespace(live=lambda peer: None)),
            counts=lambda: {"sessions": self.in_use},
            secret_hash=lambda session: b"",
            session_key=lambda session: "",
        )
        self.replica = SimpleNamespace(
            machine=machine,
            submit=self._submit,
            term=1,
            read=lambda level, seen, deadline_s, done, **more: done(None),
            take_requested_step=lambda: None,
            admission=AdmissionControl(1),
            members_index=int,
            time_ms=lambda: 0,
        )
        self.server = asyncio.run(self._make())
        self.connection = SimpleNamespace(
            owner="10.0.0.1", sessions=0, opening=0, proven={}, actor=None, tls_context=None
        )
        self.connection.is_closed, self.connection.do = False, lambda job: job()
        self.connection.has_founding = True

    async def _make(self) -> Server:
        address = Address("127.0.0.1", 1)
        config = NodeConfig("n1", Path("n1"), (Member("n1", address),), address, address, address)
        replica: Any = self.replica
        return Server(
            config,
            replica=replica,
            trackers=list,
            admin=lambda *asked: None,
            services=TrackerServices(),
            boundary=Boundary(),
        )

    def _submit(
        self, packed: bytes, deadline_s: float, sink: object, *, op: str, since_s: float = 0.0
    ) -> None:
        self.given.append((packed, deadline_s, op))

    def request(self, message: dict[str, Any]) -> None:
        connection: Any = self.connection
        answer: Callable[..., None] = lambda reply, at: self.answers.append((reply, at))  # noqa: E731
        self.server.request(message, 100.0, answer, connection)

    def outcome(self, message: dict[str, Any]) -> object:
        """The operation that was logged, its deadline and word; or what the client is told."""
        self.given.clear()
        self.answers.clear()
        try:
            self.request(message)
        except P2PError as error:
            assert self.given == []
            return error.to_wire()
        if self.answers:
            assert self.given == []
            return self.answers[0][0]
        ((packed, deadline_s, word),) = self.given
        *numbers, body = unpack_operation(packed)
        return numbers, DECODER.parse(body, ROWS_SINCE), deadline_s, word


LONG_WAY, NEW = Asked(SERVED), Asked(SERVED)
LONG_WAY.server.requests.handlers[Publish.op] = LONG_WAY.server.requests.write


@pytest.mark.full
@given(PUBLISHES, st.lists(st.sampled_from(["name", "content", "size", "seq"]), max_size=1))
def test_a_publish_by_the_short_way_is_the_same_publish(
    fields: dict[str, Any], lacking: list[str]
) -> None:
    """Broken: what a publish is, or why it is refused, depends on the way that it takes."""
    message = {"id": 1, "op": "publish", **fields}
    for name in lacking:
        del message[name]
    assert NEW.outcome(message) == LONG_WAY.outcome(message)


def test_a_publish_is_logged_as_an_array() -> None:
    publish = Publish("a", bytes(32), 1, 1, 1 << 16)
    NEW.outcome({"id": 1, **publish.to_wire(), "session": 3, "seq": 2, "low": 1})
    ((packed, _, _),) = NEW.given
    assert unpack_operation(packed)[3] == ("publish", "a", bytes(32), 1, 1, 1 << 16)


@pytest.mark.parametrize("version", range(OLDEST, SERVED))
def test_no_write_is_logged_while_a_replica_might_drop_a_field(version) -> None:
    for operation in Publish("a", bytes(32), 1, 1, 1 << 16), AddPlacement("a", "gpu=NVIDIA H200"):
        asked = Asked(version)
        refusal = asked.outcome({"id": 1, **operation.to_wire(), "session": 3, "seq": 2, "low": 1})
        assert f"writes need {SERVED}" in str(refusal)
        assert asked.given == []


def test_signatures_are_logged() -> None:
    publish = Publish("a", bytes(32), 1, 1, 1 << 16, signature=SIGNED)
    many = PublishMany.of([NewFile("a", bytes(32), 1, 1, 1 << 16)])
    signed = replace(many, signer=SIGNED[:SIGNER_BYTES], signatures=bytes(80), versions=(7,))
    operations = (
        publish,
        signed,
        Remove("a@v2", SIGNED),
        Tag("a", "t", 1, 0, SIGNED),
    )
    for operation in operations:
        NEW.outcome({"id": 1, **operation.to_wire(), "session": 3, "seq": 2, "low": 1})
        ((packed, _, _),) = NEW.given
        assert SIGNED[:SIGNER_BYTES] in packed


@pytest.mark.parametrize("applied", range(OLDEST, NEWEST))
@pytest.mark.parametrize(
    "operation",
    [
        Publish("a", bytes(32), 1, 1, 1 << 16, signature=SIGNED),
        Remove("a@v2", SIGNED),
        Tag("a", "1.0", 1, 0, SIGNED),
        AddPlacement("a", "gpu=NVIDIA H200"),
        AddPlacement("a", ahead=True),
    ],
)
def test_a_tracker_that_is_behind_logs_a_write_as_the_others_do(applied, operation) -> None:
    """Broken: after a restart it publishes a version without its signature, which hosts refuse;
    or it takes a repeated write for another one, or says that the cluster is too old."""
    message = {"id": 1, **operation.to_wire(), "session": 3, "seq": 2, "low": 1}
    behind, current = Asked(applied), Asked(NEWEST)

    def catch_up(level, seen, deadline_s, done, **more):
        assert level is Level.LINEARIZABLE
        behind.replica.machine.version = NEWEST
        done(None)

    behind.replica.read = catch_up
    logged = []
    for asked in behind, current:
        asked.request(message)
        ((packed, _, _),) = asked.given
        logged.append(DECODER.parse(unpack_operation(packed)[3], NEWEST))
    assert logged == [operation] * 2


def test_a_tracker_that_cannot_catch_up_logs_no_unsigned_write() -> None:
    asked, alone = Asked(OLDEST), NoLeader("nobody leads")
    asked.replica.read = lambda level, seen, deadline_s, done, **more: done(alone)
    remove = Remove("a@v2", SIGNED).to_wire()
    refusal = asked.outcome({"id": 1, **remove, "session": 3, "seq": 2, "low": 1})
    assert refusal == {**alone.to_wire(), "request": "3/2"}


def test_a_signature_from_the_future_is_refused() -> None:
    """Broken: one publisher with a wrong clock, or a bad one, keeps all others from the name."""
    late = Signature(2**63, bytes(16), bytes(32), 1, bytes(64)).packed()
    asked = Asked(SERVED)
    for operation in (
        Publish("a", bytes(32), 1, 1, 1 << 16, signature=late),
        Remove("a@v2", late),
        Tag("a", "t", 1, pointer=late),
    ):
        message = {"id": 1, **operation.to_wire(), "session": 3, "seq": 2, "low": 1}
        with pytest.raises(BadRequest, match="more than a day after"):
            asked.request(message)


def test_a_write_that_waited_for_a_new_role_needs_no_second_proof() -> None:
    """Broken: whoever gets a role cannot use it in a session that is proven already."""
    asked = Asked(SERVED)
    asked.connection.actor, asked.connection.proven = SimpleNamespace(key="k"), {3: None}
    refusals = [Forbidden("no role yet"), None]
    asked.replica.machine.refusal = lambda actor, names: refusals.pop(0)
    asked.replica.machine.secret_hash = lambda session: b"of a secret that was sent before"
    asked.replica.read = lambda level, seen, deadline_s, done, **more: done(None)
    publish = Publish("a", bytes(32), 1, 1, 1 << 16).to_wire()
    asked.request({"id": 1, **publish, "session": 3, "seq": 2, "low": 1})
    assert len(asked.given) == 1 and not asked.answers and not refusals


EDGES = (0, 1, 7, 8, INTEGER_MAX, INTEGER_MAX + 1, -1, True, 1.0, "1", None)


def test_the_numbers_of_a_write_are_each_in_its_range() -> None:
    """Broken: a write whose low is above its seq comes into the log, or a good one is refused."""
    publish = Publish("a", bytes(32), 1, 1, 1 << 16).to_wire()
    for session, seq, low in itertools.product(EDGES, repeat=3):
        message = {"id": 1, **publish, "session": session, "seq": seq, "low": low}
        try:
            numbers = [check_int("session", session, 1, INTEGER_MAX)]
            numbers.append(check_int("seq", seq, 1, INTEGER_MAX))
            numbers.append(check_int("low", low, 1, numbers[1]))
        except BadRequest as error:
            assert NEW.outcome(message) == error.to_wire()
        else:
            outcome: Any = NEW.outcome(message)
            assert outcome[0] == numbers


@pytest.mark.parametrize("word", ["fly", None, 7, ("publish",), {"op": "publish"}], ids=str)
def test_an_unknown_operation_is_refused_by_its_name(word: object) -> None:
    """Broken: a request that cannot be looked up by its word ends the connection."""
    with pytest.raises(UnknownOperation, match="is not known here"):
        NEW.request({"id": 1, "op": word})


def test_each_operation_of_the_protocol_is_handled() -> None:
    """Broken: a word is known and answered by what another one does."""
    handlers = NEW.server.requests.handlers
    assert handlers.keys() == BY_NAME.keys()
    places = {word: handler.__name__ for word, handler in handlers.items()}
    writes = {cls.op: "write" for cls in WRITES}
    reads = {cls.op: "_read" for cls in READS}
    special = {"publish": "_publish", "watch": "_watch", "renew": "_renew_lease"}
    special |= {"invite": "_invite", "invitations": "_await_invitations"}
    special |= {
        "queue_write": "_queue_write",
        "queue_job": "_queue_job",
        "report_mirror": "_report_mirror",
    }
    special |= {
        "report_agent": "_report_agent",
        "register_agent": "_register_agent",
        "assignments": "_await_assignments",
    }
    control = dict.fromkeys(BY_NAME, "_run_admin")
    assert places == {**control, **writes, **reads, **special}


@pytest.mark.parametrize("level", ["fast", None, 7, ("local",), {}], ids=str)
def test_a_read_of_no_level_is_refused(level: object) -> None:
    """Broken: a read is answered by another level than was asked for."""
    message = {"id": 1, "op": "lookup", "name": "a", "level": level}
    with pytest.raises(BadRequest, match="expected one of linearizable, session, local"):
        NEW.request(message)


def test_no_leader_says_that_the_disk_of_this_tracker_is_full() -> None:
    """Broken: whoever writes to a tracker with a full disk looks for a leader that is not lost."""
    asked, refusal = Asked(version=ROWS_SINCE), NoLeader("no leader in time; not run").to_wire()
    asked.replica.journal = SimpleNamespace(full=False, lacks_descriptors=False)
    assert asked.server.explained(refusal) == refusal
    asked.replica.journal.full = True
    message = asked.server.explained(refusal)["message"]
    assert message == "no leader in time; not run; the disk of n1 is full"
    asked.replica.journal.lacks_descriptors = True
    message = asked.server.explained(refusal)["message"]
    assert message == "no leader in time; not run; n1 has no file descriptors left"


def test_a_connection_opens_a_few_request_sessions_at_a_time() -> None:
    """Broken: one connection has the log full of sessions, and the writes of others wait behind."""
    asked = Asked(SERVED)
    sinks: list[Any] = []
    asked.replica.submit = lambda packed, deadline_s, sink, **options: sinks.append(sink)
    message = {"id": 1, "op": "open_session"}
    goes_on: list[object] = []
    asked.server.rounds.handle_later = goes_on.append  # type: ignore[assignment]
    for _ in range(OPENING_MAX):
        asked.request(message)
    assert asked.connection.opening == OPENING_MAX
    sinks.pop()({"ok": {"session": 1}}, (1, 0))
    sinks.pop()({"ok": {"session": 2}}, (1, 1))
    assert [reply["ok"]["session"] for reply, _ in asked.answers] == [1, 2]
    assert asked.connection.opening == OPENING_MAX - 2
    assert goes_on == [asked.connection]


@pytest.mark.parametrize(("waiting", "names"), [(True, SHORT_PAGE), (False, 1_000)])
def test_a_page_of_a_listing_is_short_while_clients_wait(
    monkeypatch: pytest.MonkeyPatch, waiting: bool, names: int
) -> None:
    """Broken: each listing takes longer than a round, and everybody waits; or a quiet tracker needs
    five requests for what is one."""
    asked = Asked(SERVED)
    monkeypatch.setattr(RoundBudget, "crowded", waiting)
    long: list[object] = []
    asked.server.rounds.note_long = lambda: long.append(1)  # type: ignore[method-assign]
    asked.connection.do = lambda job: job()
    asked.replica.read = lambda level, seen, deadline_s, done, **more: done(None)
    asked.replica.machine.query = lambda operation, *more: {"files": [b""] * operation.limit}
    for level in ("local", "linearizable"):
        asked.request({"id": 1, "op": "list", "limit": 1_000, "level": level})
        asked.request({"id": 1, "op": "list", "limit": 7, "level": level})
    assert [len(reply["ok"]["files"]) for reply, _ in asked.answers] == [names, 7] * 2
    assert len(long) == 2, "others wait after a page, not after a few names"


@pytest.mark.parametrize("operation", [SetIdentity("required"), ObtainIdentity("")])
@pytest.mark.parametrize("is_stale", [True, False])
def test_a_step_towards_identity_is_refused_only_by_current_state(operation, is_stale) -> None:
    """Broken: a tracker that still replays its log says that it has no certificate."""
    asked, levels, refusal = Asked(NEWEST), [], Conflict("tracker n1 has no certificate")

    def admin(operation, deadline_s, answer, connection):
        if not (is_stale and levels):
            raise refusal
        answer({"ok": {}}, NOWHERE)

    asked.replica.read = lambda level, _, __, done, **more: (levels.append(level), done(None))
    asked.server.requests._admin = admin
    reply = asked.outcome({"id": 1, **operation.to_wire()})
    assert levels == [Level.LINEARIZABLE]
    assert reply == ({"ok": {}} if is_stale else {**refusal.to_wire(), "request": "1"})
