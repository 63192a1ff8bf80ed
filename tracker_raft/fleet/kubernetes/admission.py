"""Gives a tracker or a node its identity before it starts. :mod:`decisions` has the rules."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust.joining import JOIN_S, join_as_tracker, join_cluster
from tracker_raft.client.trust.renewing import renew_by_key
from tracker_raft.config import ClientConfig
from tracker_raft.errors import Conflict, Forbidden, NoTracker, Unavailable
from tracker_raft.fleet.kubernetes import decisions, scaling
from tracker_raft.fleet.kubernetes.api import KubernetesApi, Secret
from tracker_raft.fleet.kubernetes.decisions import EMPTY, TRACKERS_SECRET, FirstStart
from tracker_raft.fleet.kubernetes.restoring import rules, volume
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.locking import locked
from tracker_raft.raft.startup.data_directory import cluster_in

log = logging.getLogger(__name__)


def admit_tracker(
    api: KubernetesApi,
    own: str,
    trackers: Sequence[str],
    directory: Path,
    *,
    takes_backups: bool = False,
) -> JoinToken | None:
    """Prepare the volume of tracker ``own``, and return the join line to start it with, or None if
    it starts without one.

    ``directory`` is for its identity. ``takes_backups`` says that the Helm release has a backup
    pod. Raises :class:`Unavailable` or :class:`Conflict` if it must try again later.
    """
    scaling.clear_if_removed(own, directory.parent)
    data_dir = directory.parent
    volume.clean_up(data_dir)
    found, cluster = Credentials.found(directory), cluster_in(data_dir)
    try:
        secret = api.secret(TRACKERS_SECRET)
    except Unavailable:
        if found is None:
            raise
        return None  # It needs the line only if it stopped before it had added itself.
    if rules.is_outdated(cluster, secret.data):
        volume.set_aside(data_dir, str(cluster))
    elif found is not None:
        if EMPTY + own in secret.data:
            with suppress(Unavailable):
                api.change(secret, {EMPTY + own: None})
        line = decisions.line_in(secret.data)
        return line if line is not None and found.is_of(line.authority) else None
    elif cluster is not None and rules.text(secret.data, rules.RESTORER) == own:
        return None  # It has restored without authorities, and makes them when it starts.
    if rules.WANTED in secret.data:
        if EMPTY + own not in secret.data:
            api.change(secret, {EMPTY + own: b"1"})
            secret = api.secret(TRACKERS_SECRET)
        everyone = scaling.wanted(trackers, api.replicas(scaling.STATEFUL_SET))
        if rules.may_restore(own, everyone, secret.data):
            volume.restore(api, secret, own, everyone, data_dir)
            return None
    return _first_start(api, secret, own, trackers, directory, takes_backups)


def _first_start(
    api: KubernetesApi,
    secret: Secret,
    own: str,
    trackers: Sequence[str],
    directory: Path,
    takes_backups: bool,
) -> JoinToken | None:
    """Admit a tracker whose volume is empty and gets no restore. Return its join line, or None if
    it bootstraps the cluster. Raises :class:`Unavailable` while it must wait."""
    if rules.RESTORER in secret.data:
        raise Unavailable(rules.why_no_new_cluster(secret.data, takes_backups=takes_backups))
    if own == trackers[0] and not secret.data.get(decisions.LINE):
        trackers = scaling.wanted(trackers, api.replicas(scaling.STATEFUL_SET))
    step = decisions.first_start(own, trackers, secret.data)
    if step is FirstStart.BOOTSTRAP:
        if reason := rules.why_no_new_cluster(secret.data, takes_backups=takes_backups):
            raise Unavailable(reason)
        return None
    if step is FirstStart.JOIN:
        return _join_tracker(secret.data, own, directory)
    if step is FirstStart.NOTE_EMPTY:
        api.change(secret, {EMPTY + own: b"1"})
    if own != trackers[0]:
        raise Unavailable(f"waiting for a join token in the Secret {TRACKERS_SECRET}")
    others = ", ".join(decisions.not_known_empty(trackers, secret.data))
    raise Unavailable(
        f"waiting for {others} to start with an empty volume, or to send a join token"
    )


def _join_tracker(secret: Mapping[str, bytes], own: str, directory: Path) -> JoinToken:
    line = decisions.line_in(secret)
    if line is None:
        raise Unavailable(f"waiting for a valid join token in the Secret {TRACKERS_SECRET}")
    try:
        join_as_tracker(line, directory, own)
    except (Forbidden, Conflict) as error:
        why = _why_not_admitted(own, secret.get(decisions.MEMBERS))
        raise Unavailable(f"{why}. The cluster said: {error}. {rules.cure(secret)}") from error
    except (NoTracker, Unavailable) as error:
        raise Unavailable(f"{error}. {rules.cure(secret)}") from error
    return line


def _why_not_admitted(own: str, members: bytes | None) -> str:
    if members is not None and own.encode() not in members.split():
        return f"{own} is a new tracker, and waits for the leader's keeper to open a join token"
    return (
        f"the volume of {own} is empty, and the cluster does not admit it. If it has lost its "
        f"data, run 'p2p-cluster remove-node {own}' in another tracker's pod; it then joins by "
        f"itself"
    )


def admit_node(
    line: JoinToken, authorities: Collection[bytes], directory: Path, name: str
) -> Credentials:
    """Ensure that ``directory`` has a certificate of the join line's cluster. If it has a valid
    one, no tracker is contacted.

    ``authorities``: all that the cluster has had. Raises :class:`Forbidden` if the cluster refuses
    the key, :class:`Conflict` if another release owns it, and as :func:`join_cluster`.
    """
    with locked(directory):  # two releases may reach a new node at once
        return _admit_node(line, authorities, directory, name)


def _admit_node(
    line: JoinToken, authorities: Collection[bytes], directory: Path, name: str
) -> Credentials:
    found = Credentials.found(directory)
    if found is None:
        return join_cluster(line, directory, name)
    if owner := decisions.other_release(found.trackers(), line.trackers):
        raise Conflict(
            f"the agents' hostPath on this node belongs to the release in {owner}; nothing was "
            f"done. Give each release its own agents.hostPath. If that release is gone or has "
            f"moved, delete 'data' and 'home' in this directory on the node, and then this pod"
        )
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
