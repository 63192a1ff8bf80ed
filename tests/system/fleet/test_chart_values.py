"""deploy/chart takes the values that other charts have, also as a subchart."""

from __future__ import annotations

import json
import os
import shutil
import subprocess

import pytest
import yaml
from fleet.pods import ROOT

pytestmark = [
    pytest.mark.extended,
    pytest.mark.skipif(not shutil.which("helm"), reason="helm is missing"),
]
CHART = ROOT / "deploy" / "chart"
WORKLOADS = {
    "trackers": "StatefulSet/p2p-tracker",
    "agents": "DaemonSet/p2p-agent",
    "backup": "Deployment/p2p-backup",
}
DIGEST = "sha256:" + "4f" * 32
USER = 1000680000
VOLUME = {"name": "ca", "configMap": {"name": "ca"}}
MOUNT = {"name": "ca", "mountPath": "/ca"}
FORMAT = {"name": "P2P_NODE_LOG_FORMAT", "value": "text"}
NEAR = {"topologyKey": "rack", "labelSelector": {"matchLabels": {"a": "b"}}}
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


def usual(component):
    return {
        "podLabels": {"app": "mine", "tier": component},
        "serviceAccount": {"name": f"my-{component}", "annotations": {"role": component}},
        "extraVolumes": [VOLUME],
        "extraVolumeMounts": [MOUNT],
    }


USUAL = {
    "commonLabels": {"app": "shop", "team": "a", "tier": "all"},
    "global": {"imagePullSecrets": ["one", {"name": "two"}]},
    "image": {"digest": DIGEST, "pullSecrets": ["one"]},
    "trackers": {
        **usual("trackers"),
        "env": [FORMAT],
        "affinity": {"podAntiAffinity": {REQUIRED: [NEAR]}},
    },
    "agents": {
        **usual("agents"),
        "nodeLabels": {"gpu": "nvidia.com/gpu.product"},
        "podSecurityContext": {"runAsUser": USER, "runAsGroup": 0},
    },
    "backup": {**usual("backup"), "enabled": True},
    "claimNamespaces": ["models"],
    "external": {"enabled": True},
    "metrics": {"podMonitors": {"enabled": True}},
}


def template(values, chart=CHART):
    command = ["helm", "template", "p2p", chart, "--values", "-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True)


def objects(values, chart=CHART):
    done = template(values, chart)
    assert done.returncode == 0, done.stderr
    documents = filter(None, yaml.safe_load_all(done.stdout))
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in documents}


def pod(found, component):
    return found[WORKLOADS[component]]["spec"]["template"]["spec"]


def containers(spec):
    return {one["name"]: one for one in (*spec.get("initContainers", ()), *spec["containers"])}


@pytest.fixture(scope="module")
def found():
    return objects(USUAL)


@pytest.fixture(scope="module")
def default():
    return objects({})


def test_labels_reach_every_object_and_change_nothing_immutable(found):
    """Broken: Kubernetes refuses an upgrade, or a Service loses its pods."""
    for name, one in found.items():
        labels = one["metadata"]["labels"]
        assert (labels["team"], labels["app.kubernetes.io/instance"]) == ("a", "p2p"), name
    for component, name in WORKLOADS.items():
        spec, selected = found[name]["spec"], {"app": name.split("/")[1]}
        assert spec["selector"] == {"matchLabels": selected}
        labels = spec["template"]["metadata"]["labels"]
        assert labels.items() > {**selected, "team": "a", "tier": component}.items()
    (claim,) = found[WORKLOADS["trackers"]]["spec"]["volumeClaimTemplates"]
    assert claim["metadata"] == {"name": "data"}


@pytest.mark.parametrize("component", WORKLOADS)
def test_each_pod_gets_its_account_volumes_and_image(found, component):
    spec = pod(found, component)
    account = found[f"ServiceAccount/{spec['serviceAccountName']}"]
    assert account["metadata"]["annotations"] == {"role": component}
    assert VOLUME in spec["volumes"]
    assert all(
        MOUNT in one["volumeMounts"] for one in spec["containers"] if one["name"] != "labels"
    )
    assert all(one["image"].endswith(f"p2p-cluster@{DIGEST}") for one in containers(spec).values())
    assert spec["imagePullSecrets"] == [{"name": "one"}, {"name": "two"}]


def test_the_rights_follow_the_accounts(found):
    bound = {subject["name"] for one in found.values() for subject in one.get("subjects", ())}
    assert bound == {"my-trackers", "my-agents", "my-backup"}
    own = objects({"trackers": {"serviceAccount": {"create": False, "name": "mine"}}})
    assert own["RoleBinding/p2p-tracker"]["subjects"][0]["name"] == "mine"
    assert "ServiceAccount/mine" not in own


