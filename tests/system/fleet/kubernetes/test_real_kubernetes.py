"""The guide docs/fleet/kubernetes.md, and failures, on a real Kubernetes; see CONTRIBUTING.md.

The stages share one cluster, and each installs what it lacks, so that it also runs alone.
"""

import json
import os
import re
import shlex
import subprocess
import sysconfig
import uuid
from itertools import pairwise
from pathlib import Path

import pytest
from fleet.chart_stages import ids_of, released
from fleet.chart_stages import installed as installed
from fleet.chart_stages import p2p as p2p
from fleet.chart_stages import serving as serving
from fleet.installation import TRACKERS, WAIT_S, blocks_of
from fleet.real_cluster import CONTROL, REPOSITORY, image_of, is_ready
from gateways.image_guide import hosts_toml
from origins.registries import PASSWORDS, Registry, tar_of
from waiting import succeeding

from tracker_raft.versions import NEWEST

pytestmark = pytest.mark.slow

RELEASE_0_4_0 = "00919029"
STATUS_OF = """
import http.client, sys
link = http.client.HTTPConnection(sys.argv[1], 7183)
accept = {"Accept": "application/vnd.oci.image.manifest.v1+json"}
try:
    link.request("GET", sys.argv[2], headers=accept)
    print(link.getresponse().status)
except ConnectionRefusedError:
    print("refused")
"""


@pytest.fixture
def registry(installed, cluster):
    """A registry beside the control plane. Each node's containerd pulls from it by the mirror."""
    with cluster.beside_the_control_plane(lambda: Registry(address=CONTROL)) as registry:
        sites = [f"oci+http://{registry.host}/", f"http://{registry.realm_host}/"]
        listed = ",".join([*sites, f"{registry.storage}/"])
        upgrade = installed.command("Mirror container images", "helm")
        cluster.shell(f"{upgrade} --set 'gateways.oci.registries={{{listed}}}'")
        installed.settle()
        directory = f"/var/lib/certs.d/{registry.host}"
        text = shlex.quote(hosts_toml(registry.url))
        for node in cluster.nodes():
            cluster.on(node, f"mkdir -p {directory}; echo {text} >{directory}/hosts.toml")
        yield registry


def images_of(p2p):
    pods = [*p2p.pods("p2p-tracker").values(), *p2p.pods("p2p-agent").values()]
    return {container["image"] for pod in pods for container in pod["spec"]["containers"]}


def test_helm_installs_trackers_and_agents_without_a_manual_step(p2p, cluster):
    p2p.wipe()
    p2p.paste("Install")
    trackers, agents = p2p.pods("p2p-tracker"), p2p.pods("p2p-agent")
    assert len({pod["spec"]["nodeName"] for pod in trackers.values() if is_ready(pod)}) == 3
    assert sorted(pod["spec"]["nodeName"] for pod in agents.values()) == cluster.nodes()
    p2p.settle()


def test_restricted_servers_reload_a_release_one_node_at_a_time(installed, cluster):
    labels = cluster.get("namespace models")["metadata"]["labels"]
    assert labels["pod-security.kubernetes.io/enforce"] == "restricted"
    installed.paste("Serve a model")
    installed.kubectl("delete job publish --ignore-not-found")
    assert installed.paste("Publish from a Job").split()[-1] == "one"
    with installed.reloads() as spans:
        text = released(installed)
    assert installed.answers() == dict.fromkeys(cluster.nodes(), text)
    assert len(spans) == len(cluster.nodes())
    assert all(end < start for (_, end), (start, _) in pairwise(spans)), spans
    write = cluster.shell("kubectl exec -n models ds/model -- touch /data/paths/new", check=False)
    assert "Read-only file system" in write.stderr


def test_a_broken_release_halts_at_the_first_node(serving):
    with serving.reloads() as spans:
        has_succeeded, output = serving.release("nan")
        assert not has_succeeded and "halted" in output, output
    serving.wait_until_all_serve(serving.text)
    assert len(spans) == 1
    assert "goes back to the last good version" in output, output
    rollout = json.loads(serving.operate("rollout team/a@stable --json"))
    assert rollout["complete"] and rollout["halted"] is None
    serving.wait_until_all_serve(serving.text)


def test_a_machine_outside_the_pods_publishes(serving, cluster):
    home = cluster.state / f"home-{uuid.uuid4().hex[:8]}"
    home.mkdir()
    user = f"""
        unset ${{!XDG_*}}
        export HOME={shlex.quote(str(home))} PATH=$PATH:{shlex.quote(sysconfig.get_path("scripts"))}
        export USER={home.name} LOGNAME={home.name}
    """
    cluster.shell(user + "".join(serving.guide("Publish from outside")))
    assert serving.answers() == dict.fromkeys(cluster.nodes(), "two")


def runnable(registry, repository):
    """A new image with this machine's ``true``. Return its name and its largest layer."""
    needed = re.findall(r"/\S+", subprocess.check_output(["ldd", "/bin/true"], text=True))
    program = {path[1:]: Path(path).read_bytes() for path in ["/bin/true", *needed]}
    layers = tar_of(program, mode=0o755), tar_of({"weights": os.urandom(20_000_000)})
    image = registry.add_image(repository, "v1", layers)
    return f"{registry.host}/{repository}:v1", image.layers[1]


