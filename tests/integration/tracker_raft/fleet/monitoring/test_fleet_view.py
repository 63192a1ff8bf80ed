"""Readers and publishers use ``top`` and the page, and see no more than ``rollout`` shows them."""

from __future__ import annotations

import json
import ssl
import subprocess
import sys
from urllib.parse import urlsplit

import http_client
import pytest
from authorities import Authorities
from https_tracker import secure_tracker
from patient import patient_client
from waiting import wait_until

from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.turns import TurnStep
from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.principal import AccessRole

CONTENT = bytes(32)
FIELDS = {
    *("format", "fleet_only", "node", "cluster", "time_ms", "pages", "verdict", "warnings"),
    *("hosts", "placements", "agents", "rollout_events"),
}


@pytest.mark.full
@pytest.mark.parametrize("role", [AccessRole.READER, AccessRole.PUBLISHER])
def test_a_user_sees_only_the_rollouts_of_open_names(role, tmp_path):
    """Broken: a publisher is refused, or learns of closed names, keys or the audit trail."""
    with (
        secure_tracker(tmp_path) as tracker,
        patient_client(tracker.identity.trackers(), identity=tracker.identity) as operator,
    ):
        ann = Authorities.of(tracker.identity.directory, tmp_path).credentials(role, "ann")
        endpoints = tracker.identity.trackers()
        operator.create_namespace("secret")
        operator.close_namespace("secret")
        AgentClient(operator).report_agent("a", host="a", run=1, lease_s=600)
        for name in ("open/m", "secret/m"):
            operator.publish(name, content=CONTENT, size=9, manifest_bytes=1, piece_bytes=1 << 19)
            operator.place(name, at_once=1)
            AgentClient(operator).report_turn("a", 1, name, 1, CONTENT, TurnStep.ASK)
        AgentClient(operator).report_turn(
            "a", 1, "secret/m", 1, CONTENT, TurnStep.FAILED, "secret cause"
        )
        wait_until(lambda: "is halted" in operator.stats()["verdict"]["text"], "the halt")
        assert "halted" in {one["kind"] for one in operator.stats()["rollout_events"]}

        def run(*words):
            options = "--trackers", ",".join(map(str, endpoints)), "--identity", ann.directory
            command = [sys.executable, "-m", "tracker_raft", *words, *options]
            done = subprocess.run(command, capture_output=True, text=True, timeout=120)
            assert done.returncode == 0, done.stderr
            return done.stdout

        screen = run("top", "--once")
        assert "Rolling out open/m v1" in screen and "secret" not in screen
        link = urlsplit(json.loads(run("page", "--json"))["url"]).path
        browser = ssl.create_default_context(cafile=tracker.identity.directory / Trust.TRACKERS)
        by_link = http_client.get(tracker.http, f"{link}stats", browser, name="127.0.0.1")[1]
        with (
            patient_client(endpoints, identity=ann) as client,
            http_client.events(tracker.http, tracker.identity.client(Trust.TRACKERS)) as own,
            http_client.events(tracker.http, ann.client(Trust.TRACKERS)) as stream,
        ):
            for document in (client.stats(), json.loads(by_link), next(stream), next(stream)):
                assert "secret" not in json.dumps(document)
                assert {key for key in document if document[key]} <= FIELDS | {"counts", "unseeded"}
                assert (document["counts"], document["unseeded"]["names"]) == ({"files": 0}, [])
                assert not any("key" in agent for agent in document["agents"])
                assert (document["hosts"]["failing"], document["hosts"]["incomplete"]) == (0, 1)
                assert [one["kind"] for one in document["rollout_events"]] == ["began"]
            assert next(own)["actions"]
            operator.revoke(ann.principal.key)
            assert sum(1 for _ in zip(range(20), stream, strict=False)) < 20, "the stream goes on"
        assert http_client.get(tracker.http, f"{link}stats", browser, name="127.0.0.1")[0] == 403