def test_agents_keep_the_default_account_unless_they_need_their_own(default):
    """Broken: an upgrade takes away the role or pull secrets that "default" was given."""
    assert "serviceAccountName" not in pod(default, "agents")
    annotated = objects({"agents": {"serviceAccount": {"annotations": {"a": "b"}}}})
    assert pod(annotated, "agents")["serviceAccountName"] == "p2p-agent"


def test_the_trackers_stay_apart_and_take_variables(found):
    spec = pod(found, "trackers")
    terms = spec["affinity"]["podAntiAffinity"][REQUIRED]
    assert [one["topologyKey"] for one in terms] == ["rack", "kubernetes.io/hostname"]
    (spread,) = spec["topologySpreadConstraints"]
    assert spread["whenUnsatisfiable"] == "ScheduleAnyway"
    assert spread["labelSelector"] == {"matchLabels": {"app": "p2p-tracker"}}
    for container in spec["containers"]:
        assert [one for one in container["env"] if one["name"] == FORMAT["name"]] == [FORMAT]


def test_openshift_may_choose_the_users():
    unset = dict.fromkeys(["runAsUser", "runAsGroup", "fsGroup"])
    agents = {"podSecurityContext": None, "volumePermissions": {"enabled": False}}
    values = {"trackers": {"podSecurityContext": unset}, "backup": {"enabled": True}}
    found = objects({**values, "agents": agents})
    for component in WORKLOADS:
        text = json.dumps(pod(found, component))
        assert not [key for key in unset if f'"{key}"' in text]
    assert pod(found, "trackers")["securityContext"]["runAsNonRoot"]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_nodes_files_go_to_the_chosen_user_and_no_others_do(found, tmp_path):
    own = ["data/store/a", "data/paths/b", "home/p2p/.config/key"]
    for name in (*own, "data/foreign"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    (tmp_path / "data/paths/link").symlink_to("../foreign")
    for path in tmp_path.rglob("*"):
        os.lchown(path, 10001, 10001)
    init = containers(pod(found, "agents"))["directories"]
    *shell, script = init["command"]
    script = script.replace(" /data", " ./data").replace(" /home", " ./home")
    variables = {one["name"]: one["value"] for one in init["env"] if "value" in one}
    subprocess.run([*shell, script], cwd=tmp_path, env=os.environ | variables, check=True)
    owners = {(tmp_path / name).stat().st_uid for name in (*own, "data", "home/p2p")}
    assert (owners, (tmp_path / "data/foreign").stat().st_uid) == ({USER}, 10001)


def test_reused_values_without_security_contexts_are_refused(tmp_path):
    """Broken: 'helm upgrade --reuse-values' takes missing security contexts for removed ones."""
    chart = shutil.copytree(CHART, tmp_path / "chart")
    values = yaml.safe_load((chart / "values.yaml").read_bytes())
    del values["enabled"]
    (chart / "values.yaml").write_text(json.dumps(values))
    done = template({}, chart)
    assert done.returncode != 0
    assert "--reset-then-reuse-values" in done.stderr


def test_it_is_a_subchart_under_an_alias(default, tmp_path):
    shutil.copytree(CHART, tmp_path / "charts" / "p2p-cluster")
    needed = {"name": "p2p-cluster", "version": "*", "alias": "files", "condition": "files.enabled"}
    parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [needed]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    assert objects({"global": {"any": 1}, "files": {"enabled": True}}, tmp_path) == default
    assert objects({"files": {"enabled": False}}, tmp_path) == {}
    unset = {"files": {"trackers": {"podSecurityContext": {"runAsUser": None}}}}
    assert "runAsUser" not in pod(objects(unset, tmp_path), "trackers")["securityContext"]


@pytest.mark.parametrize(
    ("values", "cure"),
    [
        ({"enabled": False}, "condition: p2p-cluster.enabled"),
        ({"image": {"digest": "4f5e"}}, "digest"),
        ({"trackers": {"serviceAccount": {"create": False}}}, "trackers.serviceAccount.name"),
        ({"agents": {"serviceAccount": {"name": "p2p-tracker"}}}, "may read the cluster's Secrets"),
        ({"agents": {"serviceAccount": {"create": False, "annotations": {"a": "b"}}}}, "your own"),
        ({"agents": {"extraVolumes": [{"name": "data"}]}}, "rename it"),
        ({"agents": {"extraVolumeMounts": [MOUNT]}}, "add it to agents.extraVolumes"),
        ({"trackers": {"env": [{"name": "P2P_NODE_ID"}]}}, "remove it from trackers.env"),
    ],
)
def test_a_value_that_cannot_work_is_refused_with_the_cure(values, cure):
    done = template(values)
    assert done.returncode != 0
    assert cure in done.stderr
