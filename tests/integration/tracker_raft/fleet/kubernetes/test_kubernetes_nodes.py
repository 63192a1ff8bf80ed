"""An agent's pod learns of its node's servers and labels, from a stand-in for the API."""

import json
import subprocess
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qsl, urlsplit

import pytest
from served import served

from tracker_raft.errors import Unavailable
from tracker_raft.fleet.kubernetes import servers
from tracker_raft.fleet.kubernetes.api import KubernetesApi
from tracker_raft.fleet.kubernetes.labels import copy_labels
from tracker_raft.fleet.switch_settings import NO_SERVER_STATUS


def pod(node, phase="Running", app="model", **metadata):
    metadata["labels"] = {"app": app}
    return {"metadata": metadata, "spec": {"nodeName": node}, "status": {"phase": phase}}


HERE, OTHER, EVICTED = pod("n1"), pod("n2"), pod("n1", "Failed")
LEAVING = pod("n1", deletionTimestamp="2026-01-01T00:00:00Z")


def matches(one, query):
    for term in query["fieldSelector"].split(","):
        path, value = term.split("=")
        part, key = path.rstrip("!").split(".")
        if (one[part][key] == value) == path.endswith("!"):
            return False
    return query["labelSelector"] == f"app={one['metadata']['labels']['app']}"


class Api(BaseHTTPRequestHandler):
    """Each look begins with the Service, and sees the next list of ``looks``; None is an outage.
    As the API server may, it filters each page after it has cut it, so that some are empty."""

    def do_GET(self):
        url, state = urlsplit(self.path), self.server
        query, found = dict(parse_qsl(url.query)), None
        if url.path == "/api/v1/nodes/n1":
            found = state.node
        elif url.path == "/api/v1/namespaces/models/services/model":
            state.pods = state.looks.pop(0) if state.looks else state.pods
            found = None if state.pods is None else {"spec": {"selector": {"app": "model"}}}
        elif url.path == "/api/v1/namespaces/models/pods":
            start = int(query.get("continue") or 0)
            end = start + int(query["limit"])
            items = [one for one in state.pods[start:end] if matches(one, query)]
            more = {"continue": str(end)} if end < len(state.pods) else {}
            found = {"metadata": more, "items": items}
        self.send_response(503 if found is None else 200)
        self.end_headers()
        self.wfile.write(json.dumps(found).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def state():
    with served(Api) as made:
        made.node = {"metadata": {}, "spec": {}}
        yield made


@pytest.fixture
def api(state, tmp_path, monkeypatch):
    monkeypatch.setattr("tracker_raft.fleet.kubernetes.api.REQUEST_S", 60.0)
    (tmp_path / "token").write_text("token")
    return KubernetesApi(f"http://127.0.0.1:{state.server_port}", tmp_path)


@pytest.fixture
def run(api, monkeypatch):
    """Runs a command on node n1. Afterwards it ends the command, as the agent does."""
    started, start = [], subprocess.Popen

    def noted(words):
        started.append(start(words))
        return started[-1]

    monkeypatch.setattr(servers, "LOOK_S", 0.01)
    monkeypatch.setattr(subprocess, "Popen", noted)
    found = servers.NodeServers(api, "models", "model", "n1")
    yield lambda command: servers.run_beside_server(found, command)
    for shell in started:
        shell.kill()
        shell.wait()


CASES = {
    "a server that loads": ([[HERE]], "true", 0),
    "a server that fails": ([[HERE, OTHER]], "exit 7", 7),
    "a server that still boots": ([[pod("n1", "Pending"), OTHER]], "exit 7", 7),
    "a killed command": ([[HERE]], "kill -9 $$", 137),
    "a drained node": ([[pod("n1", app="job"), EVICTED, OTHER]], "exit 7", NO_SERVER_STATUS),
    "a server that awaits a node": ([[pod("", "Pending")]], "exit 7", NO_SERVER_STATUS),
    "a mistyped selector": ([[pod("n1", app="modle")]], "exit 7", 7),
    "an outage": ([None], "exit 7", 7),
    "a short outage": ([None, [OTHER]], "exit 7", NO_SERVER_STATUS),
    "a server that leaves": ([[LEAVING, OTHER], [OTHER]], "true", NO_SERVER_STATUS),
    "a server that is replaced": ([[LEAVING, OTHER], [HERE]], "exit 7", 7),
    "a deletion in the turn": ([[HERE], [LEAVING], [OTHER]], "exec sleep 600", NO_SERVER_STATUS),
    "a version that gets its server evicted": ([[HERE], [EVICTED, OTHER]], "exit 7", 7),
    "a server that vanishes": ([[HERE], [OTHER]], "exit 7", 7),
}


@pytest.mark.parametrize(("looks", "command", "status"), CASES.values(), ids=CASES)
def test_only_a_node_that_surely_has_no_server_is_excused(state, run, looks, command, status):
    state.looks = [*looks]
    assert run(command) == status


@pytest.mark.parametrize(("left", "status"), [([OTHER], NO_SERVER_STATUS), ([HERE], 7)])
def test_a_cordon_excuses_a_node_once_its_server_has_gone(state, run, left, status):
    state.looks, state.node["spec"] = [[HERE], left], {"unschedulable": True}
    assert run("exit 7") == status


def test_labels_come_change_and_go_and_outlast_an_outage(state, api, tmp_path):
    def copied(node):
        state.node = node
        copy_labels(api, "n1", {"gpu": "nvidia.com/gpu.product"}, tmp_path / "labels")
        return (tmp_path / "labels").read_text()

    for product in ("", "A100", "", "H200"):
        labels = {"nvidia.com/gpu.product": product, "other": "a"}
        assert copied({"metadata": {"labels": labels}}) == (product and f"gpu={product}\n")
    with pytest.raises(Unavailable):
        copied(None)
    assert (tmp_path / "labels").read_text() == "gpu=H200\n"
