"""The refusal of tags that begin with a digit or have capitals, before cluster version 5. Pure."""

from __future__ import annotations

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import is_wide_tag
from tracker_raft.protocol.operation import Operation, names_written
from tracker_raft.versions import SOFTWARE_SINCE, WIDE_TAGS_SINCE


def refuse_logged_tags(operation: Operation, version: int) -> None:
    """Refuse a wide tag in the log of a cluster whose ``version`` is too old for it. Raises the
    :class:`BadRequest` that older replicas have recorded."""
    in_names = (name.partition("@")[2] for name in names_written(operation))
    if tag := next(filter(is_wide_tag, (getattr(operation, "tag", ""), *in_names)), None):
        raise BadRequest(
            f"the cluster is at version {version}, and tags such as {tag!r} need cluster version "
            f"{WIDE_TAGS_SINCE}; it rises when all trackers run release "
            f"{SOFTWARE_SINCE[WIDE_TAGS_SINCE]} or later. Until then a tag begins with a letter "
            f"and has no capitals. Nothing was done"
        )
