"""An owner, publishers and hosts that sign and check versions in one cluster."""

from __future__ import annotations

from authorities import Authorities
from fake_tracker import FakeTracker
from rogue_tracker import RogueCluster
from signer import Signer

from tracker_raft import TrackerClient
from tracker_raft.client.trust.verification import Verification
from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.principal import AccessRole

NAME = "models/a"


class User:
    """A machine with its own key and state directory."""

    def __init__(self, team, name):
        self.team, self.state = team, team.directory / name
        self.own = team.authorities.credentials(AccessRole.PUBLISHER, name)
        self.key = self.own.principal.key
        self.client = team.stack.enter_context(TrackerClient([team.address], identity=self.own))

    def publish(self, name=NAME):
        self.team.contents += 1
        content = self.team.contents.to_bytes(32)
        numbers = {"size": 10, "manifest_bytes": 100, "piece_bytes": 524288}
        return self.client.publish(name, content=content, replace=True, **numbers).file.version

    def sign(self, *publishers, namespace="models", **change):
        self.team.monkeypatch.setenv("P2P_STATE_DIR", str(self.state))
        return self.client.sign_publishers(namespace, publishers, **change)

    def get(self, asked=NAME, *signed_by):
        """The version that a new process on this machine accepts."""
        record = self.client.lookup(asked)
        checks = Verification(self.own, self.state, self.client.publisher_lists)
        checks.check(record, asked, signed_by)
        return record.version


class Team:
    def __init__(self, directory, monkeypatch, stack):
        self.directory, self.monkeypatch, self.stack = directory, monkeypatch, stack
        self.authorities, self.contents = Authorities(directory / "identities"), 0
        own = self.authorities.credentials(AccessRole.TRACKER, "n1")
        self.cluster = RogueCluster(own)
        tracker = FakeTracker(
            self.cluster, always=self.cluster.answer, tls=own.server(Trust.CLIENTS)
        )
        self.address = str(stack.enter_context(tracker).address)
        self.ann, self.bob, self.eve, self.host = (
            User(self, name) for name in ("ann", "bob", "eve", "host")
        )
        self.ann.client.create_namespace("models")
        self.forger = Signer(7, self.ann.own.authority[:16])

    def true_lists(self):
        self.cluster.lists.clear()
        return [one.packed() for one in self.ann.client.publisher_lists("models")]
