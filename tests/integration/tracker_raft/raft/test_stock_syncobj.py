"""An application's own PySyncObj works in the process that also runs this project."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from engine_driver import Member
from patient import patient_client
from ports import free_port
from pysyncobj import SyncObj, SyncObjConf, replicated
from pysyncobj.dns_resolver import globalDnsResolver
from waiting import wait_until

from tracker_raft import Cluster

WAIT_S = 60.0

UNTOUCHED = """
import sys
import pysyncobj

def globals_now():
    return {
        (name, key): value
        for name, module in sys.modules.items() if name.partition(".")[0] == "pysyncobj"
        for key, value in vars(module).items()
    }

before = globals_now()
import peer, tracker_raft.node.tracker
after = globals_now()
assert len(before) > 100
print([key for key in before.keys() | after.keys() if before.get(key) is not after.get(key)])
"""


class Shelf(SyncObj):
    """A stock node: its own thread, sockets, pickle, journal and dump."""

    def __init__(self, own, other, folder):
        folder.mkdir(exist_ok=True)
        conf = SyncObjConf(
            journalFile=str(folder / "journal"),
            fullDumpFile=str(folder / "dump"),
            useFork=False,
            connectionRetryTime=0.05,
            leaderFallbackTimeout=WAIT_S,
        )
        super().__init__(own, [other], conf)
        self.things = set()

    @replicated
    def put(self, thing):
        self.things.add(thing)


def lead_and_write(folder):
    """One of our engines commits an entry, in the journal that it was given."""
    folder.mkdir()
    member = Member(folder, others=())
    try:
        member.engine.campaign()
        member.engine.doTick(0)
        member.engine.lead_alone()
        member.engine.propose(folder.name.encode(), lambda result, reason: None)
        member.engine.doTick(0)
        assert member.journal.last_index == 3
        return member.applied[-1][1].decode()
    finally:
        member.close()


def test_importing_changes_no_global_of_the_library():
    done = subprocess.run([sys.executable, "-c", UNTOUCHED], capture_output=True, text=True)
    assert (done.stdout, done.stderr) == ("[]\n", "")


def test_an_engine_leaves_the_shared_dns_settings_alone(tmp_path, monkeypatch):
    resolver = globalDnsResolver()
    monkeypatch.setattr(resolver, "__dict__", dict(vars(resolver)))
    resolver.setTimeouts(1.5, 2.5)
    resolver.setPreferredAddrFamily("ipv6")
    before = dict(vars(resolver))
    lead_and_write(tmp_path / "ours")
    assert vars(resolver) == before


@pytest.mark.full
def test_a_stock_pair_replicates_beside_our_engines_and_our_client(tmp_path):
    one, two = (f"127.0.0.1:{free_port()}" for _ in range(2))
    with ExitStack() as stack:
        threads = stack.enter_context(ThreadPoolExecutor(4))
        names = [f"engine-{number}" for number in range(12)]
        ours = threads.map(lead_and_write, [tmp_path / name for name in names])
        shelves = [Shelf(one, two, tmp_path / "one"), Shelf(two, one, tmp_path / "two")]
        for shelf in shelves:
            stack.callback(shelf.destroy_synchronous)
        cluster = stack.enter_context(Cluster.up(1, data_dir=tmp_path / "trackers"))
        client = stack.enter_context(patient_client(cluster.endpoints))
        client.publish("a", content=bytes(32), size=1, manifest_bytes=100, piece_bytes=1 << 18)

        thing = frozenset({1 + 2j})  # only pickle carries this

        def replicated_to_both():
            shelves[0].put(thing)  # again, in case an election dropped it
            return all(thing in shelf.things for shelf in shelves)

        wait_until(replicated_to_both, "both stock nodes have it")

        def compacted():
            shelves[0].forceLogCompaction()
            return dump.exists()

        dump = tmp_path / "one" / "dump"
        wait_until(compacted, "the stock node wrote its dump")
        assert list(ours) == names
        assert client.lookup("a").size == 1
