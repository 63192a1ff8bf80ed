"""Where an agent keeps its store if it is given no directory."""

import os

import pytest

from peer.fleet.cli.agent import _default_store
from peer.fleet.store.local.location import default_store, find_store
from peer.fleet.store.store import ContentStore
from tracker_raft.support.system.user_dirs import user_cache, user_data


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    for name in [*os.environ]:
        if name.startswith(("XDG_", "P2P_")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr("peer.fleet.store.local.location.sockets_of", lambda _: [])
    return tmp_path


def test_a_new_store_outlasts_the_cache_and_the_directory_of_up(home):
    store = default_store()
    assert store == home / ".local/share/p2p-cluster-store"
    assert not any(map(store.is_relative_to, (user_cache(), user_data())))
    assert find_store(None) is None
    ContentStore(store)
    assert find_store(None) == store


def test_a_store_in_the_cache_stays_in_use_with_a_warning_until_it_is_moved(capsys):
    new, old = default_store(), user_cache() / "store"
    ContentStore(old)
    assert _default_store() == find_store(None) == old
    assert f"rename {old} to {new}" in capsys.readouterr().err
    new.parent.mkdir(parents=True)
    old.rename(new)
    assert _default_store() == find_store(None) == new
    assert not capsys.readouterr().err
