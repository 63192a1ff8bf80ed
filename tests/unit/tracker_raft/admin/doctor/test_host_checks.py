"""What ``doctor`` says of a machine, for good and bad facts."""

from __future__ import annotations

from copy import replace

import pytest

from tracker_raft.admin.doctor.diagnosis import Severity
from tracker_raft.admin.doctor.host_checks import HostFacts, check_host

GOOD = HostFacts(
    directory="/var/lib/p2p",
    open_files=65_536,
    bytes_free=50_000_000_000,
    files_free=1_000_000,
    filesystem="ext4",
    sync_s=0.002,
    sync_max_s=0.03,
    refusal="",
)


def test_a_good_machine_has_no_complaint() -> None:
    """Broken: whoever has just installed it is sent after faults that are none."""
    for facts in (GOOD, replace(GOOD, files_free=None, filesystem="")):
        found = check_host(facts)
        assert {one.severity for one in found} == {Severity.OK}
        assert not any(one.expected or one.advice for one in found)


@pytest.mark.parametrize(
    ("change", "check", "severity", "words"),
    [
        ({"open_files": 1024}, "descriptors", "warning", "LimitNOFILE=16384"),
        ({"open_files": 100}, "descriptors", "problem", "up to 100 open files"),
        ({"bytes_free": 500_000_000}, "disk space", "warning", "500.0 MB free for /var/lib/p2p"),
        ({"bytes_free": 1_000_000}, "disk space", "problem", "accepts no writes"),
        ({"files_free": 3}, "disk space", "problem", "room for 3 more files"),
        ({"filesystem": "tmpfs"}, "file system", "warning", "lost when the machine restarts"),
        ({"filesystem": "overlay"}, "file system", "warning", "lost with it"),
        ({"sync_s": 0.08}, "disk sync", "warning", "80.0 ms"),
        ({"sync_max_s": 0.9}, "disk sync", "warning", "at most 900.0"),
        (
            {"sync_s": None, "sync_max_s": None, "refusal": "Permission denied"},
            *("disk sync", "problem", "Permission denied"),
        ),
    ],
)
def test_each_fault_is_named_with_what_to_do(
    change: dict[str, object], check: str, severity: str, words: str
) -> None:
    """Broken: a machine that will fail looks good, or nobody knows what to do about it."""
    found = check_host(replace(GOOD, **change))  # type: ignore[arg-type]
    (bad,) = (one for one in found if one.severity is not Severity.OK)
    assert (bad.check, bad.severity) == (check, severity)
    assert words in str(bad)
    assert bad.expected and bad.advice