def outcomes(p2p, image, nodes, **more):
    """Start a pod on each node at once. Return how each one ended, or why it cannot start."""
    app = f"pull-{uuid.uuid4().hex[:8]}"
    container = {
        "name": "it",
        "image": image,
        "command": ["/bin/true"],
        "imagePullPolicy": "Always",
    }
    spec = {"containers": [container], "restartPolicy": "Never", **more}
    pods = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": f"{app}-{node}", "labels": {"app": app}},
            "spec": {**spec, "nodeName": node},
        }
        for node in nodes
    ]
    p2p.cluster.apply(*pods)

    def reasons():
        found = []
        for pod in p2p.pods(app).values():
            [status] = pod["status"].get("containerStatuses", [{"state": {"waiting": {}}}])
            [state] = status["state"].values()
            found.append(state.get("reason", "ContainerCreating"))
        assert "ContainerCreating" not in found
        return {reason.replace("ImagePullBackOff", "ErrImagePull") for reason in found}

    try:
        return succeeding(reasons, WAIT_S)
    finally:
        p2p.kubectl(f"delete pods -l app={app} --now")


def read_by_containerd(registry):
    """The requests for layers that went around the mirror."""
    asked = registry.asked("GET", "/blobs/")
    return [one for one in asked if one.headers["user-agent"].startswith("containerd")]


def test_kubelets_pull_a_public_image_through_the_mirror(installed, cluster, registry):
    image, layer = runnable(registry, "public/app")
    assert outcomes(installed, image, cluster.nodes()) == {"Completed"}
    assert read_by_containerd(registry) == []
    assert 1 <= registry.sent[layer] / len(registry.blobs["public/app", layer]) < 1.5


def test_kubelets_pull_a_private_image_only_with_a_pull_secret(installed, cluster, registry):
    image, _ = runnable(registry, "private/app")
    registry.restrict("private/app", "ann")

    def pulling_as(user):
        login = f"--docker-username {user} --docker-password {PASSWORDS[user]}"
        installed.kubectl(f"delete secret {user} --ignore-not-found")
        installed.kubectl(
            f"create secret docker-registry {user} --docker-server {registry.host} {login}"
        )
        try:
            return outcomes(installed, image, cluster.nodes(), imagePullSecrets=[{"name": user}])
        finally:  # a later stage checks that uninstalling leaves no secret
            installed.kubectl(f"delete secret {user}")

    assert pulling_as("ann") == {"Completed"}
    assert read_by_containerd(registry) == []
    assert pulling_as("bob") == {"ErrImagePull"}
    assert outcomes(installed, image, cluster.nodes()) == {"ErrImagePull"}


def test_the_mirror_of_images_answers_only_its_own_node(installed, cluster, registry):
    """This network enforces no NetworkPolicy, so the agent itself must refuse."""
    registry.add_image("public/app", "v1", [b"layer"])
    [agent] = (one for one in installed.pods("p2p-agent").values() if on_node1(one))
    [neighbour] = (name for name, one in installed.pods("p2p-tracker").items() if on_node1(one))
    pod, node = agent["status"]["podIP"], agent["status"]["hostIP"]

    def asking(address):
        path = f"/v2/public/app/manifests/v1?ns={registry.host}"
        return shlex.join(["python3", "-c", STATUS_OF, address, path])

    assert cluster.on("node1", asking("127.0.0.1")) == "200\n"
    assert cluster.on("node2", asking(node)) == "refused\n"
    assert cluster.on("node2", asking(pod)) == "403\n"
    assert installed.kubectl(f"exec {neighbour} -c tracker -- {asking(node)}") == "refused\n"
    assert installed.kubectl(f"exec {neighbour} -c tracker -- {asking(pod)}") == "403\n"


def on_node1(pod):
    return pod["spec"]["nodeName"] == "node1"


def test_no_write_fails_during_ten_evictions(installed, figures):
    with installed.writing(figures):
        for number in (1, 0, 2, 1, 0, 2, 0, 1, 2, 1):  # Each tracker follows each other one.
            installed.evict(TRACKERS[number])
    installed.settle()


def test_no_write_fails_during_three_rolling_restarts(installed, figures):
    with installed.writing(figures):
        for _ in range(3):
            old = ids_of(installed.pods("p2p-tracker"))
            installed.kubectl("rollout restart statefulset/p2p-tracker")
            installed.kubectl(f"rollout status statefulset/p2p-tracker --timeout {WAIT_S}s")
            assert not old & ids_of(installed.pods("p2p-tracker"))
    installed.settle()


