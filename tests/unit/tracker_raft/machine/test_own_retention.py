"""Retention applies at once, a name can have its own, and stores get proof of each drop."""

import msgpack
import pytest
from fleet.rollout_driver import BARE, Hosts, content, publish

from tracker_raft.config import ClientConfig
from tracker_raft.machine.names import retention
from tracker_raft.machine.names.record import VersionHistory, to_pack
from tracker_raft.protocol.files import Remove, Versions
from tracker_raft.protocol.meta import meta_text
from tracker_raft.protocol.retention import ReadDropped, SetOwnRetention, SetRetention, Tag


@pytest.fixture
def hosts():
    return Hosts("", version=8)


def dropped(hosts):
    labels = {content(label): label for label in "123456"}
    return "".join(map(labels.get, hosts.driver.query(ReadDropped((*labels,)))["contents"]))


def test_a_changed_retention_applies_at_once_and_says_what_it_dropped(hosts):
    assert hosts.ok(SetRetention(1))["dropped"] == [f"{BARE}@v2", f"{BARE}@v3"]
    assert hosts.versions() == [1, 4]


def test_a_watch_gets_each_drop_at_its_own_place(hosts):
    hosts.together(SetOwnRetention(BARE, 1), Tag(BARE, "x", 4))
    hosts.restart_tracker()
    assert hosts.versions() == [1, 4]
    before = Hosts("", version=8).machine.changes
    assert len(hosts.machine.changes) == len(before) + 3


def test_the_retention_of_a_name_outranks_the_clusters_and_outlasts_a_restore(hosts):
    hosts.ok(SetOwnRetention(BARE, 3))
    hosts.ok(SetRetention(1))
    hosts.restore_backup()
    hosts.publish("5")
    assert hosts.versions() == [1, 3, 4, 5]
    assert hosts.ok(SetOwnRetention(BARE, 0))["dropped"] == [3, 4]


def test_only_a_drop_in_this_cluster_is_proof(hosts):
    hosts.ok(SetOwnRetention(BARE, 1))
    hosts.restart_tracker()
    assert dropped(hosts) == "23"
    hosts.driver.ok(publish("other", "2"))
    assert dropped(hosts) == "3"
    hosts.restore_backup()
    assert dropped(hosts) == ""


def test_the_record_of_drops_is_bounded(hosts, monkeypatch):
    monkeypatch.setattr(retention, "DROPPED_MAX", 2)
    hosts.ok(SetOwnRetention(BARE, 1))
    hosts.publish("5")
    assert dropped(hosts) == "34"


def test_a_name_with_a_thousand_tagged_versions_fits_a_snapshot_and_a_reply(hosts):
    hosts.driver.ok({**publish("m", "1"), "meta": meta_text({"a": "x" * 1000})})
    registry, numbers = hosts.machine._registry, range(1, 1000)
    kept = [registry.history("m").kept[0]._replace(version=one) for one in numbers]
    history = VersionHistory(999, kept, tuple((f"{one:063}", one) for one in numbers))
    registry.load([("z", msgpack.packb(to_pack(history)))])
    hosts.driver.ok(publish("z", "2", replace=True))
    hosts.ok(Tag("z", "last", 1000))
    hosts.restart_tracker()
    assert len(hosts.machine._registry.versions_of("z")) == 1000
    assert "limit 1000" in str(hosts.refused(Tag("z", "more", 1)))
    for reply in (hosts.driver.query(Versions("z")), hosts.ok(Remove("z"))):
        assert len(msgpack.packb(reply)) < ClientConfig().frame_bytes_max
