"""Errors and public values go to other processes, as multiprocessing and pools send them."""

from __future__ import annotations

import copy
import dataclasses
import importlib
import pickle
import pkgutil
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import peer
import tracker_raft
from peer import FileEntry, Kind, Manifest, Symlink
from peer.gateways.hub.listing import HubRefusal
from peer.gateways.s3.calls import S3Error
from peer.origins.oci.names import BadName
from peer.reading.checked_file import DamagedFile, PublishedFile
from peer.transfer.protocol.messages import Answered
from tracker_raft import Address, ContentId, FileRecord, NewFile, PeerRecord, errors
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.cluster.state import NodePlace
from tracker_raft.protocol.signatures import Signature
from tracker_raft.testing.linearizability import NotLinearizable, Register, check

PACKAGES = (tracker_raft, peer)
FOREIGN = "posix|fleet|gateways|origins|service" if sys.platform == "win32" else "windows"
"""The modules that need another system."""


def all_errors() -> Iterator[type[BaseException]]:
    """Every exception class that a module of the packages defines."""
    for package in PACKAGES:
        for found in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not re.search(rf"\.({FOREIGN})\.|__main__$", found.name):
                module = importlib.import_module(found.name)
                for value in vars(module).values():
                    is_error = isinstance(value, type) and issubclass(value, BaseException)
                    if is_error and value.__module__ == module.__name__:
                        yield value


def through_a_pickle(value: Any) -> Any:
    return pickle.loads(pickle.dumps(value))  # noqa: S301  # our own


SPECIAL: dict[type[BaseException], BaseException] = {
    errors.Compacted: errors.Compacted("text", oldest=7, retry_after_s=1.5),
    Answered: Answered(errors.Busy("full", retry_after_s=2.0), "sent wrong bytes and "),
    BadName: BadName("tag", "a b"),
    ConnectionLost: ConnectionLost("it ended", sent=True, stale=True),
    DamagedFile: DamagedFile(PublishedFile(FileEntry("a", 0, False, b""), 1 << 14)),
    HubRefusal: HubRefusal("gated", 403, "GatedRepo"),
    NotLinearizable: NotLinearizable(check([], Register())),
    peer.NotRolledOut: peer.NotRolledOut(
        "text",
        peer.Pushed(FileRecord("a", 1, bytes(32), 5, 9, 524288), (), (), False),
        tracker_raft.Rollout("a", None, ()),
    ),
    S3Error: S3Error(404, "NoSuchKey", "no such key"),
}
"""Of those that are made of more than a text."""


@pytest.mark.parametrize("cls", sorted(all_errors(), key=lambda cls: cls.__name__))
def test_every_error_comes_back_whole(cls: type[BaseException]) -> None:
    """Broken: a pool whose worker failed so is broken as a whole, or the caller loses what it said
    and when to come back."""
    error = SPECIAL.get(cls)
    if error is None:
        error = cls("text")
        if isinstance(error, errors.P2PError):
            error.retry_after_s = 1.5
    error.add_note("which file it was")
    for again in (through_a_pickle(error), copy.deepcopy(error)):
        assert (type(again), str(again), again.args) == (cls, str(error), error.args)
        assert _plain(again.__dict__) == _plain(error.__dict__)


def _plain(attributes: dict[str, Any]) -> dict[str, Any]:
    """Errors compare by identity: their texts stand for them."""
    return {
        name: repr(value) if isinstance(value, BaseException) else value
        for name, value in attributes.items()
    }


# -- values ---------------------------------------------------------------------------------------

