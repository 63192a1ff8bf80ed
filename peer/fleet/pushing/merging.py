"""Decides what a job publishes, so that its tags end as if all jobs had run in turn. Pure.

A *job* is a push with a base. Its *references* are its tags, and its base if that can move. They
are given as tags here, and the empty one is the bare name. The commit guards all of them.

Rules
-----
* The job is applied to what its base names now. A base ``NAME@vN`` gives way to the highest of the
  job's tags that has gone past it.
* Under each reference, the job's paths must be as the job first saw them, or as it wants them. A
  retry counts from its first try. Once a try was published, only the second is allowed.
* Each tag must get what the job would make of that tag's own files, unless it is merely behind: an
  ancestor of the version on which the job builds. The files of another name count as the job's.
  ``--replace`` spares a tag that is where the first try saw it, or where a try has put it.
* ``--expect`` replaces one version on purpose, so the last two rules spare that version.
* If an undo has left the job's base at a withdrawn version, and another of its tags before that,
  the job builds on the version before. That needs a base which the job moves.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple, Protocol

import msgpack

from peer.content.manifest import Manifest
from peer.fleet.pushing.edits import Edits, Files, files_of, first_difference
from peer.fleet.pushing.request import PushRequest
from tracker_raft.errors import Conflict
from tracker_raft.fleet.protocol.jobs import Lineage
from tracker_raft.protocol.fields import split_reference
from tracker_raft.support.output.hints import quoted_command


class Named(NamedTuple):
    """What a reference names."""

    version: int
    content: bytes


NOTHING: Final = Named(0, b"")


class Versions(Protocol):
    """What the rules ask about the versions of the job's name."""

    lineage: Lineage

    def files(self, content: bytes) -> Files | None:
        """Return the files of a content, or None if it is no longer published."""

    def was_passed(self, tag: str, version: int) -> bool:
        """Whether the tag is merely behind, although the lineage is too old to show it."""


class FirstTry(NamedTuple):
    seen: Mapping[str, bytes]
    """The content that each reference had."""
    paths: bytes
    """The :meth:`~peer.fleet.pushing.edits.Edits.paths_hash` of its base."""
    published: Collection[str] = ()
    """Its references, if a try was published and not undone by the job."""
    result: bytes = b""
    """The content that a try has last published, if the trackers know it."""


class Plan(NamedTuple):
    manifest: Manifest
    behind: tuple[str, ...]
    """The tags that are merely behind by the lineage, which the commit checks again."""
    change: Edits
    """What the job does. The files of another name count as its own."""


