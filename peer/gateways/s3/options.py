"""The options of an agent's S3 gateway. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from tracker_raft.config import Address

DEFAULT_BIND: Final = Address("127.0.0.1", 7182)
BUCKET: Final = "p2p"
REGION: Final = "us-east-1"


class S3Options(Struct, frozen=True):
    bind: Address = DEFAULT_BIND
    names: Sequence[str] = ()
    """The prefixes of the cluster's names that every caller may read, not only the agent's user."""


def environment(endpoint: str) -> dict[str, str]:
    """Return the environment variables that point S3 clients at a gateway. They include dummy keys,
    because clients would otherwise search for some."""
    return {
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_ACCESS_KEY_ID": "p2p",
        "AWS_SECRET_ACCESS_KEY": "unchecked",
        "AWS_REGION": REGION,
        "AWS_ALLOW_HTTP": "true",  # for Rust's object_store
        "AWS_EC2_METADATA_DISABLED": "true",
        "RUNAI_STREAMER_S3_USE_VIRTUAL_ADDRESSING": "0",
    }
