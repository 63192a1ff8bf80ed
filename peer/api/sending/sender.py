"""The call ``send``: it serves one path until its receivers have confirmed it."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Final

from peer.api.sending.label import VERSION_NAME, Label, identity_of
from peer.api.sending.offer import Doorman, Sending
from peer.api.sending.station import places_for, station
from peer.assembly import preloading
from peer.assembly.fetching_peer import parts_of
from peer.files.source import scan
from peer.files.source.hash_cache import stamps_of
from peer.files.source.offered import list_path
from peer.files.source.selection import Selection
from peer.transfer.announce.publishing import publish_one
from tracker_raft.config import MachineLimits
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.protocol.access import TOKEN_TTL_MAX_MS
from tracker_raft.protocol.fields import check_int
from tracker_raft.support.arguments import Rate, checked, in_bytes_s
from tracker_raft.support.system.native import stamps as stats
from tracker_raft.support.unused import must_enter

RECEIVERS_MAX: Final = MachineLimits().token_uses_max


@checked
@must_enter
def send(
    path: str | os.PathLike[str],
    *,
    to: int = 1,
    listen: str | None = None,
    include: str | Sequence[str] = (),
    exclude: str | Sequence[str] = (),
    follow_links: bool = False,
    up_bytes_s: Rate | None = None,
    progress: Callable[[int, int], object] | None = None,
    on_event: Callable[[str], object] | None = None,
) -> Iterator[Sending]:
    """Offer a file or directory to whoever has a token, while the ``with`` block runs.

    This needs no cluster, reads no settings, and leaves nothing behind. Give the token to the
    receiver, who calls :func:`receive`, and then call ``wait()``. There is no relay, so the
    receiver must be able to connect to this machine.

    Keys of a cluster, and the data of version control such as ``.git``, are left out. Credentials
    such as ``.env`` raise ``BadRequest``. To send such an entry, name it in ``include`` without
    wildcards.

    Args:
        path: The file or directory.
        to: How many may receive, up to 1,000. They also fetch from each other.
        listen: ``HOST``, ``PORT`` or ``HOST:PORT``. The port after it is used too. The default is
            the address of this machine's default route, with the first free ports from 7600.
        include: Take only the matching files of a directory. One pattern or a list, such as
            ``"*.json"``.
        exclude: Leave out the matching files, in addition to those that ``.p2pignore`` names.
        follow_links: Send the targets of symlinks instead of the symlinks.
        up_bytes_s: The upload limit, in bytes per second or as text such as ``"50M"``.
        progress: Receives the number of hashed bytes and the total.
        on_event: Receives a sentence, in another thread, when a receiver connects or ends.

    Returns:
        A context manager that gives a :class:`Sending`.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The files cannot be read, or the ports are in use.

    Example:
        >>> with peer.send("model.bin", listen="127.0.0.1") as sending:
        ...     peer.receive(sending.token, "received.bin")
        ...     sending.wait()
    """
    check_int("to", to, 1, RECEIVERS_MAX)
    places = places_for(listen)
    name = scan.share_name(path)
    if not name or name != name.encode(errors="replace").decode():
        raise BadRequest(f"{os.fspath(path)!a} has no name in UTF-8; rename it, or send a part")
    listing = list_path(path, follow_links, Selection(include, exclude))
    left_out = sorted(listing.protected)
    preloading.for_share()
    with station(places, in_bytes_s(up_bytes_s)) as (node, peer):
        scanned = scan.hashed_once(listing, progress)
        token = JoinToken.parse(node.invite(uses=to, valid_s=TOKEN_TTL_MAX_MS / 1000))
        sending = Sending(peer, token, to, Path(path), scanned.manifest.size, left_out)

        def withdrawn(reason: str) -> None:
            sending._end(LocalError(f"the files are no longer served: {reason}. Send them again"))

        source = identity_of(stamps_of(stats.status(listing.top)))
        meta = Label.fitting(name, left_out, source).to_meta()
        service = parts_of(peer).service
        publish_one(
            peer.client,
            service,
            VERSION_NAME,
            scanned,
            replace=False,
            on_withdrawn=withdrawn,
            meta=meta,
        )
        with closing(Doorman(sending, node, token, on_event or str)):
            yield sending
