"""The rule for "the same file" at an origin, which readers and ``publish`` share. Pure.

* A hash decides, whatever the address, once the bytes have matched it.
* Without one, all other evidence must agree: the size, the version, the time, and the address to
  which a redirect leads (:mod:`.redirects`).
* A difference causes a new read. A hash in a header and a time beside a version are only *hints*,
  which may be wrong for good. So the last read does without them.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime

from peer.origins.files import Clock, OriginFile


def common_evidence(file: OriginFile) -> str:
    """Return what every host sees alike of an unchanged file that has no hash."""
    time = f"\0{file.modified_s}" if file.modified_s and file.clock is Clock.STORE else ""
    return f"{file.version}{file.target_part}{time}"


def own_evidence(file: OriginFile) -> str:
    """Return the rest of the evidence, which may differ between the servers of one URL."""
    time = f"\0{file.modified_s}" if file.modified_s and file.clock is Clock.SERVER else ""
    return "" if file.digest else f"{time}{file.stated.hex()}"


def identity(url: str, file: OriginFile) -> str:
    """Return a text that two listings of a pinned file share only if it is the same file."""
    evidence = file.digest.hex() or f"{url}\0{common_evidence(file)}\0{own_evidence(file)}"
    return f"{file.path}\0{file.size}\0{file.executable}\0{evidence}"


def has_changed(file: OriginFile, now: OriginFile) -> bool:
    """Return whether a reply, which describes its file as ``now``, is not of the listed one."""
    if now.size != file.size:
        return True
    if file.has_piece_hashes:
        return False
    if file.digest:
        return bool(file.stated) and now.stated not in (b"", file.stated)
    # Listings and replies round a time differently, and mirrors get one file at different times.
    is_later = now.modified_s >= max(math.ceil(file.modified_s) + 1, file.listed_s)
    is_other = file.version.strip('"') != now.version.strip('"')
    return bool(file.version) and (is_other or (is_later and file.modified_s > 0))


def without_stated(files: Sequence[OriginFile]) -> list[OriginFile]:
    """Return ``files`` so that the hashes in their headers are evidence, but decide nothing."""
    return [replace(one, sha256=b"", git_blob=b"") if one.stated else one for one in files]


def without_hints(files: Sequence[OriginFile]) -> list[OriginFile]:
    """Return ``files`` as the last read sees them, and as releases up to 0.8.0 do."""
    return [replace(one, modified_s=0, stated=b"") for one in without_stated(files)]


def seconds_of(time: object) -> float:
    """Return the Unix time of a date in any form that origins use, or 0 if it is none."""
    if isinstance(text := time, str):
        for parse in (datetime.fromisoformat, parsedate_to_datetime):
            with suppress(ValueError, OverflowError):
                time = parse(text)
    if isinstance(time, datetime):
        return time.replace(tzinfo=time.tzinfo or UTC).timestamp()
    return float(time) if isinstance(time, int | float) and math.isfinite(time) else 0
