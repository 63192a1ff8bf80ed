"""A push works between this release and older ones, in both directions. All are real processes."""

import json
import random

import pytest
from releases import ROOT, Release
from waiting import succeeding

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(30)]

NAME, TAGGED = "team/m", "team/m@stable"


@pytest.mark.extended
@pytest.mark.parametrize("older", ["agent", "push"])
def test_a_push_with_an_older(older, tmp_path):
    old, new = Release.of("4ce05f42", tmp_path), Release(ROOT, tmp_path)
    host, publisher = (old, new) if older == "agent" else (new, old)

    def is_raised():
        assert json.loads(new.run("status", "--json"))["cluster_version"] == NEWEST

    with new.cluster("data"):
        succeeding(is_raised)
        with host.serving("agent", "--store", "store", "--label", "gpu=a"):
            for version in (1, 2):
                data = random.Random(version).randbytes(700_000)
                (tmp_path / "model").write_bytes(data)
                said = publisher.run("push", "model", "--name", NAME, "--tag", "stable", "--json")
                result = json.loads(said.splitlines()[-1])
                assert (result["version"], result["copies"], result["tag"]) == (
                    version,
                    1,
                    "stable",
                )

                # The publisher has left, so the agent has the only copy.
                for reader, reference in ((old, NAME), (new, TAGGED)):
                    copy = tmp_path / f"{version}-{reference.replace('/', '-')}"
                    reader.run("get", reference, "-o", copy, "--no-agent")
                    assert copy.read_bytes() == data

                if version == 1:
                    new.run("place", TAGGED, "--on", "gpu=a")
                new.run("rollout", TAGGED, "--wait", "--timeout", "60s")
                assert (
                    tmp_path / host.run("path", TAGGED, "--offline").strip()
                ).read_bytes() == data


def test_hosts_of_0_6_0_keep_and_fetch_a_version_that_was_built_on_a_base(tmp_path):
    old, new = Release.of("8542967a", tmp_path), Release(ROOT, tmp_path)
    files = {"first/kept": b"k" * 700_000, "first/dropped": b"d", "more/added": b"a" * 300_000}
    for path, data in files.items():
        (tmp_path / path).parent.mkdir(exist_ok=True)
        (tmp_path / path).write_bytes(data)
    with new.cluster("data"), old.serving("agent", "--store", "store"):
        old.run("push", "first", "--name", NAME, "--tag", "stable")
        new.run("push", "more", "--base", TAGGED, "--tag", "stable", "--remove", "dropped")
        old.run("get", TAGGED, "-o", "copy", "--no-agent")
    found = {one.name: one.read_bytes() for one in (tmp_path / "copy").iterdir()}
    assert found == {"kept": files["first/kept"], "added": files["more/added"]}
