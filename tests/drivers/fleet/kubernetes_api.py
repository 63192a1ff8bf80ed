"""A stand-in for the Kubernetes API, and the steps that the chart's pods take against it."""

from __future__ import annotations

import json
from http.server import BaseHTTPRequestHandler

import pytest
from served import served

from tracker_raft.fleet.kubernetes import decisions
from tracker_raft.fleet.kubernetes.admission import admit_node
from tracker_raft.fleet.kubernetes.api import KubernetesApi
from tracker_raft.fleet.kubernetes.decisions import (
    NODES_SECRET,
    TRACKERS_SECRET,
)
from tracker_raft.fleet.kubernetes.keeper import Keeper, KeptIdentity
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.principal import AccessRole

NAMES = ["n1", "n2", "n3"]
VOLUMES = "/api/v1/persistentvolumes/"
METRICS = KeptIdentity("p2p-metrics", AccessRole.READER)


def merged(old, patch):
    if not isinstance(patch, dict):
        return patch
    new = {**old, **{key: merged(old.get(key, {}), value) for key, value in patch.items()}}
    return {key: value for key, value in new.items() if value is not None}


class Secrets(BaseHTTPRequestHandler):
    """Answers as the API server does for GET and for a merge patch."""

    def do_GET(self):
        if self.path == "/apis/apps/v1/namespaces/a/statefulsets/p2p-tracker":
            if self.server.replicas is None:
                return self.answer(403, {})
            return self.answer(200, {"spec": {"replicas": self.server.replicas}})
        found = self.server.secrets.get(self.path.removeprefix("/api/v1/namespaces/a/secrets/"))
        found = found or self.server.volumes.get(self.path.removeprefix(VOLUMES))
        if self.command == "PATCH":
            patch = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if self.server.is_read_only:
                return self.answer(403, {})
            if patch["metadata"] != found["metadata"]:
                return self.answer(409, {})
            found.update(merged(found, patch))
            found["metadata"]["resourceVersion"] += "1"
        return self.answer(404 if found is None else 200, found)

    do_PATCH = do_GET

    def answer(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def server():
    with served(Secrets) as made:
        names = TRACKERS_SECRET, NODES_SECRET, METRICS.secret
        made.secrets = {name: {"metadata": {"resourceVersion": "1"}} for name in names}
        made.is_read_only, made.replicas, made.volumes = False, 3, {}
        yield made


@pytest.fixture
def api(server, tmp_path, monkeypatch):
    monkeypatch.setattr("tracker_raft.fleet.kubernetes.api.REQUEST_S", 60.0)
    (tmp_path / "token").write_text("token")
    (tmp_path / "namespace").write_text("a")
    return KubernetesApi(f"http://127.0.0.1:{server.server_port}", tmp_path)


def look(api, tracker, names=NAMES):
    directory = tracker.data_dir / credentials.DIRECTORY
    local = Credentials(directory).trackers()[0]
    keeper = Keeper(api, local, directory, dict.fromkeys(names, local), [METRICS])
    return keeper.look()


def line_of(api, secret):
    return decisions.line_in(api.secret(secret).data)


def open_roles(tracker):
    return sorted(one.role for one in tracker.operator.open_join_lines())


def admit(api, directory):
    hashes = api.secret(NODES_SECRET).data[decisions.AUTHORITIES].decode().split()
    return admit_node(line_of(api, NODES_SECRET), [*map(bytes.fromhex, hashes)], directory, "gpu1")
