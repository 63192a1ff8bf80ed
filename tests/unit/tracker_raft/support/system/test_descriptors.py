"""How many files and sockets a process may have open, and who gets them."""

from __future__ import annotations

import errno
import os
import resource
from pathlib import Path

import pytest

from tracker_raft.config import Address, Member, NodeConfig, WireLimits
from tracker_raft.node.tracker import within_descriptors
from tracker_raft.support.system import descriptors


@pytest.mark.parametrize("available", [16, 64, 128, 256, 1024, 4096, 65536])
def test_clients_never_get_what_the_log_and_the_links_need(available: int) -> None:
    """Broken: idle clients end consensus, because the next log segment cannot be opened."""
    address = Address("127.0.0.1", 1)
    config = NodeConfig("n1", Path("n1"), (Member("n1", address),), address, address, address)
    limits = within_descriptors(config, available).limits
    taken = limits.client_connections_max + limits.client_pending_max + limits.raft_pending_max
    assert limits.client_connections_max >= 1 and limits.client_pending_max >= 1
    assert available - taken >= min(24, available // 2) or available < 64
    if available >= 65536:
        assert limits == WireLimits()


def test_a_spare_descriptor_is_there_when_there_is_no_other() -> None:
    """Broken: whoever has to open something at the limit cannot."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    spare = descriptors.Spare()
    opened: list[int] = []
    try:
        resource.setrlimit(
            resource.RLIMIT_NOFILE, (len(list(Path("/proc/self/fd").iterdir())) + 8, hard)
        )
        with pytest.raises(OSError) as caught:
            while True:
                opened.append(os.open(os.devnull, os.O_RDONLY))
        assert caught.value.errno in descriptors.SHORT and caught.value.errno == errno.EMFILE
        with spare.lent():
            os.close(os.open(os.devnull, os.O_RDONLY))
        with pytest.raises(OSError):
            os.open(os.devnull, os.O_RDONLY)
        with spare.lent():
            opened.append(os.open(os.devnull, os.O_RDONLY))
        os.close(opened.pop())
        spare.take()
        with spare.lent():
            os.close(os.open(os.devnull, os.O_RDONLY))
    finally:
        spare.close()
        for file in opened:
            os.close(file)
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
