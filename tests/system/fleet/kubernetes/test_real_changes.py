"""Later changes of an installation, on a real Kubernetes: each works, or is refused."""

import pytest
from fleet.chart_stages import ids_of, installed, p2p, released, serving  # noqa: F401 fixtures
from fleet.installation import TRACKERS, WAIT_S
from fleet.real_cluster import REPOSITORY
from waiting import succeeding

# ruff: noqa: F811 the fixtures are imported
pytestmark = pytest.mark.slow

UPGRADE = "helm upgrade p2p deploy/chart --wait --reset-then-reuse-values"
STAGING = f"p2p deploy/chart --namespace staging --set image.repository={REPOSITORY}"
OWN_PATH = "--set agents.hostPath=/var/lib/p2p-staging"
KEY = "/var/lib/p2p-cluster/home/.config/p2p-cluster/identity/key.pem"
FIVE = (*TRACKERS, "p2p-tracker-3", "p2p-tracker-4")


def refusal(cluster, command):
    done = cluster.shell(command, check=False)
    assert done.returncode != 0, done.stdout
    return done.stderr


@pytest.fixture
def staging(serving, cluster):
    serving.kubectl("create namespace staging")
    cluster.provide_volumes()
    yield
    cluster.shell("""
        kubectl delete namespace staging
        kubectl delete --namespace models pvc staging --ignore-not-found
        kubectl delete pv,clusterrole,clusterrolebinding,validatingadmissionpolicy,\\
validatingadmissionpolicybinding --selector release=staging
    """)
    for node in cluster.nodes():
        cluster.on(node, "rm -rf /var/lib/p2p-staging")


@pytest.mark.usefixtures("staging")
def test_a_second_release_leaves_the_first_alone(serving, cluster):
    def keys():
        return [cluster.on(node, f"sha256sum {KEY}") for node in cluster.nodes()]

    def all_refuse(app, container):
        logs = serving.kubectl(f"logs -n staging -l app={app} -c {container} --tail 3")
        assert logs.count("belongs to the release") == len(cluster.nodes()), logs

    def apply(values=""):
        labelled = f"{STAGING} --set commonLabels.release=staging {values}"
        cluster.shell(f"helm template {labelled} | kubectl apply -f -")

    before, mirror = keys(), "--set gateways.oci.enabled=true"
    cluster.shell(f"{UPGRADE} {mirror}")
    for values, cure in (
        ("", "own agents.hostPath"),
        ("--set agents.hostPath=/var/lib/p2p-cluster/staging", "inside the other"),
        (f"{OWN_PATH} {mirror}", "own gateways.oci.port"),
        (f"{OWN_PATH} --set 'claimNamespaces={{models}}'", "own claimName"),
    ):
        assert cure in refusal(cluster, f"helm install {STAGING} {values}")
    assert not serving.has("-n staging statefulsets,daemonsets,secrets")

    apply()
    succeeding(lambda: all_refuse("p2p-agent", "join"), WAIT_S)
    apply("--set agents.podSecurityContext.runAsUser=2000")
    succeeding(lambda: all_refuse("p2p-agent", "directories"), WAIT_S)
    claim = "--set 'claimNamespaces={models},claimName=staging,clusterWide.freeVolumes=false'"
    apply(f"{OWN_PATH} {mirror},gateways.oci.port=7184 {claim}")
    serving.kubectl(f"rollout status -n staging daemonset/p2p-agent --timeout {WAIT_S}s")
    serving.kubectl("wait -n models pvc/staging --for jsonpath={.status.phase}=Bound")
    assert keys() == before
    serving.wait_until_all_serve(released(serving))


def test_a_namespace_that_is_made_again_gets_its_claim(serving, cluster):
    cluster.shell("kubectl delete namespace models; kubectl create namespace models")
    serving.kubectl("label namespace models pod-security.kubernetes.io/enforce=restricted")
    cluster.shell(UPGRADE)
    serving.paste("Serve a model")
    serving.wait_until_all_serve(released(serving))


def test_the_directory_moves_only_with_the_claims(serving, cluster):
    generation = cluster.get("daemonset p2p-agent")["metadata"]["generation"]
    moved = "--set agents.hostPath=/var/lib/nvme/p2p"
    rendered = f"helm get values p2p -o yaml | helm template p2p deploy/chart -f - {moved}"
    for command in (f"{UPGRADE} {moved}", f"{rendered} | kubectl apply -f -"):
        assert "Move the directory" in refusal(cluster, command)
    assert cluster.get("daemonset p2p-agent")["metadata"]["generation"] == generation
    try:
        serving.paste("Move the directory")
        serving.settle()
        serving.wait_until_all_serve(released(serving))
    finally:
        serving.wipe()
        for node in cluster.nodes():
            cluster.on(node, "rm -rf /var/lib/nvme")


def test_five_trackers_and_back_to_three(p2p, cluster, figures):
    def votes(expected):
        def all_vote():
            assert sorted(node["id"] for node in p2p.status()["nodes"]) == [*expected]
            assert sorted(p2p.pods("p2p-tracker")) == [*expected]

        p2p.kubectl(f"rollout status statefulset/p2p-tracker --timeout {WAIT_S}s")
        succeeding(all_vote, WAIT_S)

    p2p.wipe()
    p2p.kubectl("create namespace models")
    cluster.shell(p2p.command("Install", "helm") + " --set singleNode=true")
    cluster.provide_volumes()
    first = ids_of(p2p.pods("p2p-tracker"))
    with p2p.writing(figures):
        cluster.shell(p2p.command("Five trackers", "helm"))
        votes(FIVE)
        p2p.operate(f"transfer-leadership --to {FIVE[4]}")
        cluster.shell(f"{UPGRADE} --set trackers.replicas=3")
        votes(TRACKERS)
        p2p.kubectl("scale statefulset p2p-tracker --replicas 5")  # with the old volumes
        votes(FIVE)
        p2p.kubectl("scale statefulset p2p-tracker --replicas 3")
        votes(TRACKERS)
    assert ids_of(p2p.pods("p2p-tracker")) == first
    assert cluster.get("pdb p2p-tracker")["status"]["disruptionsAllowed"] == 1
    assert "removed p2p-tracker" not in p2p.kubectl("logs -l app=p2p-tracker -c keeper --tail -1")
    p2p.wipe()
