"""Operations on copies: which agents hold a content, which must hold it, and which may evict it.
Pure.

A copy counts while an agent with a lease says that it holds the content verified and synced to
disk. Agents of release 0.2.0 say nothing of the kind, so their copies never count.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final

import msgpack

from tracker_raft.errors import BadRequest
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX, ReportAgent, check_labels
from tracker_raft.fleet.protocol.costs import OF_A_FLEET, OF_A_HOST
from tracker_raft.fleet.protocol.failure_codes import Codes, check_codes
from tracker_raft.fleet.protocol.inherited import inherited_runs
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    LABEL_BYTES_MAX,
    NAME_BYTES_MAX,
    brief,
    check_bool,
    check_content,
    check_expected_content,
    check_int,
    check_peer,
    check_text,
    split_reference,
)
from tracker_raft.protocol.operation import AuditRows, Operation, Reply, read, write
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.roles import OPERATOR, PUBLISHER, READER

KEPT_COPIES_MAX: Final = 100
"""The most copies that can be requested for one kept version. A placement can have more."""
CONTENTS_MAX: Final = 250
"""The most content ids in one list of a request, and in one page of a reply."""
READY_MARK_BYTES: Final = 8
READY_MAX: Final = 1_000
"""The most assignments that an agent can report as ready. It exceeds the limit on placements."""
FAILURES_MAX: Final = 1_000
"""The most failed fetches in one report. No agent has that many assignments."""


def ready_mark(reference: str, record: FileRecord | None, *, fetch_only: bool = False) -> bytes:
    """Return the short hash by which an agent reports an assignment as ready. It covers the
    reference and all that the agent verifies of ``record``. ``fetch_only`` says that the host has
    the files of a preheated version, and does not claim to run it."""
    fields: list[object] = [reference]
    if record is not None:
        fields += record.version, bytes(record.content), record.signature, record.pointer
    if fetch_only:
        fields.append("fetch_only")
    return blake2b(msgpack.packb(fields), digest_size=READY_MARK_BYTES).digest()


def check_contents(what: str, value: object) -> None:
    if not isinstance(value, tuple) or len(value) > CONTENTS_MAX:
        raise BadRequest(f"{what} is {brief(value)}, expected {CONTENTS_MAX} content ids at most")
    for content in value:
        check_content(what, content)


def _check_after(value: object) -> None:
    if value != b"":
        check_content("after", value)


def _check_purpose(room_for: object, last_resort: object) -> None:
    if room_for != b"":
        check_content("room_for", room_for)
    check_bool("last_resort", last_resort)


@write("register_agent", since=4, role=READER, names=None, phrase=None)
class RegisterAgent(ReportAgent, frozen=True):
    """Register an agent that reports its copies. The agent begins each lease with this form of
    ``report_agent``.

    A new value of ``run`` means a new process, whose copies are not known yet.
    """

    cost = OF_A_HOST

    run: int = 1
    """A random number that identifies the agent's process for as long as it runs."""

    def __post_init__(self) -> None:
        ReportAgent.__post_init__(self)
        check_int("run", self.run, 1, INTEGER_MAX)


