"""Gives each run or worker of pytest its own range of ports.

The ports of a killed tracker are free, and it needs them again. Separate ranges protect them in
every cluster that a test starts. Where the ranges overlap, :mod:`.reserved_ports` still protects
the clusters of the fixtures.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from tracker_raft.errors import BadRequest
from tracker_raft.support.system import port_range


@contextmanager
def own_range(worker: int, workers: int) -> Iterator[None]:
    """Set ``P2P_PORTS`` to the range of one of ``workers`` processes during the block. ``worker``
    counts from 0. A range that the user has set is divided, unless it is too narrow for that."""
    given = os.environ.get(port_range.VARIABLE)
    with ExitStack() as stack:
        if given is None or not given.strip():
            own = stack.enter_context(port_range.share())
        else:
            own = _part(worker, workers) or given
        os.environ[port_range.VARIABLE] = own
        try:
            yield
        finally:
            if given is None:
                os.environ.pop(port_range.VARIABLE, None)
            else:
                os.environ[port_range.VARIABLE] = given


def _part(worker: int, workers: int) -> str | None:
    try:
        ports = port_range.chosen()
    except BadRequest:  # only a test that starts a cluster fails for it
        return None
    size = len(ports) // workers
    # A worker that replaces a crashed one has a higher number, and its part is not known.
    if workers == 1 or worker >= workers or size < 2 * port_range.GAP:
        return None
    part = ports[worker * size :][: size - port_range.GAP]
    return f"{part[0]}-{part[-1]}"