def test_releases_go_on_while_the_node_of_the_leader_has_crashed(serving, cluster, figures):
    agents = serving.agents()
    crashed = serving.pods("p2p-tracker")[serving.status()["leader"]]["spec"]["nodeName"]
    others = [node for node in cluster.nodes() if node != crashed]

    def is_noticed():
        assert not is_ready(cluster.get(f"node {crashed}"))
        assert sorted(serving.servers()) == others

    with serving.writing(figures, node=others[0]):
        try:
            cluster.crash(crashed)
            succeeding(is_noticed, WAIT_S)
            text = released(serving)
            assert serving.answers() == dict.fromkeys(others, text)
            assert sum(map(is_ready, serving.pods("p2p-tracker").values())) == 2
        finally:
            cluster.start(crashed)
        serving.settle()
    serving.wait_until_all_serve(text)
    assert serving.agents() == agents


def test_a_new_node_joins_by_itself_and_serves_the_release(serving, cluster):
    new = f"node{len(cluster.nodes()) + 1}"
    cluster.start(new)
    serving.settle()
    assert new in serving.agents()
    serving.wait_until_all_serve(serving.text)


def test_helm_upgrade_replaces_every_pod_and_keeps_serving(serving, cluster, figures):
    agents, servers, tag = serving.agents(), serving.servers(), f"t{uuid.uuid4().hex[:8]}"
    for node in cluster.nodes():
        cluster.on(node, f"ctr -n k8s.io images tag {image_of(cluster.clone)} {REPOSITORY}:{tag}")
    upgrade = re.sub(r"image\.tag=\S+", f"image.tag={tag}", serving.command("Upgrade", "helm"))
    with serving.writing(figures):
        cluster.shell(upgrade)
        serving.settle()
    assert images_of(serving) == {f"{REPOSITORY}:{tag}"}
    assert serving.agents() == agents and serving.servers() == servers
    assert serving.answers() == dict.fromkeys(cluster.nodes(), serving.text)
    serving.wait_until_all_serve(released(serving))


def test_installing_again_continues_the_cluster(serving, cluster):
    agents = serving.agents()
    if not serving.has("job publish"):
        serving.text = released(serving)
    cluster.shell(serving.guide("Uninstall")[0])
    assert not serving.has("statefulsets,daemonsets,secrets")
    cluster.shell(serving.command("Install", "helm"))
    serving.settle()
    assert serving.agents() == agents
    serving.paste("Serve a model")
    serving.wait_until_all_serve(serving.text)


def test_installing_again_without_the_claims_begins_a_new_cluster(serving, cluster):
    agents = serving.agents()
    cluster.shell(serving.command("Uninstall", "kubectl delete --namespace models"))
    cluster.shell(serving.command("Uninstall", "helm"))
    cluster.shell(serving.command("Uninstall", "kubectl delete pvc"))
    cluster.provide_volumes()
    cluster.shell(serving.command("Install", "helm"))
    serving.settle()
    assert not set(serving.agents().values()) & set(agents.values())
    assert "team/a" not in serving.operate("ls")
    serving.paste("Serve a model")
    serving.wait_until_all_serve(released(serving))


def test_uninstalling_with_the_data_leaves_nothing(serving, cluster):
    if not serving.has("job publish"):
        released(serving)
    serving.paste("Uninstall")
    assert not serving.has("statefulsets,daemonsets,secrets,pvc")
    for node in cluster.nodes():
        assert cluster.on(node, "ls -A /var/lib/p2p-cluster") == ""


def test_the_manifests_of_0_4_0_upgrade_to_this_release(p2p, cluster, figures):
    p2p.wipe()
    old = cluster.checkout(RELEASE_0_4_0)
    cluster.build(old)
    apply, *invitations = blocks_of(old / "docs/deploy.md", "Kubernetes")[0].splitlines()
    waits = [  # The guide of 0.4.0 lacks these.
        f"kubectl wait --for {state} pod/p2p-tracker-0 --timeout {WAIT_S}s"
        for state in ("create", "condition=Ready")
    ]
    cluster.shell("\n".join([apply, *waits, *invitations]), cwd=old)
    p2p.settle()
    assert p2p.status()["cluster_version"] == 5
    agents = p2p.agents()

    def has_risen():
        assert p2p.status()["cluster_version"] == NEWEST

    with p2p.writing(figures, image=image_of(old)) as name:
        p2p.operate(f"place {name}")
        p2p.operate(f"rollout {name} --wait --timeout {WAIT_S}s")
        cluster.shell(p2p.command("Without Helm", "kubectl apply"))
        p2p.settle()
        succeeding(has_risen, WAIT_S)
    assert images_of(p2p) == {image_of(cluster.clone)}
    assert p2p.agents() == agents
    p2p.operate(f"rollout {name} --wait --timeout {WAIT_S}s")
    for node in cluster.nodes():
        assert cluster.on(node, f"cat /var/lib/p2p-cluster/data/paths/{name}") == "2\n"


def test_helm_adopts_the_plain_manifests_with_their_data(p2p, figures):
    if p2p.has("secrets -l owner=helm") or not p2p.has("statefulset p2p-tracker"):
        p2p.wipe()
        p2p.paste("Without Helm")
    p2p.settle()
    agents = p2p.agents()
    with p2p.writing(figures) as name:
        p2p.paste("Move to Helm")
        p2p.settle()
    assert p2p.has("secrets -l owner=helm")
    assert p2p.agents() == agents
    assert name in p2p.operate("ls")
