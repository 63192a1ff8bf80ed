"""The rules of :mod:`peer.transfer.swarm.zone_order`, by their names."""

from peer.transfer.swarm.zone_order import NO_SELECTION, ZoneOrder, selection_of
from tracker_raft.protocol.records import PeerRecord


def records(*peers, zone="a", complete=False):
    return [PeerRecord(peer, "10.0.0.1:1", complete, zone) for peer in peers]


def order_after(*peers, selection=""):
    order = ZoneOrder(*records("me"), selection)
    order.listed([*records("whole", complete=True), *records("far", zone="b"), *records(*peers)])
    return order


def earlier(order):
    return order.earlier(lambda peer: peer != "dead")


def test_earlier_peers_come_first():
    assert earlier(order_after("z", "dead", "y", "me", "x")) == ["z", "y"]
    assert earlier(order_after("me", "x")) == []
    assert earlier(order_after("z", "x")) == ["z", "x"]


def test_a_place_needs_a_join():
    assert order_after("z").needs_join and not order_after("z", "me").needs_join
    assert not order_after("z", selection=NO_SELECTION).needs_join


def test_a_place_is_kept():
    order = order_after("z", "me", "x")
    order.listed(records("z", "x"))
    assert earlier(order) == ["z"]
    order.listed(records("me", "x"))
    assert earlier(order) == []


def test_only_the_same_files_count():
    own = selection_of(["*.json", "*.bin"])
    order = order_after("all", "same", "other", "reader", "me", selection=own)
    order.greeted("all", selection_of([]))
    order.greeted("same", selection_of(["*.bin", "*.json"]))
    order.greeted("other", selection_of(["*.bin"]))
    order.greeted("reader", NO_SELECTION)
    assert earlier(order) == ["all", "same"]


def test_a_reader_waits_for_no_fetch():
    assert earlier(order_after("z", "me", selection=NO_SELECTION)) == []