@write("report_copies", since=4, role=READER, names=None, phrase=None)
class ReportCopies(Operation, frozen=True):
    """Change the list of an agent's copies, if that is still at ``revision``.

    Reply: ``{"revision": int, "refused": [content...]}``; those are beyond a limit and do not
    count. ``conflict`` at another revision, so that a late report cannot undo a release.
    ``not_found`` unless the agent is registered.
    """

    cost = OF_A_HOST

    peer: str
    revision: int
    held: tuple[bytes, ...] = ()
    lost: tuple[bytes, ...] = ()
    room_bytes: int = 0
    """The bytes that the agent's store could take if it evicted all that is not pinned, placed or
    in use."""
    ready: bytes = b""
    """The joined hashes (:func:`ready_mark`) of the placed names that are ready for jobs on the
    agent's host."""
    can_check: bool = False
    """Whether the agent hashes a stored version again when its assignment has a ``check``."""
    checked: tuple[tuple[bytes, int], ...] = ()
    """The checks that the agent has passed, as pairs of a content id and the check's number."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_int("revision", self.revision, 0, INTEGER_MAX)
        check_contents("held", self.held)
        check_contents("lost", self.lost)
        check_bool("can_check", self.can_check)
        if not isinstance(self.checked, tuple) or len(self.checked) > CONTENTS_MAX:
            raise BadRequest(f"checked is {brief(self.checked)}, expected up to {CONTENTS_MAX}")
        for pair in self.checked:
            if not isinstance(pair, tuple) or len(pair) != 2:
                raise BadRequest(f"a check is {brief(pair)}, expected content and number")
            check_content("checked", pair[0])
            check_int("checked", pair[1], 1, INTEGER_MAX)
        check_int("room_bytes", self.room_bytes, 0, INTEGER_MAX)
        size = len(self.ready) if isinstance(self.ready, bytes) else -1
        if not 0 <= size <= READY_MAX * READY_MARK_BYTES or size % READY_MARK_BYTES:
            raise BadRequest(f"ready is {brief(self.ready)}, expected {READY_MAX} marks at most")


@write("report_failures", since=5, role=READER, names=None, phrase=None)
class ReportFailures(Operation, frozen=True):
    """Replace the list of the contents that an agent cannot get: ``report_agent`` has room for few.

    Reply: ``{}``. The list ends with the lease or the ``run``. ``not_found`` unless the agent is
    registered.
    """

    cost = OF_A_HOST

    peer: str
    failures: tuple[tuple[bytes, str], ...] = ()
    """Pairs of a content id and the reason why the agent cannot get that content."""
    codes: Codes = ()
    """The codes of these failures. They are ignored before cluster version 10."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        if not isinstance(self.failures, tuple) or len(self.failures) > FAILURES_MAX:
            raise BadRequest(f"failures are {brief(self.failures)}, expected up to {FAILURES_MAX}")
        for failure in self.failures:
            if not isinstance(failure, tuple) or len(failure) != 2:
                raise BadRequest(f"a failure is {brief(failure)}, expected content and message")
            check_content("content", failure[0])
            check_text("message", failure[1], MESSAGE_BYTES_MAX)
        check_codes(self.codes, FAILURES_MAX)


@write("release_copies", since=4, role=READER, names=None, phrase=None)
class ReleaseCopies(Operation, frozen=True):
    """Ask whether an agent's store may evict these contents. Those that it may evict no longer
    count as copies.

    Reply: ``{"needed": [content...]}``, those that must stay. For an agent that is not registered
    they include all that have no name here: its store may belong to another cluster.
    """

    cost = OF_A_HOST

    peer: str
    contents: tuple[bytes, ...]
    room_for: bytes = b""
    """The content that needs the room. With it, no copy ends unless all of them may."""
    last_resort: bool = False
    """Whether the agent also asks for the surplus copies of that content's name."""
    only_duplicates: bool = False
    """Whether last copies must stay too. Another host may just have evicted the other copy."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_contents("contents", self.contents)
        _check_purpose(self.room_for, self.last_resort)
        check_bool("only_duplicates", self.only_duplicates)


@read("ranks", role=READER)
class ReadRanks(Operation, frozen=True):
    """Read what it would cost if the sender's agent evicted these contents for ``room_for``.

    Reply: ``{"copies": [{"rank": int, "surplus": bool}...]}``, in the order of ``contents``.
    :mod:`tracker_raft.protocol.deletion_rules` has the ranks. Only ``release_copies`` permits an
    eviction.
    """

    peer: str
    contents: tuple[bytes, ...]
    room_for: bytes = b""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_contents("contents", self.contents)
        _check_purpose(self.room_for, last_resort=False)


@read("held_copies", role=READER)
class ReadHeldCopies(Operation, frozen=True):
    """The copies of the sender's agent, in the order of contents.

    Reply: ``{"revision": int, "run": int, "copies": [{"content", "needed": bool}...], "more":
    bool}``. ``not_found`` unless the agent is registered.
    """

    peer: str
    after: bytes = b""
    room_for: bytes = b""
    last_resort: bool = False
    """Both are as in ``release_copies``."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        _check_after(self.after)
        _check_purpose(self.room_for, self.last_resort)


@read("reasons", role=READER)
class ReadReasons(Operation, frozen=True):
    """Read why these contents stay on ``agent``, or without any, why its first copies do.

    Reply: ``{"copies": [{"content", "name", "reasons": [text...]}...]}``. ``name`` is ``NAME@vN``,
    or empty if it is unpublished. :mod:`tracker_raft.protocol.deletion_rules` has the words.
    """

    agent: str
    contents: tuple[bytes, ...] = ()

    def __post_init__(self) -> None:
        check_peer(self.agent)
        check_contents("contents", self.contents)


