"""The identities of trackers on this machine. One process makes them all, so nobody has to join."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from tracker_raft.cluster.state import LAYOUT_NAME
from tracker_raft.errors import Damaged
from tracker_raft.identity import credentials, own_clusters
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.support.system.late_imports import LATE_IMPORT


def complete(data_dir: Path, nodes: Iterable[str]) -> None:
    """Give an identity to each of ``nodes`` that has none. If no node of the cluster has one, this
    makes new authorities. Raises :class:`LocalError` or :class:`Damaged`."""
    places = [data_dir / node / credentials.DIRECTORY for node in nodes]
    missing = [place for place in places if not credentials.are_in(place)]
    if not missing:
        return
    # Imported here: it is slow, and rarely needed.
    with LATE_IMPORT:
        from tracker_raft.identity.issuer import Issuer
    known = own_clusters.tracker_of(data_dir)
    issuer = Issuer.create() if known is None else Issuer.load(known)
    for place in missing:
        issuer.admit(place, place.parent.name)
    if known is not None:
        choose_trust(data_dir, Credentials(known).signer_trust)


def choose_trust(data_dir: Path, choice: SignerTrust | None) -> None:
    """Set whose signatures the trackers and the operator of the cluster in ``data_dir`` accept.
    None applies the trackers' current choice to all. Raises :class:`LocalError` or
    :class:`Damaged`."""
    tracker = own_clusters.tracker_of(data_dir)
    if tracker is None:
        return
    choice = choice or Credentials(tracker).signer_trust
    trackers = map(Credentials.found, data_dir.glob(f"*/{credentials.DIRECTORY}"))
    for own in filter(None, (*trackers, own_clusters.operator_of(data_dir))):
        with suppress(Damaged):
            if own.signer_trust is choice:
                continue
        own.keep_signer_trust(choice)


def change_trust(own: Credentials, choice: SignerTrust) -> None:
    """Set whose signatures the identity ``own`` accepts. For the operator of a local cluster, this
    changes the whole cluster."""
    data_dir = own.directory.parent
    if own.directory.name == credentials.DIRECTORY and (data_dir / LAYOUT_NAME).exists():
        choose_trust(data_dir, choice)
    else:
        own.keep_signer_trust(choice)
