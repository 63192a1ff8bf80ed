"""Origins: names that are bound to a URL, and the peers that read the files there together."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from tracker_raft.client.calls.decode import bytes_of, count_of, flag_of, read_reply
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.results import OriginState, OriginUpdate, PartClaim
from tracker_raft.client.transport.call import Reply
from tracker_raft.protocol import commands
from tracker_raft.protocol.commands import Level, check_name, content_bytes
from tracker_raft.protocol.fields import CONTENT_ID_BYTES
from tracker_raft.protocol.hashed_files import hashed_name
from tracker_raft.protocol.origins import READERS
from tracker_raft.values import digest_of

PAGE = 500


class OriginCalls:
    """The methods of :class:`~tracker_raft.client.TrackerClient` for origins."""

    call: Callable[..., Reply]

    def bind_origin(
        self,
        name: str,
        url: str,
        *,
        sha256: str | bytes | None = None,
        readers: int = READERS,
        bytes_s: int = 0,
        deadline_s: float | None = None,
    ) -> bool:
        """Bind ``name`` to the files at ``url``. The first peers that fetch the name read them,
        each byte once, and publish it. Returns False if it was bound so already.

        ``sha256``: of the file there, in hexadecimal digits or bytes; None: not known.
        ``readers``: parts that all peers together read at a time. ``bytes_s``: how fast all of them
        together read; 0: no limit. Raises :class:`BadRequest` for a URL with credentials, and
        :class:`Conflict` if the name is published, or bound to something else.
        """
        sha256 = digest_of(sha256) if isinstance(sha256, str) else sha256
        digest = b"" if sha256 is None else content_bytes(sha256)
        operation = commands.BindOrigin(name, url, digest, readers, bytes_s)
        commands.parse(operation.to_wire())  # credentials are not even sent
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, lambda body: flag_of(body, "created"))

    def unbind_origin(self, name: str, *, deadline_s: float | None = None) -> None:
        """Forget the origin of a name that is not published. Raises :class:`NotFound`."""
        self.call(commands.UnbindOrigin(name), deadline_s=deadline_s)

    def origins(
        self, prefix: str = "", *, level: Level | None = None, deadline_s: float | None = None
    ) -> Iterator[OriginState]:
        """The names that are bound and not published. ``deadline_s`` applies to each page."""
        call = partial(self.call, level=level, deadline_s=deadline_s)
        make = partial(commands.Origins, prefix, limit=PAGE)
        for _, page in pages(call, make, "origins", _state_of, lambda one: (one.name,)):
            yield from page

    # -- for peers --------------------------------------------------------------------------------

    def bind_hash(self, digest: bytes, size: int, *, deadline_s: float | None = None) -> str:
        """Bind a file that peers know by its hash, and return its name. A reader may do that."""
        self.call(commands.BindHash(digest, size), deadline_s=deadline_s)
        return hashed_name(digest, size)

    def origin(
        self,
        name: str,
        after: int = 0,
        *,
        level: Level | None = None,
        deadline_s: float | None = None,
    ) -> OriginUpdate:
        """The origin of a name, and which pieces were read after revision ``after``. Raises
        :class:`NotFound` if the name has none, or is published."""
        operation = commands.ReadOrigin(name, after)
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return read_reply(operation, reply, _update_of)

    def claim_part(
        self,
        name: str,
        peer: str,
        *,
        draft: bytes = b"",
        lost: int = 0,
        deadline_s: float | None = None,
    ) -> PartClaim | None:
        """Claim the next part to read; None: there is none now, or the files are not those of
        ``draft`` any more. Without ``draft``: claim the description. ``lost``: read this part
        again, because no peer has all of it any more."""
        operation = commands.ClaimPart(name, peer, draft, lost)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, _claim_of)

    def describe_origin(
        self,
        name: str,
        peer: str,
        fence: int,
        *,
        draft: bytes,
        manifest_bytes: int,
        size: int,
        pieces: int,
        part_pieces: int,
        in_order: bool = False,
        deadline_s: float | None = None,
    ) -> None:
        """Say what is at the origin, with a claim of part 0. Raises :class:`Conflict` if the claim
        is over."""
        numbers = manifest_bytes, size, pieces, part_pieces
        operation = commands.DescribeOrigin(name, peer, fence, draft, *numbers, in_order)
        self.call(operation, deadline_s=deadline_s)

    def report_part(
        self,
        name: str,
        peer: str,
        claim: PartClaim,
        hashes: bytes = b"",
        *,
        deadline_s: float | None = None,
    ) -> PartClaim:
        """Report the hashes of the next pieces of the part, and renew the claim. Returns the claim
        for the next report. Raises :class:`Conflict` if it is over."""
        part, fence, done = claim.part, claim.fence, claim.done
        operation = commands.ReportPart(name, peer, part, fence, done, hashes)
        reply = self.call(operation, deadline_s=deadline_s)
        done += len(hashes) // CONTENT_ID_BYTES
        return read_reply(operation, reply, lambda body: _terms_of(part, fence, done, body))

    def release_part(
        self,
        name: str,
        peer: str,
        claim: PartClaim,
        *,
        reason: str = "",
        changed: bool = False,
        deadline_s: float | None = None,
    ) -> None:
        """Give a part back. ``reason``: why it was not read. ``changed``: the files at the origin
        are others than before, so that everything must be read anew."""
        operation = commands.ReleasePart(name, peer, claim.part, claim.fence, reason, changed)
        self.call(operation, deadline_s=deadline_s)


def _state_of(row: dict[str, Any]) -> OriginState:
    counts = "readers", "bytes_s", "manifest_bytes", "size", "pieces", "part_pieces", "known"
    return OriginState(
        check_name(row["name"]),
        "" if row["url"] == "" else commands.check_url(row["url"]),
        bytes_of(row, "sha256"),
        str(row["reason"]),
        bytes_of(row, "draft"),
        in_order=flag_of(row, "in_order"),
        **{key: count_of(row, key) for key in counts},
    )


def _update_of(body: dict[str, Any]) -> OriginUpdate:
    parts = []
    for part, hashes in body["parts"]:
        whole = len(hashes) // CONTENT_ID_BYTES * CONTENT_ID_BYTES
        parts.append((commands.check_int("part", part, 1, 1 << 20), bytes(hashes)[:whole]))
    revision, is_free = count_of(body, "revision"), flag_of(body, "free")
    peers = count_of(body, "peers")
    return OriginUpdate(_state_of(body["origin"]), tuple(parts), revision, is_free, peers)


def _claim_of(body: dict[str, Any]) -> PartClaim | None:
    fence = count_of(body, "fence")
    if not fence:
        return None
    return _terms_of(count_of(body, "part"), fence, count_of(body, "done"), body)


def _terms_of(part: int, fence: int, done: int, body: dict[str, Any]) -> PartClaim:
    lease_s, bytes_s = count_of(body, "lease_ms") / 1000, count_of(body, "bytes_s")
    return PartClaim(part, fence, lease_s, bytes_s, done)
