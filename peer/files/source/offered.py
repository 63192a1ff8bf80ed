"""Lists what a user offers to publish, says what is left out, and refuses what is rarely meant."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator
from typing import Final

from peer.content.manifest import Kind
from peer.files.source import mistakes, protected
from peer.files.source.listing import Listing, walk
from peer.files.source.mistakes import IGNORE_FILE, MistypedExclusion
from peer.files.source.selection import Selection
from tracker_raft.errors import BadRequest, P2PError

ENVIRONMENTS_SHOWN_MAX: Final = 5

_log = logging.getLogger(__name__)


def list_path(
    path: str | os.PathLike[str],
    follow_links: bool,
    selection: Selection | None,
    errors: dict[str, P2PError] | None = None,
) -> Listing:
    """List ``path`` as :func:`~peer.files.source.listing.walk` does, and pass it to
    :func:`reviewed`."""
    return reviewed(walk(path, follow_links, selection, errors), errors)


def reviewed(found: Listing, errors: dict[str, P2PError] | None = None) -> Listing:
    """Log what ``found`` leaves out, and its likely mistakes. ``errors`` are those of its entries.

    Raises :class:`BadRequest` for a mistyped exclusion, for patterns on a single file, if the
    selection leaves nothing, and for credentials in a publication that happens once.
    """
    for place in found.incomplete:
        _log.warning("%s is an incomplete fetch; it is not shared", place)
    if (selection := found.selection) is None:
        return found
    for error in (errors or {}).values():
        if isinstance(error, MistypedExclusion):
            raise error
    if found.credentials and not selection.is_lasting:
        raise protected.refusal(found.top, found.credentials, selection)
    if found.protected:
        _log.warning("%s", protected.notice(found.top, found.protected, selection))
    found.warnings = [*warnings_of(found, selection)]
    for warning in found.warnings:
        _log.warning("warning: %s", warning)
    if not errors:
        _check_selected(found, selection)
    return found


def warnings_of(found: Listing, selection: Selection) -> Iterator[str]:
    """Yield a warning for each likely mistake in what is selected."""
    for pattern in mistakes.from_outside(found.top, selection.include):
        if pattern.is_wrong():
            yield str(pattern)
    shown = 0
    for path in sorted(found.environments - {""}):
        below = f"{path}/"
        if any(one.startswith(below) for one in found.files):
            yield (
                f"{found.top}/{path} is a virtual environment, and is among the files to publish. "
                f"{mistakes.cure(path)}"
            )
            shown += 1
            if shown == ENVIRONMENTS_SHOWN_MAX:
                return


def has_files(found: Listing) -> bool:
    """Return whether there is a file or a link, other than those that say what to leave out."""
    return bool(found.links) or mistakes.any_file(found.files)


def _check_selected(found: Listing, selection: Selection) -> None:
    if found.kind is Kind.FILE and selection.has_patterns:
        raise BadRequest(
            f"{found.top} is a single file; --include and --exclude select files of a directory"
        )
    if not has_files(found) and (found.left_out or selection.include):
        given = [f"--include {one!r}" for one in selection.include]
        given += [f"--exclude {one!r}" for one in selection.exclude]
        raise BadRequest(
            f"no file of {found.top} is left by {', '.join(given) or IGNORE_FILE}; nothing was "
            f"published. Check the patterns{f', also those of {IGNORE_FILE}' * bool(given)}"
        )
