"""Gives a tracker or a node its identity before it starts. :mod:`decisions` has the rules."""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path

from tracker_raft.admin.kubernetes import decisions
from tracker_raft.admin.kubernetes.api import KubernetesApi
from tracker_raft.admin.kubernetes.decisions import EMPTY, TRACKERS_SECRET, FirstStart
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust.joining import JOIN_S, join_as_tracker, join_cluster
from tracker_raft.client.trust.renewing import renew_by_key
from tracker_raft.config import ClientConfig
from tracker_raft.errors import Conflict, Forbidden, NoTracker, Unavailable
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_line import JoinLine

log = logging.getLogger(__name__)


def admit_tracker(
    api: KubernetesApi, own: str, trackers: Sequence[str], directory: Path
) -> JoinLine | None:
    """The line with which tracker ``own`` starts; None: it starts without one. ``directory`` is for
    its identity. Raises :class:`Unavailable` or :class:`Conflict` if it must try again later."""
    if (found := Credentials.found(directory)) is not None:
        # It needs the line only if it stopped before it had added itself, so the API may be down.
        with suppress(Unavailable):
            line = decisions.line_in(api.secret(TRACKERS_SECRET).data)
            if line is not None and found.is_of(line.authority):
                return line
        return None
    secret = api.secret(TRACKERS_SECRET)
    step = decisions.first_start(own, trackers, secret.data)
    if step is FirstStart.BOOTSTRAP:
        return None
    if step is FirstStart.JOIN:
        return _join_tracker(decisions.line_in(secret.data), own, directory)
    if step is FirstStart.NOTE_EMPTY:
        api.change(secret, {EMPTY + own: b"1"})
    if own != trackers[0]:
        raise Unavailable(f"waiting for a join line in the Secret {TRACKERS_SECRET}")
    others = ", ".join(decisions.not_known_empty(trackers, secret.data))
    raise Unavailable(f"waiting for {others} to start with an empty volume, or to send a join line")


def _join_tracker(line: JoinLine | None, own: str, directory: Path) -> JoinLine:
    if line is None:
        raise Unavailable(f"waiting for a valid join line in the Secret {TRACKERS_SECRET}")
    try:
        join_as_tracker(line, directory, own)
    except (Forbidden, Conflict) as error:
        raise Unavailable(
            f"the volume of {own} is empty, and the cluster does not admit it. If it has lost its "
            f"data, run 'p2p-cluster remove-node {own}' in another tracker's pod; it then joins by "
            f"itself. The cluster said: {error}"
        ) from error
    except NoTracker as error:
        raise Unavailable(
            f"{error}. If all trackers have lost their volumes, uninstall and install again to "
            f"begin a new cluster"
        ) from error
    return line


def admit_node(
    line: JoinLine, authorities: Collection[bytes], directory: Path, name: str
) -> Credentials:
    """Have a certificate of the line's cluster in ``directory``. A valid one needs no tracker.

    ``authorities``: all that the cluster has had. Raises :class:`Forbidden` if the cluster refuses
    the key, and as :func:`join_cluster`.
    """
    found = Credentials.found(directory)
    if found is None:
        return join_cluster(line, directory, name)
    if decisions.is_of_another_cluster(found.clusters, authorities):
        log.warning("replacing the key of %s, which belongs to another cluster", found.principal)
        return join_cluster(line, directory, name)
    if found.has_expired() or not found.is_of(line.authority):
        try:
            renew_by_key(found, line.trackers, Deadline(JOIN_S), ClientConfig())
        except Forbidden as error:
            raise Forbidden(
                f"{error}. This node gets no new key by itself. To admit it again, delete the "
                f"directory 'home' in the agents' hostPath on the node, and then this pod"
            ) from error
    return found
