"""docs/security.md: its example runs, and its table of ``secure`` and ``insecure`` is true."""

import os
import subprocess
import sys

import pytest
from page_reader import sections
from waiting import LIMIT_S

from tracker_raft.node.options import node_config


@pytest.mark.full
def test_the_example_admits_a_publisher_and_ends_her_access(tmp_path):
    def run(user, command):
        home = tmp_path / user
        home.mkdir(exist_ok=True)
        kept = {
            key: value for key, value in os.environ.items() if not key.startswith(("XDG_", "P2P_"))
        }
        return subprocess.run(
            [sys.executable, "-m", "peer", *command.split()[1:]],
            env={**kept, "HOME": str(home), "XDG_RUNTIME_DIR": str(home)},
            cwd=home,
            capture_output=True,
            text=True,
            timeout=LIMIT_S,
        )

    printed, may_list = "", []
    try:
        for user, command, _ in sections("security.md")["Security"]:
            done = run(user, command.replace("TOKEN", printed.strip()))
            assert done.returncode == 0, done.stderr
            printed = done.stdout
            may_list.append(run("ann", "p2p-cluster ls").returncode == 0)
    finally:
        run("ops", "p2p-cluster down")
    assert may_list == [False, False, True, False]


@pytest.mark.parametrize(
    ("listen", "expected"),
    [("127.0.0.1:7000", [False, True, False]), ("192.0.2.1:7000", [True, True, False])],
)
def test_a_new_tracker_gets_an_identity_as_the_table_says(tmp_path, listen, expected):
    """Only the configuration is built, so nothing listens."""

    def has_identity(*, secure=False, insecure=False):
        config = node_config("a", tmp_path / "a", listen, None, (), None, "p2p", insecure, secure)
        return config.identity is not None

    assert [has_identity(), has_identity(secure=True), has_identity(insecure=True)] == expected
