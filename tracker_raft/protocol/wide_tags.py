"""Wide tags: those that begin with a digit or have capitals. Pure.

Releases before 0.4.0 cannot decode them. So the log has none before cluster version 5, and a client
that does not name :data:`FEATURE` in its hello gets replies without them.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from tracker_raft.errors import BadRequest, Unsupported
from tracker_raft.protocol.fields import is_wide_tag
from tracker_raft.protocol.operation import Operation, names_written
from tracker_raft.versions import SOFTWARE_SINCE, WIDE_TAGS_SINCE

FEATURE: Final = "wide_tags"


def check_tags_allowed(operation: Operation, version: int) -> None:
    """Raise :class:`Unsupported` if a write has a tag with capitals or a leading digit, and a
    cluster at ``version`` is too old for such tags."""
    if version >= WIDE_TAGS_SINCE:
        return
    if tag := _wide_tag_of(operation):
        raise _too_early(f"the cluster is at version {version}", tag)


@contextmanager
def explaining_older_trackers(operation: Operation) -> Iterator[None]:
    """Turn an older tracker's refusal of a tag with capitals or a leading digit into an error that
    says to upgrade. That tracker only calls the tag malformed."""
    try:
        yield
    except BadRequest as error:
        if error.message.startswith("tag is ") and (tag := _wide_tag_of(operation)):
            raise _too_early("a tracker runs an older release", tag) from None
        raise


def _wide_tag_of(operation: Operation) -> str | None:
    in_names = (name.partition("@")[2] for name in names_written(operation))
    return next(filter(is_wide_tag, (getattr(operation, "tag", ""), *in_names)), None)


def _too_early(cause: str, tag: str) -> Unsupported:
    return Unsupported(
        f"{cause}, and tags such as {tag!r} need cluster version {WIDE_TAGS_SINCE}; it rises when "
        f"all trackers run release {SOFTWARE_SINCE[WIDE_TAGS_SINCE]} or later. Until then a tag "
        f"begins with a letter and has no capitals. Nothing was done"
    )


def refuse_logged_tags(operation: Operation, version: int) -> None:
    """Refuse a wide tag in the log of a cluster whose ``version`` is too old for it. Raises the
    :class:`BadRequest` that older replicas record."""
    if tag := _wide_tag_of(operation):
        raise BadRequest(_too_early(f"the cluster is at version {version}", tag).message)


def may_have_wide_tags(packed: bytes) -> bool:
    """Return whether a packed reply may have tags that older clients cannot read. This only
    searches for the keys that :func:`for_older_client` looks at, so it is quick."""
    return b"\xa4tags" in packed or b"\xabassignments" in packed


def for_older_client(value: Any) -> Any:
    """Return a decoded reply without the tags that releases before 0.4.0 cannot read. A placement
    of such a tag is assigned as the version that it refers to."""
    if isinstance(value, (tuple, list)):
        return [*map(for_older_client, value)]
    if not isinstance(value, dict):
        return value
    if isinstance(value.get("content"), bytes) and isinstance(value.get("tags"), dict):
        tags = {tag: at for tag, at in value["tags"].items() if not is_wide_tag(tag)}
        return {**value, "tags": tags}
    if isinstance(value.get("assignments"), (tuple, list)):
        by_name = {one["name"]: one for one in map(_by_version, value["assignments"])}
        return {**value, "assignments": [*by_name.values()]}
    return {key: for_older_client(one) for key, one in value.items()}


def _by_version(assignment: dict[str, Any]) -> dict[str, Any]:
    name, _, tag = assignment["name"].partition("@")
    if not is_wide_tag(tag):
        return assignment
    file = {key: one for key, one in assignment["file"].items() if key != "pointer"}
    return {"name": f"{name}@v{file['version']}", "file": file}
