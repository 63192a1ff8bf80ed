"""Listeners are judged by their addresses, not by the text of their hosts."""

import socket
from pathlib import Path

import pytest

from peer.transfer.announce.listen_address import ListenAddress
from tracker_raft.config import Address, HttpConfig, Member, NodeConfig
from tracker_raft.errors import BadRequest
from tracker_raft.node.listening import as_meant
from tracker_raft.node.options import node_config
from tracker_raft.support.net import dialling, own_addresses
from tracker_raft.support.net.own_addresses import is_wildcard, meant, says_loopback

LAN, NEW = "10.0.0.11", "10.0.0.111"


class Host:
    """The machine gpu1 with Debian's ``/etc/hosts``. It also stands in for a TrackerLocation."""

    def __init__(self):
        self.own, self.ways, self.has_tracker = {LAN}, [LAN], False
        self.trackers = []
        self.hosts = {
            "gpu1": ["127.0.1.1"],
            "alias": ["::ffff:127.0.0.1"],
            "both": ["::1", LAN],
            "localhost": [LAN, "127.0.0.1"],
        }

    def places(self, address, wait_s):
        return [(socket.AF_INET, (one, address.port)) for one in self.hosts[address.host]]

    def ways_out(self, *, through_tunnels):
        return self.ways

    def any_local(self):
        return self.has_tracker

    def names(self):
        return self.trackers

    def place(self, bind=None, advertise=None, *, insecure=False):
        return ListenAddress(bind, advertise, self, insecure=insecure, is_certified=not insecure)


@pytest.fixture
def host(monkeypatch):
    made = Host()
    monkeypatch.setenv("P2P_HOST_NAME", "gpu1")
    monkeypatch.setattr(dialling, "places", made.places)
    monkeypatch.setattr(own_addresses, "is_own", lambda number: number in made.own)
    return made


@pytest.mark.parametrize(
    ("own", "chosen"),
    [({"127.0.0.1", "::1"}, "127.0.0.1"), ({"127.0.0.1"}, "127.0.0.1"), ({"::1"}, "::1")],
)
def test_a_peer_beside_its_tracker_listens_on_a_loopback_address_that_exists(host, own, chosen):
    host.own, host.ways = own, []
    assert host.place().first() == Address(chosen, 0)


def test_every_spelling_is_recognised():
    for one in "127.0.1.1", "127.1", "::1", "::ffff:127.0.0.1", "LOCALHOST.", "ip6-localhost":
        assert says_loopback(one), one
    for one in "gpu1", "localhost.example.com", "::ffff:10.0.0.1", "::", "":
        assert not says_loopback(one), one
    assert all(map(is_wildcard, ("0.0.0.0", "0", "::", "0::0", "::ffff:0.0.0.0")))
    assert meant("gpu1", ["127.0.1.1", f"::ffff:{LAN}", LAN]) == [LAN, "127.0.1.1"]
    assert meant("localhost", [LAN, "::1"]) == ["::1"]


@pytest.mark.parametrize(
    ("bind", "listens"),
    [("gpu1", LAN), ("both", LAN), ("localhost", "127.0.0.1"), ("[::ffff:127.0.0.1]", "127.0.0.1")],
)
def test_a_peer_listens_where_its_user_meant(host, bind, listens):
    assert host.place(f"{bind}:7100").first() == Address(listens, 7100)


def test_another_name_for_loopback_is_refused_only_with_remote_trackers(host, caplog):
    with pytest.raises(BadRequest, match=r"alias is the loopback address 127\.0\.0\.1.*--listen"):
        host.place("alias:7100").first()
    host.ways, host.has_tracker = [], True
    assert host.place("alias:7100").first().host == "127.0.0.1"
    assert host.place("gpu1:7100", insecure=True).first().host == "127.0.1.1"
    assert "no other machine can connect" in caplog.text


def test_a_peer_beside_a_tracker_with_the_own_name_announces_that_name(host):
    host.ways, host.has_tracker, host.trackers = [], True, ["gpu1"]
    place = host.place()
    assert place.first() == Address("0.0.0.0", 0)
    assert place.announced(Address("0.0.0.0", 9)) == Address("gpu1", 9)
    assert host.place(insecure=True).first().host == "127.0.0.1"
    assert host.place(advertise=LAN).first().host == LAN


@pytest.mark.parametrize(("bind", "advertise"), [("[::ffff:0.0.0.0]:1", None), (None, "[0::0]")])
def test_a_wildcard_is_never_announced(host, bind, advertise):
    with pytest.raises(BadRequest, match="--advertise HOST"):
        host.place(bind, advertise)


def test_which_peers_follow_a_new_address(host):
    default, own, pinned = host.place(), host.place("gpu1:1"), host.place(f"{LAN}:1")
    insecure, named = host.place(f"{LAN}:1", insecure=True), host.place("both:1", insecure=True)
    places = default, own, pinned, insecure, named
    assert {one.first().host for one in places} == {LAN}
    assert not host.place("localhost:1").may_move

    def moves(now):
        return [one.moved(now) for one in places]

    host.ways = []
    assert moves(LAN) == [""] * 5, "the link is down"
    host.own, host.ways = {LAN, NEW}, [NEW]
    assert moves(LAN) == [NEW, NEW, "", "", ""], "a VPN has come"
    host.own, host.hosts["both"] = {NEW}, [NEW]
    assert moves(LAN) == [NEW, NEW, NEW, "", NEW]
    host.own = {LAN, NEW}
    assert pinned.moved(NEW) == LAN
    assert host.place(advertise="front:1").announced(Address(NEW, 2)) == Address("front", 1)


def tracker(name, **more):
    at = Address(name, 7000)
    http = HttpConfig(at, is_open=more.pop("is_open", False))
    return NodeConfig("n1", Path("n1"), (Member("n1", at),), at, at, at, http=http, **more)


def test_a_tracker_opens_only_ports_that_demand_certificates(host, caplog):
    found = as_meant(tracker("gpu1", identity=Path("i")), ())
    assert {found.client_bind.host, found.raft_bind.host, found.http.bind.host} == {"0.0.0.0"}
    assert found.client_advertised.host == "gpu1"
    assert as_meant(tracker("gpu1", identity=Path("i"), is_open=True), ()).http.bind.host == "gpu1"
    for kept in (
        tracker("gpu1", insecure=True),
        tracker("alias", identity=Path("i")),
        tracker("localhost", identity=Path("i")),
    ):
        assert as_meant(kept, [Address("gpu1", 7010)]) == kept
    assert "gpu1 is the loopback address 127.0.1.1" in caplog.text
    with pytest.raises(BadRequest, match=r"Give --listen an address.*Nothing was started"):
        as_meant(tracker("gpu1", insecure=True), [Address("10.0.0.1", 7000)])
    with pytest.raises(BadRequest, match="set --advertise"):
        node_config("n1", Path("n1"), "[::ffff:0.0.0.0]:7000", None, (), None, "p2p", True)
