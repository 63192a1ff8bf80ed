"""The paths of placed names: relative symbolic links to the paths of their versions.

Rules
-----
* No name has an ``@``, and each dependable link has one. So ``a@stable`` and ``a/b@stable`` never
  collide, and no name leads into a version or into ``@versions``.
* A name without a tag is ``NAME@``. It is also ``NAME``, unless that is a directory of other names.
* A segment that is too long for a file name is cut, and gets ``@@`` and a hash.
* A new link may need a block, and renaming a spare one over the old link needs none.
"""

from __future__ import annotations

import errno
import hashlib
import stat
from collections.abc import Collection
from functools import lru_cache
from pathlib import Path
from typing import Final

from peer.content.manifest import parents_of
from peer.fleet.store.disk import BESIDE, Disk, Link
from peer.fleet.store.local.trees import inside, text_of
from tracker_raft.protocol.fields import parse_content_hex, split_reference

VERSIONS: Final = "@versions"
SEGMENT_BYTES_MAX: Final = 255
CUT_BYTES: Final = 160
"""The bytes that are kept of a name's segment that is too long for a file name. That leaves room
for the hash and the longest tag."""


@lru_cache(maxsize=2048)  # each pass of the agent asks for every placed name
def link_of(reference: str) -> str:
    """Return the relative path of the link for ``reference``, in the form with ``@`` that collides
    with no other name. Raises :class:`BadRequest`."""
    *above, last = split_reference(reference)[0].split("/")
    return "/".join([*map(_fitted, above), _fitted(last, f"@{reference.partition('@')[2]}")])


def _fitted(segment: str, end: str = "") -> str:
    encoded = segment.encode()
    if len(encoded) + len(end) <= SEGMENT_BYTES_MAX:
        return segment + end
    digest = hashlib.sha256(encoded).hexdigest()[:24]
    return f"{encoded[:CUT_BYTES].decode(errors='ignore')}@@{digest}{end}"


class Links:
    """The symbolic links of placed names in ``top``, each named as by :func:`link_of`. Only one
    thread may use them at a time. The methods raise :class:`OSError`."""

    def __init__(self, top: Path, disk: Disk) -> None:
        self._top, self._disk = top, disk

    def all(self) -> dict[str, bytes]:
        """The links that exist, with their contents. Anything else in ``top`` is not ours."""
        found, pending = {}, [""]
        while pending:
            above = pending.pop()
            for entry in self._disk.entries(inside(self._top, above)):
                link = above + text_of(entry.name)
                if entry.is_dir(follow_symlinks=False) and link != VERSIONS:
                    pending.append(f"{link}/")
                elif not entry.name.startswith(BESIDE) and (content := self.get(link)):
                    found[link] = content
        return {link: content for link, content in found.items() if f"{link}@" not in found}

    def get(self, link: str) -> bytes | None:
        """Return the id of the content that ``link`` leads to, or None."""
        if not stat.S_ISLNK(self._mode(link)):
            return None
        target = self._disk.read_link(inside(self._top, link))
        content = parse_content_hex(target.rpartition("/")[2])
        return content if content is not None and target == _target(link, content) else None

    def leads_to(self, link: str, content: bytes) -> bool:
        """Return whether ``link`` leads to ``content``, and its short form without ``@`` does
        too."""
        return all(self.get(one) == content for one in self._forms(link))

    def set(self, link: str, content: bytes) -> None:
        """Point ``link`` at ``content`` atomically. The change survives a power cut once this
        returns."""
        directories = sorted(parents_of([link]))
        for above in directories:
            self._make_directory(above)
        if stat.S_ISDIR(self._mode(link)):  # somebody has put a copy in its place
            self._disk.remove(inside(self._top, link))
        for one in self._forms(link):
            if self.get(one) != content:
                self._disk.replace(inside(self._top, one), Link(_target(one, content)), sync=False)
        for above in ("", *directories):
            self._disk.sync(inside(self._top, above))

    def keep_spares(self, link: str, contents: Collection[bytes], spares: Path) -> None:
        """Keep ready-made links to exactly these ``contents`` in the directory ``spares``, for
        switching on a full disk. That directory is on the same mount, and the caller syncs it."""
        forms = range(2 if link.endswith("@") else 1)
        wanted = {_spare(content, number): content for content in contents for number in forms}
        found = [one for one in self._disk.names(spares) if parse_content_hex(one.split(".")[0])]
        for name in found:
            if name not in wanted:
                self._disk.unlink(spares / name)
        for name, content in wanted.items():
            if name not in found:
                self._disk.symlink(_target(link, content), spares / name)

    def use_spares(self, link: str, content: bytes, spares: Path) -> None:
        """Switch an existing link by renaming a spare one from :meth:`keep_spares` over it.
        :meth:`set` must follow: it does what is left, and syncs."""
        for number, one in enumerate(self._forms(link)):
            spare = spares / _spare(content, number)
            if self.get(one) not in (None, content) and self._disk.exists(spare):
                self._disk.rename(spare, inside(self._top, one))

    def remove(self, link: str) -> None:
        """Remove ``link`` and the directories that become empty. If such a directory was in the way
        of another name's short link, that link is created."""
        for one in reversed(self._forms(link)):
            if self.get(one) is not None:
                self._disk.unlink(inside(self._top, one))
        for above in sorted(parents_of([link]), reverse=True):
            if stat.S_ISDIR(self._mode(above)):
                try:
                    self._disk.rmdir(inside(self._top, above))
                except OSError as error:
                    if error.errno in (errno.ENOTEMPTY, errno.EEXIST):
                        return
                    raise
            if (content := self.get(f"{above}@")) is not None:
                self.set(f"{above}@", content)

    def _forms(self, link: str) -> list[str]:
        has_short = link.endswith("@") and not stat.S_ISDIR(self._mode(link[:-1]))
        return [link, link[:-1]] if has_short else [link]

    def _make_directory(self, above: str) -> None:
        place, mode = inside(self._top, above), self._mode(above)
        if not stat.S_ISDIR(mode):
            if self.get(above) is not None:  # the short link of another name
                self._disk.unlink(place)
            self._disk.mkdir(place)
        if mode & 0o755 != 0o755 or not stat.S_ISDIR(mode):
            self._disk.chmod(place, 0o755)  # the top directory decides who may read

    def _mode(self, link: str) -> int:
        """Return the file mode of ``link``, or 0 if it does not exist."""
        try:
            return self._disk.stat(inside(self._top, link)).st_mode
        except FileNotFoundError, NotADirectoryError:
            return 0


def _spare(content: bytes, number: int) -> str:
    return f"{content.hex()}.{number}"


def _target(link: str, content: bytes) -> str:
    return f"{'../' * link.count('/')}{VERSIONS}/{content.hex()}"
