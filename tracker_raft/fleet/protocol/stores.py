"""Operations of a :class:`peer.Store`. Pure.

Each *instance* of a store is an agent that takes only that store's versions, and each version is a
kept one (:mod:`.copies`). :mod:`tracker_raft.fleet.machine.stores` explains the rules.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.config import ADDRESS_CHARS_MAX
from tracker_raft.errors import BadRequest
from tracker_raft.fleet.protocol.agents import check_store_word
from tracker_raft.fleet.protocol.copies import KEPT_COPIES_MAX, check_contents
from tracker_raft.fleet.protocol.costs import OF_A_HOST
from tracker_raft.fleet.protocol.staging import check_keep
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    NAME_BYTES_MAX,
    VERSION_MAX,
    brief,
    check_bool,
    check_content,
    check_int,
    check_new_name,
    check_peer,
    check_tag,
    check_text,
)
from tracker_raft.protocol.files import PublishIf
from tracker_raft.protocol.operation import Operation, read, write
from tracker_raft.protocol.roles import PUBLISHER

INSTANCES_MAX: Final = 100
"""The most instances of one store."""
LACKING_MAX: Final = 100
"""The most versions in one page of those that lack copies."""

Numbered = tuple[tuple[str, int], ...]
"""The ids of some instances, each with a number that it has given."""


def host_of(store: str, instance: str) -> str:
    """Return the host name under which an instance is listed among the agents."""
    return f"{store}:{instance}"


def is_instance(host: str, peer: str) -> bool:
    """Return whether the agent with this host name and peer id is an instance of a store."""
    store, colon, instance = host.partition(":")
    return bool(colon) and peer.startswith(f"{store}.{instance}.")


def _check_numbered(what: str, value: object) -> None:
    if not isinstance(value, tuple) or len(value) > INSTANCES_MAX:
        raise BadRequest(f"{what} is {brief(value)}, expected up to {INSTANCES_MAX} pairs")
    for pair in value:
        if not isinstance(pair, tuple) or len(pair) != 2:
            raise BadRequest(f"{what} has {brief(pair)}, expected an id and a number")
        check_store_word("id", pair[0])
        check_int(what, pair[1], 1, INTEGER_MAX)
    if len(dict(value)) != len(value):
        raise BadRequest(f"{what} names an instance twice")


@write("open_instance", since=12, role=PUBLISHER, names=None, phrase=None)
class OpenInstance(Operation, frozen=True):
    """Let a process act as an instance of a store, in place of any other with that id.

    Reply: ``{"era": int, "fence": int}``. The era is ``era`` if these trackers have the instance's
    ``serial``, and otherwise ``next_era``.
    """

    cost = OF_A_HOST

    peer: str
    store: str
    instance: str
    address: str
    run: int
    next_era: int
    era: int = 0
    serial: int = 0
    is_empty: bool = False
    """Whether the instance's directory is new, which ends its drain."""
    is_again: bool = False
    """Whether this process has opened the instance before. A later process then keeps it, and the
    reply is ``conflict``."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_store_word("store", self.store)
        check_store_word("instance", self.instance)
        check_text("address", self.address, ADDRESS_CHARS_MAX, empty=False)
        check_int("run", self.run, 1, INTEGER_MAX)
        check_int("next_era", self.next_era, 1, INTEGER_MAX)
        check_int("era", self.era, 0, INTEGER_MAX)
        check_int("serial", self.serial, 0, INTEGER_MAX - 1)
        check_bool("is_empty", self.is_empty)
        check_bool("is_again", self.is_again)


@read("leftovers", role=PUBLISHER)
class ReadLeftovers(Operation, frozen=True):
    """Read which of ``contents`` an instance may free. Without any, read one page of its copies.

    Reply: ``{"fence": int, "peers": [peer...], "going": [content...], "unnamed": [content...],
    "after": content}``. ``unnamed`` has those of ``going`` that no version has. ``after`` is empty
    on the last page. ``peers`` has the store's live instances. The fence of an unknown one is 0.
    """

    peer: str
    store: str
    instance: str
    contents: tuple[bytes, ...] = ()
    after: bytes = b""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_store_word("store", self.store)
        check_store_word("instance", self.instance)
        check_contents("contents", self.contents)
        if self.after != b"":
            check_content("after", self.after)


@write("free_copies", since=12, role=PUBLISHER, names=None, phrase=None)
class FreeCopies(Operation, frozen=True):
    """Advance an instance's serial, and let it free those of ``contents`` that nothing needs.

    Reply: ``{"needed": [content...], "fence": int}``. It is ``not_found`` unless this process has
    opened the instance here, and the trackers have ``serial`` or the one before.
    """

    cost = OF_A_HOST

    peer: str
    store: str
    instance: str
    run: int
    serial: int
    contents: tuple[bytes, ...] = ()
    recount: bool = False
    """Whether the instance has kept copies that an earlier request may have ended, so that it must
    report all of them again."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_store_word("store", self.store)
        check_store_word("instance", self.instance)
        check_int("run", self.run, 1, INTEGER_MAX)
        check_int("serial", self.serial, 1, INTEGER_MAX)
        check_contents("contents", self.contents)
        check_bool("recount", self.recount)


