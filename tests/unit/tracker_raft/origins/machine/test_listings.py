"""The trackers keep a bounded number of listings, of published names."""

import pytest
from machine_client import MachineClient

from tracker_raft.errors import NotFound
from tracker_raft.origins.machine import listings
from tracker_raft.origins.protocol.operations import KeepListing, ReadListing


def test_a_listing_makes_room_and_follows_its_name(monkeypatch):
    def kept():
        return [name for name in "abc" if client.call(ReadListing(name)).body["hashes"]]

    monkeypatch.setattr(listings, "LISTINGS_MAX", 2)
    client = MachineClient()
    for name in "abc":
        client.publish(name, content=bytes(32), size=1, manifest_bytes=9, piece_bytes=524288)
        client.call(KeepListing(name, bytes(16)))
    assert kept() == ["b", "c"]
    client.remove("c")
    client.call(KeepListing("b", bytes(32)))
    assert kept() == ["b"]
    with pytest.raises(NotFound):
        client.call(KeepListing("c", bytes(16)))
