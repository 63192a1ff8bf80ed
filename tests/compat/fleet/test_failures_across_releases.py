"""Agents and clients with and without failure codes understand each other. All are real
processes."""

import json
from copy import replace

import pytest
from releases import ROOT, Release
from waiting import succeeding

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(15)]

WITHOUT_CODES = "03a595ab"
ADVICE = """
from tracker_raft import TrackerClient
from tracker_raft.client.verdict.cures import after_failed_fetch

with TrackerClient() as client:
    print(*map(after_failed_fetch, client.rollout("m").hosts))
"""


def test_both_releases_recognise_a_full_store_of_either(tmp_path):
    old = replace(Release.of(WITHOUT_CODES, tmp_path), host="old")
    new = Release(ROOT, tmp_path, host="new")
    (tmp_path / "model").write_bytes(b"m" * 3_000_000)

    def assert_full(code):
        hosts = json.loads(new.run("rollout", "m", "--json"))["hosts"]
        shown = {one["host"]: (one["state"], one["code"]) for one in hosts}
        assert shown == {"old": ("failed", ""), "new": ("failed", code)}
        for client in (old, new):
            assert client.python("-c", ADVICE).count("If other names fill the store") == 2

    with (
        old.cluster("data", trackers=1),
        old.serving("share", "model", "--name", "m"),
        old.serving("agent", "--store", "old", "--limit", "2M"),
        new.serving("agent", "--store", "new", "--limit", "2M"),
    ):
        old.run("place", "m")
        succeeding(lambda: assert_full(""))
        new.run("restart", "n1")
        new.wait_for_version(NEWEST)
        succeeding(lambda: assert_full("no_room"))
