"""The paths of placed names: relative symbolic links to the paths of their versions.

Rules
-----
* No name has an ``@``, and each dependable link has one. So ``a@stable`` and ``a/b@stable`` never
  collide, and no name leads into a version or into ``@versions``.
* A name without a tag is ``NAME@``. It is also ``NAME``, unless that is a directory of other names.
* A segment that is too long for a file name is cut, and gets ``@@`` and a hash.
"""

from __future__ import annotations

import hashlib
import os
import threading
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.content.manifest import parents_of
from tracker_raft.protocol.commands import parse_content_hex, split_reference

VERSIONS: Final = "@versions"
SEGMENT_BYTES_MAX: Final = 255
CUT_BYTES: Final = 160
"""What stays of a longer segment. That leaves room for the hash and the longest tag."""


def link_of(reference: str) -> str:
    """The dependable link of a name, below the directory. Raises :class:`BadRequest`. Pure."""
    *above, last = split_reference(reference)[0].split("/")
    return "/".join([*map(_fitted, above), _fitted(last, f"@{reference.partition('@')[2]}")])


def _fitted(segment: str, end: str = "") -> str:
    encoded = segment.encode()
    if len(encoded) + len(end) <= SEGMENT_BYTES_MAX:
        return segment + end
    digest = hashlib.sha256(encoded).hexdigest()[:24]
    return f"{encoded[:CUT_BYTES].decode(errors='ignore')}@@{digest}{end}"


def links_for(contents: Mapping[str, bytes], placed: Collection[str]) -> dict[str, bytes]:
    """All links to these ``contents``, which are by reference. ``placed``: all references, also
    those without a content yet. Pure."""
    directories = parents_of(map(link_of, placed))
    links = {link_of(reference): content for reference, content in contents.items()}
    short = {link[:-1]: content for link, content in links.items() if link.endswith("@")}
    return links | {link: content for link, content in short.items() if link not in directories}


def read_links(top: Path) -> dict[str, bytes]:
    """The links that exist, with their contents. Anything else in ``top`` is not ours."""
    found, pending = {}, [""]
    while pending:
        above = pending.pop()
        with os.scandir(_inside(top, above)) as entries:
            for entry in entries:
                link = above + os.fsencode(entry.name).decode(errors="surrogateescape")
                if entry.is_symlink():
                    target = Path(entry.path).readlink()
                    if target.parent.name == VERSIONS and (one := parse_content_hex(target.name)):
                        found[link] = one
                elif entry.is_dir() and link != VERSIONS:
                    pending.append(f"{link}/")
    return found


def write_links(top: Path, present: Mapping[str, bytes], wanted: Mapping[str, bytes]) -> None:
    """Turn the ``present`` links into the ``wanted`` ones. Each one
    switches in one step. Raises :class:`OSError`, after it has done all that it can."""
    for link in present.keys() - wanted.keys():
        _inside(top, link).unlink(missing_ok=True)
        for above in sorted(parents_of([link]) - parents_of(wanted), reverse=True):
            with suppress(OSError):  # somebody has put a file there
                _inside(top, above).rmdir()
    errors = []
    for link, content in wanted.items():
        if present.get(link) != content:
            try:
                _make_parents(top, link)
                target = f"{'../' * link.count('/')}{VERSIONS}/{content.hex()}"
                set_link(_inside(top, link), target)
            except OSError as error:
                errors.append(error)
    if errors:
        raise errors[0]


def _make_parents(top: Path, link: str) -> None:
    for above in sorted(parents_of([link])):
        place = _inside(top, above)
        if place.is_symlink() or not place.is_dir():
            place.mkdir()
            place.chmod(0o755)  # the top directory decides who may read


def _inside(top: Path, link: str) -> Path:
    """Names are UTF-8 on disk, whatever the locale is."""
    return top / os.fsdecode(link.encode(errors="surrogateescape"))


def set_link(link: Path, target: str) -> None:
    """Create or replace a symbolic link in one step. Raises :class:`OSError`."""
    new = link.with_name(f".@new.{threading.get_native_id()}")
    new.unlink(missing_ok=True)
    new.symlink_to(target)
    try:
        new.replace(link)
    except OSError:
        new.unlink()
        raise
