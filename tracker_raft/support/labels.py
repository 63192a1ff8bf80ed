"""Converts the labels of a host between a map and text such as ``gpu=h200,zone=a``. Pure.

Trackers also check the log with this module, so accepting other labels needs a new cluster version.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.support.checks import LABEL_BYTES_MAX, brief, check_text

HOST_LABEL: Final = "host"
"""The label that every agent has: the name of its host."""
LABELS_MAX: Final = 16
LABELS_CHARS_MAX: Final = 4_096
"""The greatest length of a text of labels. It has room for :data:`LABELS_MAX` long labels."""
HOST_CHARS_MAX: Final = 253
_LABEL_KEY: Final = r"[A-Za-z][A-Za-z0-9._/-]{0,62}"
# The log is checked with these, so they list characters and use no class of Unicode. The
# punctuation leaves out what looks like a pattern or a comparison, which selectors do not have.
_LABEL_VALUE: Final = (
    r"(?:[A-Za-z0-9]|[^\x00-\xa0])(?:[A-Za-z0-9 ._:/+()@&#'-]|[^\x00-\xa0])*(?<! )"
)
_HOST: Final = rf"[A-Za-z0-9][A-Za-z0-9._:-]{{0,{HOST_CHARS_MAX - 1}}}"


def parse_labels(text: str) -> dict[str, str]:
    """``gpu=h200,zone=a`` as a map, in the order of its keys. Raises :class:`BadRequest`."""
    if len(text) > LABELS_CHARS_MAX:
        raise BadRequest(f"labels of {len(text)} characters, limit {LABELS_CHARS_MAX}")
    labels: dict[str, str] = {}
    for part in text.split(",") if text else ():
        key, equals, value = part.strip(" ").partition("=")
        if not equals or not key or not value:
            raise BadRequest(f"label {brief(part)}, expected KEY=VALUE, such as gpu=h200")
        _check_label(key, value)
        if labels.setdefault(key, value) != value:
            raise BadRequest(f"label {key!r} has two values, {labels[key]!a} and {value!a}")
    if len(labels) > LABELS_MAX:
        raise BadRequest(f"{len(labels)} labels, limit {LABELS_MAX}")
    return dict(sorted(labels.items()))


def _check_label(key: str, value: str) -> None:
    if not re.fullmatch(_LABEL_KEY, key):
        raise BadRequest(
            f"label key {brief(key)}, expected up to 63 of A-Z, a-z, 0-9 and . _ / -, beginning "
            f"with a letter"
        )
    if "=" in value:
        raise BadRequest(f"label {key!r} has a second '='; write KEY=VALUE,KEY=VALUE")
    if key == HOST_LABEL:
        check_host(value)
    elif not re.fullmatch(_LABEL_VALUE, check_text(f"label {key!r}", value, LABEL_BYTES_MAX)):
        raise BadRequest(
            f"label {key!r} is {brief(value)}, expected a letter or digit, then also spaces and "
            f". _ : / + - ( ) @ & # '"
        )


def join_labels(labels: Mapping[str, str]) -> str:
    """The text of a map of labels. Raises :class:`BadRequest`."""
    text = ",".join(f"{key}={value}" for key, value in labels.items())
    found = parse_labels(text)
    if found != dict(labels):  # a value with a comma looks like two labels
        raise BadRequest(f"labels {brief(text)}, expected values without ',' and '='")
    return ",".join(f"{key}={value}" for key, value in found.items())


def check_host(value: object) -> str:
    if type(value) is not str or not re.fullmatch(_HOST, value):
        raise BadRequest(f"host is {brief(value)}, expected the name of a host")
    return value
