"""Modules under the paths that earlier releases gave them."""

import pickle
from importlib import import_module

import pytest

import peer
import tracker_raft
from tracker_raft.support.former_modules import MOVED_NAMES, SUCCESSORS


@pytest.mark.parametrize(("former", "successor"), SUCCESSORS.items())
def test_a_former_module_is_its_successor(former, successor):
    assert import_module(former) is import_module(successor)
    package, _, name = former.rpartition(".")
    assert getattr(import_module(package), name) is import_module(successor)


def test_a_module_inside_is_loaded_once():
    from peer.download.downloader import Download
    from peer.download.latest_version import Follow

    assert Download is peer.Download
    assert Follow.__module__ == "peer.transfer.download.latest_version"


def test_a_module_that_moved_twice_is_found():
    from peer.agent_client import fetching

    assert fetching.__name__ == "peer.fleet.fetching.through_agent"


def test_a_former_module_is_an_attribute_of_its_package():
    assert tracker_raft.wire.__name__ == "tracker_raft.protocol.wire"


def test_a_pickle_finds_a_class_that_has_moved():
    pickled = b"cpeer.transfer.fetcher.resolver\nResolved\n."
    assert pickle.loads(pickled) is peer.Resolved  # noqa: S301 these bytes are the test's own


def test_a_name_that_has_left_its_module_is_still_found_there():
    for former, successors in MOVED_NAMES.items():
        assert not hasattr(import_module(former), "nothing")
        for successor, names in successors.items():
            for name in names.split():
                moved = getattr(import_module(successor), name)
                assert getattr(import_module(former), name) is moved


def test_the_operations_of_all_parts_are_found_in_commands():
    everything = {}
    exec("from tracker_raft.protocol.commands import *", everything)
    assert everything["BY_NAME"]["place"] is everything["AddPlacement"]
    assert "Stage" in dir(tracker_raft.protocol.commands)
    assert not hasattr(tracker_raft.protocol.commands, "Nothing")


def test_a_module_that_never_existed_is_not_found():
    with pytest.raises(ModuleNotFoundError):
        import_module("peer.download.nothing")


@pytest.mark.parametrize("name", ["push", "path", "has", "fetch"])
def test_a_method_of_a_peer_is_pickled_by_its_released_name(name):
    method = getattr(peer.Peer, name)
    assert (method.__module__, method.__qualname__) == ("peer.node", f"Peer.{name}")
    assert pickle.loads(pickle.dumps(method)) is method  # noqa: S301 these bytes are the test's own
