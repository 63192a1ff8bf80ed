"""One tracker with a secret, and instances of a store beside it, all in this process."""

import shutil
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from instances import Instances
from waiting import LIMIT_S, wait_until

from peer import Store
from peer.fleet.embedded import sweeper
from tracker_raft import new_secret, restore
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.raft.reconfiguration import history_keeper


class StoreWorld:
    """Instances have single letters as their ids."""

    def __init__(self, top):
        self.top, self.running, self.options = top, {}, {}
        self.trackers = Instances(top, secret=new_secret(), election_timeout_s=0.2)
        self.start_tracker()

    def start_tracker(self):
        with patch.object(history_keeper, "MEMBERS_WAIT_S", 0.0):
            (self.node,) = self.trackers.found("t")
        self.client = self.node.client

    def join(self, role):
        """Let the instances that open from now on use a user's key."""
        join_cluster(JoinToken.parse(self.node.invite(role)), self.top / role, role)
        self.options["identity"] = self.top / role

    def open(self, ids, **options):
        """Open these instances, and wait until the trackers list them."""
        options = {"name": "files", "reserve": 0, **self.options, **options}
        for one in ids:
            self.running[one] = Store(self.node, self.top / one, id=one, **options)
        opened = [self.running[one] for one in ids]
        wait_until(lambda: {*ids} <= live_ids(opened[0]), "the instances are listed")
        return opened

    def close(self, ids):
        for one in ids:
            self.running.pop(one).close()

    def kill(self, one):
        """End an instance without a word to the trackers."""
        instance = self.running[one]._instance
        instance._core.heartbeat.stop = lambda: None
        with patch("peer.transfer.announce.lease.SwarmClient.leave"):
            self.close(one)

    def lose(self, one):
        self.kill(one)
        shutil.rmtree(self.top / one)

    def holders(self, record):
        """The ids of the directories that have a version."""
        found = self.top.glob(f"?/contents/{record.content}")
        return "".join(sorted(path.parents[1].name for path in found))

    def files(self, one):
        """The stored files of an instance, with those that are on their way."""
        parts = (self.top / one / part for part in ("files", "incoming", "@intake"))
        return [path for part in parts for path in part.rglob("*") if path.is_file()]

    def sweep(self):
        for store in self.running.values():
            store._instance.sweeper.sweep()

    def restore(self, backup):
        """Replace the tracker's data by a backup."""
        self.trackers.lose_disk("t")
        (secret := self.top / "secret").write_text(self.trackers.common["secret"])
        restore(backup, self.top / "t", one_node=True, node="t", cluster="2nd", authorities=secret)
        self.start_tracker()


def live_ids(store):
    return {one.id for one in store.status(deadline_s=LIMIT_S).instances if one.is_live}


@contextmanager
def store_world(top):
    with ExitStack() as ends:
        ends.enter_context(patch.object(sweeper, "LOOK_S", 0.1))
        ends.enter_context(patch("peer.transfer.upload.borrowers.RETURN_S", 0.5))
        world = StoreWorld(top)
        ends.callback(world.trackers.close)
        ends.callback(lambda: world.close([*world.running]))
        yield world
