"""Modules under the names that they had in 0.3.0."""

from importlib import import_module

import pytest

import peer
from peer.former_modules import SUCCESSORS


@pytest.mark.parametrize(("former", "successor"), SUCCESSORS.items())
def test_a_former_package_is_its_successor(former, successor):
    assert import_module(f"peer.{former}") is import_module(f"peer.{successor}")
    assert getattr(peer, former) is import_module(f"peer.{successor}")


def test_a_module_inside_is_loaded_once():
    from peer.download.downloader import Download
    from peer.download.latest_version import check_followed

    assert Download is peer.Download
    assert check_followed.__module__ == "peer.transfer.download.latest_version"


def test_a_module_that_never_existed_is_not_found():
    with pytest.raises(ModuleNotFoundError):
        import_module("peer.download.nothing")
