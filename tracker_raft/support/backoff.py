"""Exponential back-off. Pure: the caller counts its failures, adds jitter and waits."""

from __future__ import annotations

_DOUBLINGS_MAX = 64
"""The most times that a pause is doubled, which is beyond every limit in use. A count that grows
for weeks must not overflow a float."""


def backoff_s(retries: int, min_s: float, max_s: float) -> float:
    """The pause before the next attempt: ``min_s``, doubled ``retries`` times, at most ``max_s``.

    ``retries`` counts the pauses already taken since the last success, so the first one has 0.
    """
    return min(min_s * 2.0 ** min(max(retries, 0), _DOUBLINGS_MAX), max_s)