ID = bytes(range(32))
FILE = FileRecord(name="a", version=1, content=ID, size=5, manifest_bytes=9, piece_bytes=524288)
PEER = PeerRecord("p", "127.0.0.1:1", True, "here")
MANIFEST = Manifest(
    Kind.TREE, 524288, (FileEntry("a/b", 5, True, ID),), ("c",), (Symlink("d", "a/b"),)
)
ORIGIN = tracker_raft.OriginState(
    "a",
    "https://h/a",
    ID,
    "",
    ID,
    8,
    0,
    manifest_bytes=9,
    size=5,
    pieces=1,
    part_pieces=1,
    in_order=False,
    known=1,
)
HEAD = tracker_raft.BackupHead("p2p", "n1", "2027-01-01T00:00:00+00:00", 7, 2, 100)
EVIDENCE = tracker_raft.NodeEvidence("n1", "p2p", Path("x"), 7, 2, 2, 0, 6, 1, 1, "today", 1.5)
VALUES: dict[str, Any] = {
    "Backup": tracker_raft.Backup(Path("x"), HEAD, "ab" * 32),
    "BackupHead": HEAD,
    "NodeEvidence": EVIDENCE,
    "RecoveredCluster": tracker_raft.RecoveredCluster("b", ("n1",), 9, (Path("x"),), EVIDENCE),
    "Restored": tracker_raft.Restored("b", ("n1",), Path("x"), 1, 9, HEAD),
    "Address": Address("h", 1),
    "Change": tracker_raft.Change(1, 2, "replaced", FILE, 2, 0),
    "ClientConfig": tracker_raft.ClientConfig(deadline_s=2.0),
    "FoundFile": peer.FoundFile(FILE, "a/b", 5),
    "FoundFiles": peer.FoundFiles((peer.FoundFile(FILE, "a", None),), ((FILE, "no peer"),)),
    "Fetched": peer.Fetched(Path("x"), ContentId(ID), 5, 0.1, 1, ("p lied",), (("q", 5),)),
    "Received": peer.Received(Path("x"), 5, 0.1, 1, 0, (".git",), True),
    "FileEntry": MANIFEST.files[0],
    "FileRecord": FILE,
    "Pushed": peer.Pushed(FILE, (), (), False, "stable", 1),
    "PublishedArtifact": peer.PublishedArtifact("oci://ghcr.io/org/model:v1", True),
    "RetentionPolicy": tracker_raft.RetentionPolicy(3, 1.0, 2.0),
    "Symlink": MANIFEST.links[0],
    "Manifest": MANIFEST,
    "KeyState": tracker_raft.KeyState("ab" * 32, "reader", "ann", 1.5, False),
    "AuditedChange": tracker_raft.AuditedChange(
        (7, 1), 1.5, "ann", "publisher", "ab" * 32, "10.0.0.7", "publish", "models/a", "v1"
    ),
    "AgentRecord": tracker_raft.AgentRecord(
        "p", "h", {"gpu": "a"}, 1, None, tracker_raft.AgentState.LIVE, 1.5
    ),
    "OriginState": ORIGIN,
    "Placement": tracker_raft.Placement("a", "gpu=a", None, 1, 1.5),
    "Release": tracker_raft.Release(2, 1, tracker_raft.ReleaseState.HALTED, 5, "ann"),
    "Rollout": tracker_raft.Rollout("a", FILE, (), 1),
    "RolloutHost": tracker_raft.RolloutHost("p", "h", tracker_raft.RolloutState.FAILED),
    "SwitchFailure": tracker_raft.SwitchFailure("p", "h", "no", 1),
    "Switches": tracker_raft.Switches("a", 2, 1, 3, 1, 0, False),
    "NamespaceMember": tracker_raft.NamespaceMember(
        "ab" * 32, "ann", tracker_raft.NamespaceRole.OWNER
    ),
    "NamespaceState": tracker_raft.NamespaceState("models", "owner", True),
    "OpenJoinLine": tracker_raft.OpenJoinLine(
        bytes(32), tracker_raft.AccessRole.READER, "", 1, 1.5
    ),
    "AuthorityState": tracker_raft.AuthorityState(
        "ab" * 32, "2027-01-01T00:00:00", ("n1",), 1.5, 2
    ),
    "MemberState": tracker_raft.MemberState("n1", 1, True, "h:1", "h:2", 0),
    "NewFile": NewFile("a", ID, 5, 9, 524288),
    "Page": tracker_raft.Page((FILE,), True, 3),
    "PeerLimits": peer.PeerLimits(up_bytes_s=5),
    "PeerRecord": PEER,
    "Progress": peer.Progress(1, 2, 3, 4.0),
    "Published": tracker_raft.Published(FILE, True, (1, 2)),
    "Reply": tracker_raft.Reply({"a": 1}, 1, 2, Address("h", 1), 1),
    "RequestedRole": tracker_raft.RequestedRole(
        "models",
        "ab" * 32,
        "ann",
        tracker_raft.NamespaceRole.OWNER,
        "please",
        tracker_raft.RequestState.OPEN,
        1.5,
    ),
    "Quota": tracker_raft.Quota(1, 2, 3, 4),
    "QuotaUse": tracker_raft.QuotaUse(
        1, 2, 3, tracker_raft.Quota(1, 2, 3, 4), tracker_raft.Quota(1, 2, 3, 0)
    ),
    "UserState": tracker_raft.UserState(
        "ann",
        (tracker_raft.KeyState("ab" * 32, "reader", "ann", 1.5, False, 3.0, "cd" * 32),),
        (tracker_raft.NamespaceState("models", "owner", True),),
    ),
    "Settings": peer.Settings(),
    "Shared": peer.Shared(FILE, Path("x"), Address("h", 1)),
    "PeerPage": tracker_raft.PeerPage((PEER,), 1),
    "Tagged": tracker_raft.Tagged(FILE, 1, True),
    "Undone": tracker_raft.Undone("m@stable", FILE, 2, 1, False),
    "Draining": tracker_raft.Draining("h", ("h-1",), ("a@v1",), ()),
    "MissingCopies": tracker_raft.MissingCopies("a", 1, 2, 1),
    "NodeReport": tracker_raft.NodeReport(
        NodePlace("n1", Address("h", 1), Address("h", 2)), 7, said={"leader": "n1"}
    ),
    "PublisherList": tracker_raft.PublisherList(
        "models", Signature(1, bytes(8), bytes(32), 1), frozenset({"ab"}), frozenset(), {"cd": 1}
    ),
    "InstanceStatus": (INSTANCE := peer.InstanceStatus("a", "h:1", True, False, 5)),
    "StoreStatus": peer.StoreStatus((INSTANCE,), 1, 0, 5, 0, 0),
    "Resolved": peer.Resolved("a", ID, FILE),
    "VersionCopies": tracker_raft.VersionCopies(FILE, 2, 1, (), ("h",), ""),
}


def public_values() -> list[str]:
    exported = {getattr(package, name) for package in PACKAGES for name in package.__all__}
    return sorted(one.__name__ for one in exported if dataclasses.is_dataclass(one))


@pytest.mark.parametrize("name", public_values())
def test_every_public_value_comes_back_equal(name: str) -> None:
    """Broken: what one process of a pool found out cannot be handed to another."""
    value = VALUES[name]  # a new one is given an example above
    assert through_a_pickle(value) == value
    assert copy.deepcopy(value) == value