@read("inherited", role=READER)
class ReadInherited(Operation, frozen=True):
    """Read which files of a content came from its base. Reply: ``{"inherited": text}``, as in
    :mod:`tracker_raft.fleet.protocol.inherited`."""

    content: bytes

    def __post_init__(self) -> None:
        check_content("content", self.content)


@read("needed_copies", role=OPERATOR)
class ReadNeededCopies(Operation, frozen=True):
    """List the copies that the cluster would lack without ``agent``.

    Reply: ``{"copies": [{"name", "planned": bool}...], "after": content}``. ``name`` is
    ``NAME@vN``. ``planned``: the trackers replace the copy by themselves. ``after`` is for the next
    page, and empty on the last. ``not_found`` unless the agent is registered and has reported.
    ``backed_up``, unless it is 0, counts the page's last copies that the latest backup needs.
    """

    agent: str
    after: bytes = b""

    def __post_init__(self) -> None:
        check_peer(self.agent)
        _check_after(self.after)


@write("keep", since=4, role=PUBLISHER, names="name", phrase="set the copies of {name}: {detail}")
class KeepVersion(Operation, frozen=True):
    """Keep copies of the version that ``name`` refers to now, for as long as it exists.

    Reply: as for ``copies``. Replaces what was asked for this version before.
    """

    cost = OF_A_FLEET

    name: str
    copies: int = 2
    """The number of copies to keep. 0 stops keeping the version."""
    on: str = ""
    apart: str = ""
    """The peer id of an agent that gets a copy only if no other can."""
    or_fewer: bool = False
    """Whether fewer copies suffice while too few agents can be chosen, as long as each of those
    agents has one."""
    check: bool = False
    """Whether the chosen agents must hash their copies again, except the ``inherited`` files."""
    inherited: str = ""
    expected_content: bytes = b""
    """The content id that the version must have, as in ``remove``."""

    def __post_init__(self) -> None:
        split_reference(self.name)
        check_expected_content(self.expected_content)
        check_int("copies", self.copies, 0, KEPT_COPIES_MAX)
        check_labels("on", self.on)
        check_text("apart", self.apart, LABEL_BYTES_MAX)
        check_bool("or_fewer", self.or_fewer)
        check_bool("check", self.check)
        inherited_runs(self.inherited)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.name, f"{self.copies} copies on {self.on or 'any hosts'}"


@read("copies", role=READER)
class ReadCopies(Operation, frozen=True):
    """Read which agents hold the version that ``name`` refers to.

    Reply: ``{"file": FileRecord, "wanted": int, "held": int, "hosts": [...], "holders": [peer...],
    "apart": text}``. ``wanted`` is 0 unless it is kept. ``hosts``: the agents chosen for that, as
    in ``rollout``; ``held`` of them hold it. ``holders``: the first 100 agents that hold it.
    ``checked``, if there are any: those of the ``held`` that hash their copies again for a push.
    ``on``, if there are any: the labels that the chosen agents must have.
    """

    name: str

    def __post_init__(self) -> None:
        split_reference(self.name)


@read("missing_copies", role=READER)
class ReadMissingCopies(Operation, frozen=True):
    """The kept versions with fewer copies than wanted, in the order of ``NAME@vN`` as text.

    Reply: ``{"versions": [{"name", "version", "wanted", "held"}...], "more": bool}``.
    """

    prefix: str = ""
    after: str = ""
    """The ``NAME@vN`` after which the page begins."""
    limit: int = 100

    def __post_init__(self) -> None:
        check_text("prefix", self.prefix, NAME_BYTES_MAX)
        check_text("after", self.after, NAME_BYTES_MAX + LABEL_BYTES_MAX)
        check_int("limit", self.limit, 1, 1_000)


@write("drain", since=4, role=OPERATOR, names=None, phrase="{detail}")
class Drain(Operation, frozen=True):
    """Stop choosing the agents of ``host`` for copies, and replace the copies that they hold.

    ``host``: the name of a host, or the peer id of one agent. Reply: ``{"agents": [peer...]}``, the
    first 100 that it means. ``not_found`` if there is none; with ``undo``, if it is not drained.
    """

    cost = OF_A_FLEET
    steers = True

    host: str
    undo: bool = False

    def __post_init__(self) -> None:
        check_text("host", self.host, NAME_BYTES_MAX, empty=False)
        check_bool("undo", self.undo)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, "", f"{'ended the drain of' if self.undo else 'drained'} {self.host}"