class Merge:
    """The rules for one job. ``base`` is what its base named when it began."""

    def __init__(self, request: PushRequest, base: Named) -> None:
        self._request, self._base = request, base
        name, which = split_reference(request.base or "")
        self.is_own_name = name == request.name
        self._is_pinned = self.is_own_name and isinstance(which, int)
        self.followed = None if self._is_pinned or not self.is_own_name else str(which or "")
        """The base, if it is a reference of this name that can move."""
        followed = [] if self.followed is None else [self.followed]
        self.references = [*dict.fromkeys([*request.tags, *followed])]

    def reference(self, tag: str) -> str:
        return f"{self._request.name}@{tag}" if tag else self._request.name

    def identity(self, added: Manifest) -> bytes:
        """Return the hash by which the trackers recognise a retry, whose tags may be others."""
        request = self._request
        asked = request.base, sorted(request.remove), added.encode()
        return hashlib.sha256(msgpack.packb(asked)).digest()

    def seen(self, at_start: Mapping[str, Named]) -> dict[str, bytes]:
        """Return the content from which the job counts the changes under each reference."""
        return {
            tag: (self._base if self._is_past(named) else named).content
            for tag, named in at_start.items()
        }

    def _is_past(self, named: Named) -> bool:
        return self._is_pinned and named.version > self._base.version

    def source(self, now: Mapping[str, Named]) -> str | None:
        """Return the reference to whose version the job is applied, or None for the base itself."""
        if self.followed is not None or self._request.expect is not None:
            return self.followed
        return max(
            (tag for tag in now if self._is_past(now[tag])), key=now.__getitem__, default=None
        )

    def way_around(self, source: Named, now: Mapping[str, Named], lineage: Lineage) -> int:
        """Return the version to build on in place of a withdrawn ``source``, or 0."""
        is_moved = self.source(now) in ("", *self._request.tags)
        is_asked_for = not is_moved or self._request.expect is not None
        if is_asked_for or not any(0 < one.version < source.version for one in now.values()):
            return 0
        return dict(lineage.withdrawn).get(source.version, 0)

    def result(
        self,
        added: Manifest,
        source: tuple[Named, Manifest],
        now: Mapping[str, Named],
        first: FirstTry,
        versions: Versions,
    ) -> Plan:
        """Return what to publish. Raises :class:`Conflict`."""
        request, (named, manifest) = self._request, source
        edits = request.edits(added)
        first_tag = (*request.tags, "")[0]
        checked = {
            tag: one
            for tag, one in now.items()
            if request.expect is None or (tag != first_tag and one.version != request.expect)
        }
        base_saw = None if self.followed is None else first.seen[self.followed]
        for tag, one in checked.items():
            is_repeat = tag in first.published and (tag in request.tags or not tag)
            if is_repeat or one.content not in (first.seen[tag], base_saw):
                files = versions.files(one.content) or {}
                seen = None if is_repeat else _seen(edits, files, first, tag, versions)
                if (path := edits.clash(seen, files)) is not None:
                    was = "may have been" if seen is None and not is_repeat else "was"
                    raise self._overtaken(tag, one, f"{path!r} {was} changed in another way", first)
        try:
            result = edits.applied(manifest)
        except Conflict as error:
            raise self._overtaken(self.source(now) or "", named, str(error), first) from None
        whole = edits if self.is_own_name else request.edits(result)
        behind = []
        for tag, one in checked.items():
            if one == NOTHING or one.content == named.content or tag not in request.tags:
                continue
            if tag in versions.lineage.behind or one.version in versions.lineage.versions:
                behind.append(tag)
                continue
            is_unmoved = one.content in (first.seen[tag], first.result)
            if request.replace and is_unmoved:
                continue
            own = whole.after(versions.files(one.content) or {})
            path = first_difference(own, files_of(result))
            if path is not None and not versions.was_passed(tag, one.version):
                raise self._diverged(tag, one, named, path, versions.lineage, is_unmoved=is_unmoved)
        return Plan(result, tuple(behind), whole)

    def _overtaken(self, tag: str, named: Named, what: str, first: FirstTry) -> Conflict:
        base = f"--base {self.reference(tag)} " * self._is_pinned
        since = f"v{self._base.version}" if base else "the first try of this push began"
        since = "a try of this push was published" if first.published else since
        return Conflict(
            f"{self.reference(tag)} is at v{named.version} now, and {what} since {since}; nothing "
            f"was published. To replace that on purpose, push with {base}--anew"
        )

    def _diverged(
        self,
        tag: str,
        named: Named,
        source: Named,
        path: str,
        lineage: Lineage,
        *,
        is_unmoved: bool,
    ) -> Conflict:
        reference, base, move = self.reference(tag), self._request.base, ""
        if self.is_own_name:
            base = f"{self._request.name}@v{source.version}"
            why = "If that tag is only behind"
            if named.version in lineage.recorded:  # the trackers know that it is not
                why = "To move that tag anyway, and lose what only it has"
            move = f"{why}, first run {quoted_command('tag', base, tag)}. "
        if self.followed and named.version < source.version:
            back = quoted_command("tag", f"{self._request.name}@v{named.version}", self.followed)
            move = (
                f"If that tag was rolled back, {back} does the same for {self._request.base}, "
                f"which then loses the files of all later pushes. {move}"
            )
        if self.is_own_name and source.version in dict(lineage.withdrawn):
            move = f"The release of v{source.version} has failed, and was undone. "
        drop = "To drop them, now and in later runs, add --replace"
        if self._is_past(named):
            drop = f"To drop them, push with --base {base} --replace"
        elif not is_unmoved:
            drop = "They came after this push's first try; to drop them, push with --replace --anew"
        return Conflict(
            f"{reference} is at v{named.version}, and building on {base} would also change "
            f"{path!r} there, which this push does not name; nothing was published. {move}To add "
            f"to its own files, push to it alone, with --base {reference}. {drop}"
        )


def _seen(edits: Edits, now: Files, first: FirstTry, tag: str, versions: Versions) -> Files | None:
    """Return files that are as the first try saw them at the job's paths, or None if that is not
    known, because retention has dropped that version."""
    if (files := versions.files(first.seen[tag])) is not None:
        return files
    return next((one for one in (now, {}) if edits.paths_hash(one) == first.paths), None)
