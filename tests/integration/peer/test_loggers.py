"""What the packages log as libraries."""

from __future__ import annotations

import subprocess
import sys

SAYS = "logging.getLogger('peer.files.deliveries.local_copy').warning('heard'); "
SAYS += "logging.getLogger('tracker_raft.client').warning('heard too')"


def test_nothing_is_logged_unless_the_program_wishes_so() -> None:
    """Broken: a program that fetches has lines of ours on its stderr; or cannot have them."""

    def said(program: str) -> str:
        run = subprocess.run(
            [sys.executable, "-c", f"import logging, peer, tracker_raft; {program}"],
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert run.returncode == 0, run.stderr
        return run.stderr

    assert said(SAYS) == ""
    assert said(f"logging.basicConfig(); {SAYS}").splitlines() == [
        "WARNING:peer.files.deliveries.local_copy:heard",
        "WARNING:tracker_raft.client:heard too",
    ]
