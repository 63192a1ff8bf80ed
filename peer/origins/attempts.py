"""Reads an origin anew when it has changed during a read by one machine."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from peer.origins.files import (
    AddressLost,
    CannotResume,
    Clock,
    OriginChanged,
    OriginFile,
    from_one_reply,
)
from peer.origins.sameness import without_stated
from peer.origins.whole import WrongDigest

Files = Sequence[OriginFile]
READS_MAX: Final = 4

_log = logging.getLogger(__name__)


def despite_changes[T](
    read: Callable[[Files, Files], T], files: Files, list_again: Callable[[], Files]
) -> T:
    """Return the result of the first ``read`` that no change disturbs, or raise the last error.

    ``read`` gets the files as they are to be read, and the listing that their bytes then confirm.
    """
    disproved, in_one_reply = set[bytes](), False
    for left in reversed(range(READS_MAX)):
        if any(one.stated in disproved for one in files):
            files = without_stated(files)
        files = from_one_reply(files) if in_one_reply else files
        wanted = files if left else [replace(one, modified_s=0) for one in files]
        try:
            return read(wanted, files)
        except WrongDigest:
            stated = {one.stated for one in files if one.stated and one.digest}
            if not (stated and left):
                raise
            disproved |= stated
            _log.warning("the file lacks the hash that its server states; reading it without that")
        except (OriginChanged, CannotResume) as error:
            if not left:
                raise
            is_on_the_web = all(one.clock is Clock.SERVER for one in files)
            in_one_reply |= isinstance(error, AddressLost) or (left == 1 and is_on_the_web)
            _log.warning("the read starts over: %s", error)
        files = list_again()
    raise AssertionError("the last read returns or raises")
