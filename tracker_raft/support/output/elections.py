"""The reason of an election in plain words. Pure.

Trackers of all releases send a short form, which JSON output keeps.
"""

from __future__ import annotations

from typing import Final

ENDINGS: Final = {
    "alone": "it was the only tracker",
    "no leader was known": "the cluster had no leader",
    " is gone (refused)": " is gone",
    " is gone (other run)": " is gone (it restarted)",
}


def because(reason: str | None) -> str:
    """Return the reason of an election as the end of a sentence, such as ``, because it was the
    only tracker``. The text is empty without a reason."""
    if not reason:
        return ""
    for short, plain in ENDINGS.items():
        if reason.endswith(short) and (reason == short or short.startswith(" ")):
            reason = reason.removesuffix(short) + plain
    reason = reason.replace(" silent for ", " was silent for ")
    return f", because {reason.replace('leadership transferred', 'leadership was transferred')}"