@read("plan_put", role=PUBLISHER)
class PlanPut(Operation, frozen=True):
    """Read which instances should get the copies of a content, and check what would refuse its put.

    Reply: ``{"instances": [[id, peer, address]...], "next": [version, time]}``, the best instance
    first. ``next`` is as in ``next_versions``.
    """

    store: str
    name: str
    instance: str
    """The instance that has the bytes."""
    size: int = 0
    content: bytes = b""
    tag: str = ""
    expected: int | None = None
    is_published: bool = False
    """Whether the version exists already, and only lacks its copies."""

    def __post_init__(self) -> None:
        check_store_word("store", self.store)
        check_text("name", self.name, NAME_BYTES_MAX, empty=False)
        check_store_word("instance", self.instance)
        check_int("size", self.size, 0, INTEGER_MAX)
        if self.content != b"":
            check_content("content", self.content)
        if self.tag != "":
            check_tag(self.tag)
        if self.expected is not None:
            check_int("expect", self.expected, 0, VERSION_MAX)
        check_bool("is_published", self.is_published)

    def check_request(self) -> None:
        if not self.is_published:
            check_new_name(self.name)


@write("put", since=12, role=PUBLISHER, names="name", phrase="stored {name} {detail}")
class Put(PublishIf, frozen=True):
    """Publish a new version whose bytes the ``holders`` have synced, and keep that many copies.

    Reply: as for ``publish``. If the word of some holders no longer counts, nothing changes, and
    the reply is ``{"created": false, "stale": [id...]}``.
    """

    cost = OF_A_HOST

    store: str = ""
    holders: Numbered = ()
    """The instances that have the bytes, each with its fence."""
    is_conditional: bool = False
    """Whether ``expected`` counts."""
    keep: int | None = None
    """The name's retention, or 0 for the cluster's."""

    def __post_init__(self) -> None:
        PublishIf.__post_init__(self)
        check_store_word("store", self.store)
        _check_numbered("holders", self.holders)
        check_int("copies", len(self.holders), 1, KEPT_COPIES_MAX)
        check_bool("is_conditional", self.is_conditional)
        check_keep(self.keep)


@read("store", role=PUBLISHER)
class ReadStore(Operation, frozen=True):
    """Read the instances of a store, and the versions that lack copies.

    Reply: ``{"instances": [{"id", "peer", "address", "is_live", "is_draining", "bytes"}...],
    "versions": int, "lacking": int, "files": [[NAME@vN, content, copies]...]}``. ``files`` has up
    to ``limit`` of the lacking versions, in the order of that text.
    """

    store: str
    answered: Numbered | None = None
    """The instances whose copies count, each with its run. None means all live ones."""
    after: str = ""
    limit: int = 0

    def __post_init__(self) -> None:
        check_store_word("store", self.store)
        if self.answered is not None:
            _check_numbered("answered", self.answered)
        check_text("after", self.after, 2 * NAME_BYTES_MAX)
        check_int("limit", self.limit, 0, LACKING_MAX)
