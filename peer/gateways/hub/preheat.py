"""Lists the files of a repository that is placed on this host (``place hf://ORG/NAME``)."""

from __future__ import annotations

from functools import partial
from typing import Final

from peer.assembly.fetching_peer import parts_of
from peer.gateways.hub.listing import HubFile, HubRefusal, Repo
from peer.gateways.hub.upstream import Hub
from peer.gateways.pull_through.blob import Blob
from peer.gateways.pull_through.preheat import BlobLister
from peer.origins.credentials import hub_credentials
from peer.origins.hub import HubPath
from peer.origins.opening import is_listed
from peer.origins.urls import encoded_url
from peer.peer import Peer
from tracker_raft.origins.protocol.placed_repos import repo_url

FOLLOW_S: Final = 600.0
"""The seconds between two checks of which commit a placed branch points to."""


def placed_repositories(hub: Hub, peer: Peer) -> BlobLister:
    return BlobLister(partial(_files, hub, peer), FOLLOW_S)


def _files(hub: Hub, peer: Peer, name: str) -> list[Blob]:
    """Return the non-empty files of the placed repository ``name``, as blobs to fetch."""
    url = repo_url(name)
    at = HubPath.parse(url)
    # As for any origin: a publisher must not spend a token that its owner has not listed.
    is_allowed = is_listed(encoded_url(url), parts_of(peer).settings.origins)
    authorization = hub_credentials().get("Authorization", "") if is_allowed else ""
    try:
        revision = hub.revision(Repo(at.kind, at.repository), at.revision, authorization)
        rows = hub.tree(revision).below("", recursive=True) or ()
        files = [
            hub.file(revision, row["path"]) if revision.is_restricted else HubFile.of_row(row)
            for row in rows
            if row["type"] == "file" and at.has(row["path"])
        ]
    except HubRefusal as error:
        if error.status not in (401, 403) or is_allowed:
            raise
        hint = "To use the agent's token, list it in the setting 'origins'"
        raise HubRefusal(f"{error.message.rstrip('.')}. {hint}", error.status) from None
    if not files:
        raise revision.lacks(at.path)
    return [hub.blob(revision, file) for file in files if file.size]
