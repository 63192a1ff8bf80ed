"""What the owner of an agent chooses about its S3 gateway. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from tracker_raft.config import Address
from tracker_raft.support.structs import dataclass

DEFAULT_BIND: Final = Address("127.0.0.1", 7182)
BUCKET: Final = "p2p"
REGION: Final = "us-east-1"


@dataclass(frozen=True, slots=True)
class S3Options:
    bind: Address = DEFAULT_BIND
    names: Sequence[str] = ()
    """Names of the cluster, with all below them, that every caller gets, not only this user."""


def environment(endpoint: str) -> dict[str, str]:
    """The variables that lead clients to a gateway. Without keys they would search for some."""
    return {
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_ACCESS_KEY_ID": "p2p",
        "AWS_SECRET_ACCESS_KEY": "unchecked",
        "AWS_REGION": REGION,
        "AWS_ALLOW_HTTP": "true",  # for Rust's object_store
        "AWS_EC2_METADATA_DISABLED": "true",
        "RUNAI_STREAMER_S3_USE_VIRTUAL_ADDRESSING": "0",
    }
