"""The first frame of a link, in both directions: which node is at the other end. Pure."""

from __future__ import annotations

from msgspec import Struct

from tracker_raft.config import NODE_ID, PROTOCOL_VERSION, Address
from tracker_raft.errors import BadRequest, Unsupported
from tracker_raft.protocol.entries import INDEX_MAX
from tracker_raft.protocol.fields import INTEGER_MAX, check_int
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.membership.history import History
from tracker_raft.versions import NEWEST, OLDEST, SOFTWARE

NOT_SAID = "-"
"""The placeholder for a storage id that must stay secret: in the answer to a probe, and in a
removal notice to an address where any node may be by now."""
TEXT_MAX = 300
MEMBERS_MAX = 64
VERSION_MAX = 2**31


class OtherCluster(BadRequest):
    """A hello names another cluster."""


class NodeHello(Struct, frozen=True):
    """The first message on a link between trackers, in which a node introduces itself."""

    node: str
    boot: str
    endpoint: str
    """The client address that the node advertises."""
    storage_id: str
    """The storage id of the sender's directory
    (:mod:`tracker_raft.raft.membership.known_identities`)."""
    members: tuple[str, ...]
    """Ids of all voters as the node knows them, in order."""
    probe: bool = False
    """Whether the sender only checks which process of the node answers, and then hangs up."""
    software: str = SOFTWARE
    """The sender's software release. It is empty for a release before 0.2.0."""
    newest: int = NEWEST
    """The newest cluster version that the sender supports."""
    index: int = 0
    """The log index of the sender's configuration. 0 means that the configuration comes from its
    settings."""
    joining: bool = False
    """Whether the sender waits to become a member."""
    raft: str = ""
    """The address at which other trackers reach the sender, as the sender reports it."""
    history: History | None = None
    """The sender's statement about its history. An older release makes none."""
    leads: bool = False
    """Whether the sender is the leader of its cluster."""
    founding: int = 0
    """The id of the founding of the sender's cluster, or 0 if it knows none."""

    def to_wire(self, cluster: str) -> Message:
        return {
            "type": "hello",
            "protocol": PROTOCOL_VERSION,
            "cluster": cluster,
            "node": self.node,
            "boot": self.boot,
            "endpoint": self.endpoint,
            "birth": self.storage_id,
            "members": self.members,
            "probe": self.probe,
            "software": self.software,
            "versions": (OLDEST, self.newest),
            "index": self.index,
            "joining": self.joining,
            "raft": self.raft,
            "history": None if self.history is None else self.history.to_wire(),
            "leads": self.leads,
            "founding": self.founding,
        }

    @classmethod
    def from_wire(cls, message: Message, cluster: str) -> NodeHello:
        """Decode a hello. Raises :class:`BadRequest` for another protocol, another cluster or a
        malformed hello."""
        if message.get("type") != "hello":
            raise BadRequest("the first frame is no hello")
        protocol = message.get("protocol")
        if type(protocol) is not int or protocol != PROTOCOL_VERSION:
            raise BadRequest(f"another connection protocol; this version speaks {PROTOCOL_VERSION}")
        if message.get("cluster") != cluster:
            found = str(message.get("cluster"))[:64]
            raise OtherCluster(f"cluster {found!a}, expected {cluster!r}")
        node, boot, endpoint, storage_id = (_text(message, key) for key in TEXTS)
        if not NODE_ID.fullmatch(node):
            raise BadRequest("hello with a malformed node id")
        members = message.get("members")
        if type(members) is not tuple or len(members) > MEMBERS_MAX:
            raise BadRequest("hello without members")
        if not all(type(one) is str and NODE_ID.fullmatch(one) for one in members):
            raise BadRequest("hello with malformed members")
        software = message.get("software", "")
        if type(software) is not str or len(software) > 64 or not software.isprintable():
            raise BadRequest("hello with a malformed release")
        match message.get("versions", (OLDEST, OLDEST)):
            case (oldest, newest) if (
                type(oldest) is int and type(newest) is int and 0 < oldest <= newest <= VERSION_MAX
            ):
                pass
            case _:
                raise BadRequest("hello with malformed cluster versions")
        index, raft = message.get("index", 0), message.get("raft", "")  # not in older versions
        if type(index) is not int or not 0 <= index <= INDEX_MAX:
            raise BadRequest("hello with a bad index")
        if type(raft) is not str or len(raft) > TEXT_MAX:
            raise BadRequest("hello with a bad raft address")
        for place in (endpoint, raft):
            if place:
                Address.logged(place)
        flags = [message.get(key, False) for key in ("probe", "joining", "leads")]
        if not all(type(flag) is bool for flag in flags):
            raise BadRequest("hello with a flag that is neither true nor false")
        probe, joining, leads = flags
        founding = check_int("founding", message.get("founding", 0), 0, INTEGER_MAX)
        history = message.get("history")
        return cls(
            node,
            boot,
            endpoint,
            storage_id,
            members,
            probe,
            software=software,
            newest=newest,
            index=index,
            joining=joining,
            raft=raft,
            history=None if history is None else History.from_wire(history),
            leads=leads,
            founding=founding,
        )


TEXTS = ("node", "boot", "endpoint", "birth")


def _text(message: Message, key: str) -> str:
    text = message.get(key)
    if type(text) is not str or not 0 < len(text) <= TEXT_MAX or not text.isprintable():
        raise BadRequest(f"hello without {key}, or with a malformed one")
    return text


def client_refused(me: NodeHello) -> Message:
    """The answer to a client that connects to the Raft port by mistake, in the client protocol."""
    text = (
        f"this is the Raft port of tracker {me.node}, where other trackers come; clients are "
        f"served at {me.endpoint}"
    )
    return {"id": 0, **Unsupported(text).to_wire()}
