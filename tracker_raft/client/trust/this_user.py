"""Joins a cluster as this user, so that all commands and programs of the user find it."""

from __future__ import annotations

import os
from pathlib import Path

from tracker_raft.client.trust.joining import (
    Joined,
    ensure_joined,
    follow_line,
    join_instead,
    restore_key,
)
from tracker_raft.config import ID_RULE, NODE_ID
from tracker_raft.errors import BadRequest, Conflict, LocalError
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.own_clusters import own_name
from tracker_raft.settings import joined_identity, record_joined
from tracker_raft.support.arguments import checked
from tracker_raft.support.system.own_files import if_unwritable
from tracker_raft.support.system.user_dirs import NO_HOME


@checked
def join(line: str, *, name: str | None = None, replace: bool = False) -> Credentials:
    """Join a cluster with a token from ``invite``, as ``p2p-cluster join`` does.

    This stores a key and a certificate in the user's configuration directory. Clients, peers and
    commands of this user then find the cluster by themselves. Joining the same cluster again does
    not use the token, and only renews an invalid certificate, so a program may call this at every
    start. Under asyncio, call it in a thread.

    Args:
        line: The join token. It may be quoted or wrapped, as after pasting.
        name: Your name in the cluster. None means user and host. A name in the token wins.
        replace: Replace this user's certificate: for another cluster or role, after a
            revocation, or for a cluster that was founded again.

    Returns:
        The user's :class:`Credentials`.

    Raises:
        BadRequest: The token or the name is invalid.
        Forbidden: The token is used up, has expired, or is for a tracker.
        Conflict: This user has joined another cluster, and ``replace`` is not set.
        NoTracker: No tracker of the token answers.
        LocalError: The certificate cannot be stored.

    Example:
        >>> me = join(token, name="ann")
    """
    if name is not None and not NODE_ID.fullmatch(name):
        raise BadRequest(f"name {name!r}: expected {ID_RULE}")
    try:
        return join_as_user(JoinToken.parse(line), name, replace)[0]
    except Conflict as error:
        raise Conflict(error.message.replace("add --replace", "pass replace=True")) from None


def join_as_user(line: JoinToken, name: str | None, replace: bool) -> tuple[Credentials, Joined]:
    """Do the work of :func:`join`, and also return what was done."""
    place = joined_identity()
    if place is None:
        raise LocalError(f"{NO_HOME}; nothing was done")
    name = own_name() if name is None else name
    restored = None if replace else _restored(line)
    with if_unwritable("set XDG_CONFIG_HOME to a writable directory, also for later commands"):
        if replace:
            joined, how = join_instead(line, place, name)
        else:
            joined, how = restored or ensure_joined(line, place, name)
    if how is Joined.ALREADY and follow_line(line, joined):
        how = Joined.MOVED
    record_joined()
    return joined, how


def _restored(line: JoinToken) -> tuple[Credentials, Joined] | None:
    """Restore the identity in ``P2P_IDENTITY`` if it is not valid, as its commands advise."""
    named = os.environ.get("P2P_IDENTITY")
    given = Credentials.found(Path(named).expanduser()) if named else None
    if given is None or given.is_valid() or not given.is_of(line.authority):
        return None
    return None if (how := restore_key(line, given)) is None else (given, how)
