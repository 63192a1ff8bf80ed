"""What an agent keeps, fetches next and reports, and what the paths of its interface mean."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from peer.agent.placed import (
    AT_ONCE_MAX,
    RETRY_MAX_S,
    RETRY_MIN_S,
    SLOW_AFTER_S,
    SLOW_BYTES_S,
    SLOW_MAX,
    Attempts,
    is_slow,
    to_keep,
)
from peer.gateways.http.references import divisions
from peer.progress import Progress
from tracker_raft.protocol.agents import MESSAGE_BYTES_MAX, REPORTS_MAX, check_report

OLD, NEW, OTHER = b"1" * 32, b"2" * 32, b"3" * 32


@dataclass(frozen=True)
class Stored:
    content: bytes
    names: tuple[str, ...] = ()
    placed: bool = False


def test_an_old_version_stays_until_the_new_one_is_here() -> None:
    """Broken: a host is without any version during a rollout, or keeps all of them for ever."""
    old = Stored(OLD, ("a@stable",), placed=True)
    assert to_keep({"a@stable": NEW}, [old]) == {OLD, NEW}
    assert to_keep({"a@stable": NEW}, [old, Stored(NEW)]) == {NEW}
    assert to_keep({"b": NEW}, [old]) == {NEW}  # a is no longer placed here
    assert to_keep({"a@stable": NEW}, [Stored(OLD, ("a@stable",))]) == {NEW}  # it never was


def test_what_fails_is_tried_again_after_a_growing_pause() -> None:
    """Broken: one content that nobody has keeps others from being fetched, or is forgotten."""
    attempts = Attempts()
    assert attempts.next([OLD, NEW], {}, 0.0) == [OLD, NEW]
    assert attempts.failed(OLD, "nobody has it", 0.0) == RETRY_MIN_S
    assert attempts.next([OLD, NEW], {}, 1.0) == [NEW]
    assert attempts.next([OLD, NEW], {}, RETRY_MIN_S) == [NEW, OLD]
    assert attempts.failed(OLD, "nobody has it", 9.0) == 2 * RETRY_MIN_S
    assert max(attempts.failed(OLD, "", 0.0) for _ in range(20)) == RETRY_MAX_S
    attempts.forget([NEW])
    assert attempts.next([OLD], {}, 0.0) == [OLD]
    many = [bytes([one]) * 32 for one in range(40)]
    assert len(attempts.next(many, {}, 0.0)) == AT_ONCE_MAX
    assert attempts.next(many, dict.fromkeys(many[:AT_ONCE_MAX]), 0.0) == []


def test_slow_sources_keep_no_other_content_waiting() -> None:
    """Broken: somebody places four data sets that a laptop serves, and no release gets anywhere."""
    attempts, many = Attempts(), [bytes([one]) * 32 for one in range(100)]
    running = many[:AT_ONCE_MAX]
    assert len(attempts.next(many, running, 0.0, slow=3)) == 3
    assert attempts.next(many, many[: AT_ONCE_MAX + SLOW_MAX], 0.0, slow=50) == []
    slow, fast = Progress(5, 10, 1, SLOW_BYTES_S - 1), Progress(5, 10, 1, SLOW_BYTES_S)
    assert is_slow(slow, SLOW_AFTER_S + 1)
    assert not is_slow(slow, SLOW_AFTER_S)
    assert not is_slow(fast, SLOW_AFTER_S + 1)


def test_reports_are_those_that_trackers_take() -> None:
    """Broken: a long reason, or many failures, keep an agent from being listed at all."""
    attempts = Attempts()
    for one in range(40):
        attempts.failed(bytes([one]) * 32, "ü" * 500, 0.0)
    running = {NEW: Progress(5, 10, 1, 7.6), OTHER: Progress(0, 0, 0, 0.0)}
    reports = attempts.reports(running, {OLD: "signed by somebody else"})
    assert [check_report(tuple(one)) for one in reports] == reports
    assert len(reports) == REPORTS_MAX
    assert (reports[0].percent, reports[0].rate_bytes_s, reports[1].percent) == (50, 8, 0)
    assert reports[2].message == "signed by somebody else"
    assert len(reports[-1].message.encode()) == MESSAGE_BYTES_MAX


def test_a_long_reason_ends_with_a_sentence() -> None:
    """Broken: who reads why a host failed gets half a key to accept, and nothing tells so."""
    attempts = Attempts()
    attempts.failed(OLD, f"No room. It is 2.5 GB. Do this: {'x' * MESSAGE_BYTES_MAX}", 0.0)
    attempts.failed(NEW, "ü" * MESSAGE_BYTES_MAX, 0.0)
    messages = [one.message for one in attempts.reports({}, {})]
    assert messages[0] == "No room. It is 2.5 GB."
    assert messages[1].endswith("ü ...")


@pytest.mark.parametrize(
    ("text", "meanings"),
    [
        ("a", [("a", "")]),
        ("m/a/x.bin", [("m/a/x.bin", ""), ("m/a", "x.bin"), ("m", "a/x.bin")]),
        ("m/a@stable/d/x", [("m/a@stable", "d/x"), ("m", "a@stable/d/x")]),
        ("m/a@v2", [("m/a@v2", ""), ("m", "a@v2")]),
        (f"{OLD.hex()}/d/x", [(OLD.hex(), "d/x")]),
    ],
)
def test_what_a_path_means(text: str, meanings: list[tuple[str, str]]) -> None:
    """Broken: a file of a directory is not found under the name that people write."""
    assert list(divisions(text)) == meanings
