"""Drained nodes and late labels, on a real Kubernetes; see CONTRIBUTING.md."""

import json
import time
import uuid

import pytest
import yaml
from fleet.installation import WAIT_S, Installation
from waiting import succeeding

pytestmark = pytest.mark.slow

PRODUCT = "nvidia.com/gpu.product"


@pytest.fixture(scope="module")
def p2p(cluster):
    """The guide's installation, whose agents also copy a label of their nodes."""
    p2p = Installation(cluster)
    p2p.wipe()
    install = p2p.command("Install", "helm")
    labelled = f"{install} --set agents.nodeLabels.gpu={PRODUCT}"
    cluster.shell("".join(p2p.guide("Install")).replace(install, labelled))
    p2p.settle()
    yield p2p
    cluster.shell("kubectl uncordon node3; kubectl delete namespace models")


def deploy_servers(p2p):
    """Run the guide's server as a Deployment, which a drain evicts. A node takes only one."""
    example = p2p.cluster.clone / "deploy/kubernetes/examples/model-server.yaml"
    servers, service = yaml.safe_load_all(example.read_text())
    apart = {"labelSelector": servers["spec"]["selector"], "topologyKey": "kubernetes.io/hostname"}
    affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}}
    servers["kind"], servers["spec"]["replicas"] = "Deployment", 3
    servers["spec"]["template"]["spec"]["affinity"] = affinity
    for one in (servers, service):
        one["metadata"]["namespace"] = "models"
    p2p.cluster.apply(servers, service)
    p2p.kubectl(f"rollout status -n models deployment/model --timeout {WAIT_S}s")


def test_a_drained_node_halts_no_release_and_proves_none(p2p, cluster, figures):
    deploy_servers(p2p)
    for command in ("true", p2p.command("Nodes come and go", "kubectl drain")):
        cluster.shell(command)
        text, began_s = uuid.uuid4().hex, time.monotonic()
        has_succeeded, output = p2p.release(text)
        assert has_succeeded, output
        figures(f"a release took {time.monotonic() - began_s:.0f} s after {command!r}")
    assert p2p.answers() == {"node1": text, "node2": text}
    hosts = json.loads(p2p.operate("rollout team/a@stable --json", at=running_tracker(p2p)))[
        "hosts"
    ]
    assert sorted(one["host"] for one in hosts if one.get("server")) == ["node1", "node2"]

    with p2p.reloads() as spans:
        has_succeeded, output = p2p.release("nan")
        assert not has_succeeded and "halted" in output, output
    assert len(spans) == 1

    def has_the_good_version():
        link = "/var/lib/p2p-cluster/data/paths/team/a@stable"
        assert cluster.on("node3", f"cat {link}/model.bin").strip() == text

    succeeding(has_the_good_version, WAIT_S)
    cluster.shell(p2p.command("Nodes come and go", "kubectl uncordon"))
    p2p.wait_until_all_serve(text)


def running_tracker(p2p):
    """Return a tracker that the drain has left running."""
    pods = p2p.pods("p2p-tracker").items()
    return next(name for name, pod in pods if pod["spec"].get("nodeName") == "node1")


def test_placements_follow_the_labels_of_a_node(p2p, figures):
    def processes():
        pods = p2p.pods("p2p-agent").values()
        return {one["containerID"] for pod in pods for one in pod["status"]["containerStatuses"]}

    def is_placed_on(hosts):
        agents = json.loads(p2p.operate("agents --json"))["agents"]
        assert [one["host"] for one in agents if one["labels"].get("gpu") == "H200"] == hosts
        placed = json.loads(p2p.operate("rollout late --json"))["hosts"]
        assert [one["host"] for one in placed] == hosts

    p2p.settle()
    before = processes()
    p2p.operate("place late --on gpu=H200")
    for change, hosts in (("=H200", ["node2"]), ("=A100", []), ("=H200", ["node2"]), ("-", [])):
        p2p.kubectl(f"label node node2 --overwrite {PRODUCT}{change}")
        began_s = time.monotonic()
        succeeding(lambda hosts=hosts: is_placed_on(hosts), WAIT_S)
        figures(f"{PRODUCT}{change} took {time.monotonic() - began_s:.0f} s; the goal is 60 s")
    assert processes() == before
