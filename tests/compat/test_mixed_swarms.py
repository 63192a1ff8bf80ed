"""Peers and agents of the last release and of this one exchange pieces. All are real processes.

Each side has its own key, so every content id needs a ticket. The processes stay for both versions,
so they may reuse their connections.
"""

import hashlib
import random
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import http_client
import pytest
from releases import PREVIOUS, RELEASES, ROOT, Release
from waiting import succeeding

from tracker_raft.versions import NEWEST, SOFTWARE

pytestmark = [pytest.mark.full, pytest.mark.seconds(15)]

SCRIPT = Path(__file__).with_name("peer_script.py")
OTHER = {"old": "new", "new": "old"}
NAMES = {side: [f"{side}-{letter}" for letter in "abc"] for side in OTHER}
"""The names that each side publishes."""
FILE_BYTES = 5_000_000


def weights(name, version):
    """A version changes a byte in each KiB, so no piece stays and only a delta is small."""
    data = bytearray(random.Random(name).randbytes(FILE_BYTES))
    data[::1024] = bytes([version]) * len(data[::1024])
    return data


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def on_both(ask, request):
    """The reply of each side to ``request(side)``. Both work at the same time."""
    with ThreadPoolExecutor(len(ask)) as threads:
        replies = {side: threads.submit(ask[side], *request(side)) for side in ask}
    return {side: reply.result() for side, reply in replies.items()}


@pytest.fixture
def hosts(trackers, tmp_path):
    """A publisher of each release, with its files. ``trackers`` is the side that runs them."""
    releases = {"old": Release.of(PREVIOUS, tmp_path), "new": Release(ROOT, tmp_path)}
    found = {
        side: Release(release.source, tmp_path / side, host=side)
        for side, release in releases.items()
    }
    operator = releases[trackers]
    with operator.cluster("data", trackers=1):
        operator.wait_for_version(
            RELEASES[PREVIOUS].cluster_version if trackers == "old" else NEWEST
        )
        for side, host in found.items():
            host.home.mkdir()
            line = operator.run("invite", "--as", "publisher").split()[-1]
            host.run("join", line, "--name", side)
            for name in NAMES[side]:
                for version in (1, 2):
                    (host.home / f"{name}.{version}").write_bytes(weights(name, version))
        yield found


# With "auto", peers on one machine leave TLS after the handshake.
@pytest.mark.parametrize(("trackers", "pieces"), [("old", "tls"), ("new", "tls"), ("new", "auto")])
def test_peers_fetch_and_read_several_names_of_each_other_twice(hosts, pieces):
    with ExitStack() as running:
        ask = {side: running.enter_context(hosts[side].answering(SCRIPT, pieces)) for side in hosts}
        own = on_both(ask, lambda side: ["identify"])
        assert (own["old"]["release"], own["new"]["release"]) == (
            RELEASES[PREVIOUS].number,
            SOFTWARE,
        )
        for version in (1, 2):
            for side in hosts:
                ask[side]("share", NAMES[side], version)
            fetched = on_both(ask, lambda side: ["fetch", NAMES[OTHER[side]]])
            read = on_both(ask, lambda side: ["read", NAMES[OTHER[side]]])
            for side, other in OTHER.items():
                for name, one, hashed in zip(NAMES[other], fetched[side], read[side], strict=True):
                    written = (hosts[side].home / name).read_bytes()
                    assert sha256(written) == hashed == sha256(weights(name, version))
                    assert [*dict(one["bytes_by_peer"])] == [own[other]["peer"]]
                    assert not one["banned"]
                    # A patch needs the tickets of both versions on one connection.
                    assert (one["bytes_saved"] > FILE_BYTES / 2) == (version == 2)


@pytest.mark.parametrize("trackers", ["old"])
def test_peers_update_a_folder_of_each_other_whose_manifest_is_worth_a_difference(hosts):
    def files(top):
        return {one.name: one.read_text() for one in top.iterdir()}

    with ExitStack() as running:
        ask = {side: running.enter_context(hosts[side].answering(SCRIPT, "tls")) for side in hosts}
        for version in (1, 2):
            for side, host in hosts.items():
                (top := host.home / f"{side}.{version}").mkdir()
                for number in range(50):
                    (top / f"file{number}").write_text(f"{side} {number or version}")
                ask[side]("share", [side], version)
            for side, other in OTHER.items():
                assert not ask[side]("fetch", [other])[0]["banned"]
                shared = files(hosts[other].home / f"{other}.{version}")
                assert files(hosts[side].home / other) == shared
        assert not ask["new"]("fetch_from_afar", "old", 1, 2)["banned"]
        assert files(hosts["new"].home / "from afar") == files(hosts["old"].home / "old.2")


@pytest.mark.parametrize("trackers", ["old", "new"])
def test_agents_take_several_names_from_each_other_for_two_releases(hosts):
    agent = "agent", "--store", "store", "--pieces", "tls", "--http", "127.0.0.1:0"

    def counted(side, metric):
        address = re.search(r"http://([\d.:]+)", logs[side].read_text())[1]
        lines = http_client.get(address, "/metrics")[1].splitlines()
        values = [float(line.split()[-1]) for line in lines if line.startswith(metric)]
        assert values, lines
        return sum(values)

    def sent_at_least(side, least):
        """A sender counts a run after the receiver may have it."""

        def reached():
            now = counted(side, "p2p_peer_sent_bytes_total")
            assert now >= least
            return now

        return succeeding(reached)

    with ExitStack() as running:
        logs = {side: running.enter_context(hosts[side].serving(*agent)) for side in hosts}
        sent = dict.fromkeys(hosts, 0)
        for version, least in (1, len(NAMES["old"]) * FILE_BYTES), (2, 1):
            # Each publisher leaves the only copy with the agent of the other release, and ends.
            for side, other in OTHER.items():
                with hosts[side].answering(SCRIPT, "tls") as ask:
                    ask("push", NAMES[side], version, other)
            with ExitStack() as programs:
                ask = {s: programs.enter_context(hosts[s].answering(SCRIPT, "tls")) for s in hosts}
                on_both(ask, lambda side, version=version: ["release", NAMES[side], version])
            for side, host in hosts.items():
                for name in (*NAMES["old"], *NAMES["new"]):
                    placed = host.home / "store" / "paths" / f"{name}@stable"
                    assert sha256(placed.read_bytes()) == sha256(weights(name, version))
                sent[side] = sent_at_least(side, sent[side] + least)
                assert counted(side, "p2p_peer_bans_total") == 0
                assert counted(side, "p2p_peer_wrong_pieces_total") == 0
