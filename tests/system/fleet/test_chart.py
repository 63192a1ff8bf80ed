"""deploy/chart: what it renders is valid, and equal to deploy/kubernetes but for named reasons."""

from __future__ import annotations

import json
import tomllib
from fnmatch import fnmatchcase

import pytest
import yaml
from fleet.chart_driver import COMMAND, by_name, helm, objects
from fleet.chart_driver import pytestmark as pytestmark
from fleet.pods import MANIFESTS, rendered

from tracker_raft.fleet.kubernetes import decisions

PLACED = {
    "nodeSelector": {"pool": "a"},
    "tolerations": [{"operator": "Exists"}],
    "priorityClassName": "high",
    "podAnnotations": {"team": "a"},
    "resources": {"limits": {"memory": "1Gi"}},
}
IMAGES = {
    "enabled": True,
    "registries": ["oci://registry.corp/", "oci+http://10.0.0.5:5000/"],
    "share": ["registry.corp/team"],
}
EVERYTHING = {
    "image": {"repository": "example.org/p2p", "tag": 7, "pullSecrets": ["pull"]},
    "clusterDomain": "cluster.local",
    "trust": "pinned",
    "trackers": {**PLACED, "storageClass": "fast", "storage": "1Gi"},
    "agents": {
        **PLACED,
        "hostPath": "/mnt/p2p/",
        "limit": "2T",
        "labels": {"site": "a: b"},
        "nodeLabels": {"gpu": "nvidia.com/gpu.product"},
        "onSwitch": COMMAND,
        "switchTimeout": "5m",
        "switch": {"team/a@stable": {"command": False}},
        "env": [{"name": "P2P_UP", "value": "50M"}],
        "maxUnavailable": 2,
    },
    "claimNamespaces": ["models", "123"],
    "gateways": {"s3": {"enabled": True}, "oci": IMAGES, "namespaces": ["models"]},
    "publisher": {"enabled": True},
    "external": {"enabled": True, "nodePort": 30700, "annotations": {"a": "b"}},
    "backup": {"enabled": True, "storageClass": "slow"},
    "metrics": {"podMonitors": {"enabled": True, "labels": {"release": "prometheus"}}},
}
VALUES = {
    "default": {},
    "guide": yaml.safe_load((MANIFESTS / "examples" / "values.yaml").read_bytes()),
    "least": {"singleNode": True, "gateways": {"hf": {"enabled": False}}},
    "everything": EVERYTHING,
}
TRACKER, AGENT = "StatefulSet/p2p-tracker/spec/template", "DaemonSet/p2p-agent/spec/template"
DIFFERENCES = {
    "Helm names the namespace and the pull policy, which kubectl leaves to defaults": [
        "*/metadata/namespace",
        "*/imagePullPolicy",
    ],
    "only a release has the usual labels": [
        "*/metadata/labels/app.kubernetes.io/*",
        "StatefulSet/p2p-tracker/metadata/labels/app",
        "DaemonSet/p2p-agent/metadata/labels/app",
    ],
    "the chart's trackers write the Secrets, which invite.sh writes for the manifests": [
        "Secret/*",
        "ServiceAccount/*",
        "Role/*",
        "RoleBinding/*",
        f"{TRACKER}/metadata/annotations/*",
        f"{TRACKER}/spec/serviceAccountName",
        f"{TRACKER}/spec/automountServiceAccountToken",
        f"{TRACKER}/spec/containers/keeper/*",
        f"{TRACKER}/spec/volumes/tmp/*",
    ],
    "the chart's trackers read their line from the API, and not from a volume": [
        f"{TRACKER}/spec/containers/tracker/command",
        f"{TRACKER}/spec/containers/tracker/volumeMounts/join/*",
        f"{TRACKER}/spec/volumes/join/*",
    ],
    "only the chart changes the number of trackers": [
        f"{TRACKER}/spec/containers/tracker/lifecycle/*",
    ],
    "only the chart's Secret tells a node that its key belongs to another cluster": [
        f"{AGENT}/spec/initContainers/join/command",
        f"{AGENT}/spec/initContainers/join/env/P2P_JOIN_AUTHORITIES/*",
    ],
    "a quota or a Guaranteed pod needs the chosen resources on every container": [
        f"{AGENT}/spec/initContainers/*/resources/*",
    ],
}


def leaves(value, path=()):
    """Each value with its path. Lists of named items count as maps."""
    if isinstance(value, list) and value and all(type(x) is dict and "name" in x for x in value):
        value = {one["name"]: one for one in value}
    if isinstance(value, dict) and value:
        for key, inner in value.items():
            yield from leaves(inner, (*path, key))
    else:
        yield "/".join(path), value


def test_the_chart_renders_valid_objects():
    """Broken: some values give an object that Kubernetes refuses, or a field that it ignores."""
    schemas = pytest.importorskip("kubernetes_validate", reason="pip install -e '.[deploy]'")
    distinct = {}
    for values in VALUES.values():
        linted = helm("lint", "--strict", values=values)
        assert linted.returncode == 0, linted.stdout
        distinct |= {json.dumps(one): one for one in objects(values).values()}
    for one in distinct.values():
        if one["kind"] != "PodMonitor":  # Kubernetes has no schema of it
            schemas.validate(one, "1.31", strict=True)


def test_the_manifests_differ_from_the_chart_only_for_named_reasons():
    """Broken: a probe or a right was changed in one of the two."""
    chart, plain = dict(leaves(objects({}))), dict(leaves(by_name(rendered())))
    differing = {path for path in {*chart, *plain} if chart.get(path) != plain.get(path)}
    explained = set()
    for reason, patterns in DIFFERENCES.items():
        for pattern in patterns:
            found = {path for path in differing if fnmatchcase(path, pattern)}
            assert found, f"{pattern} no longer differs because {reason}"
            explained |= found
    assert differing == explained


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"singlenode": True}, "singlenode"),
        ({"agents": {"resources": {"limit": {}}}}, "limit"),
        ({"agents": {"hostPath": "/"}}, "hostPath"),
        ({"trust": "all"}, "trust"),
        ({"trackers": {"replicas": 1}}, "replicas"),
        ({"trackers": {"replicas": 4}}, "replicas"),
        ({"gateways": {"oci": {"registries": ["registry.corp"]}}}, "registries"),
        ({"gateways": {"oci": {"share": ["oci://registry.corp/team"]}}}, "share"),
        (
            {
                "gateways": {"oci": IMAGES},
                "agents": {"env": [{"name": "P2P_ORIGINS", "valueFrom": {"secretKeyRef": {}}}]},
            },
            "gateways.oci.registries",
        ),
    ],
)
def test_a_mistyped_value_is_refused(values, named):
    done = helm("template", "p2p", values=values)
    assert done.returncode != 0
    assert named in done.stderr


def test_the_trackers_may_touch_only_their_own_empty_secrets():
    """Broken: an upgrade overwrites a line, or a tracker can read other Secrets."""
    found = objects(EVERYTHING)
    secrets = {one["metadata"]["name"]: one for one in found.values() if one["kind"] == "Secret"}
    assert {decisions.TRACKERS_SECRET, decisions.NODES_SECRET} < set(secrets)
    assert {key for one in secrets.values() for key in one} == {"apiVersion", "kind", "metadata"}
    rule, other = found["Role/p2p-tracker"]["rules"]
    assert (other["resources"], other["verbs"]) == (["statefulsets"], ["get"])
    assert (set(rule["resourceNames"]), rule["verbs"]) == (set(secrets), ["get", "patch"])
    assert not [name for name in objects({}) if name.startswith("Cluster")]


def test_the_number_of_trackers_changes_no_pod():
    """Broken: the update waits for the new pods, which the old keepers do not admit."""
    three, five = objects({}), objects({"trackers": {"replicas": 5}})
    assert five["StatefulSet/p2p-tracker"]["spec"]["replicas"] == 5
    five["StatefulSet/p2p-tracker"]["spec"]["replicas"] = 3
    assert five == three


def test_two_releases_share_no_object_and_nothing_on_a_node():
    agents = {**EVERYTHING["agents"], "hostPath": "/mnt/second"}
    gateways = {"oci": {"enabled": True, "port": 7184}}
    second = {**EVERYTHING, "agents": agents, "claimName": "second", "gateways": gateways}
    taken = []
    for namespace, values in (("a", EVERYTHING), ("b", second)):
        text = helm("template", "p2p", "--namespace", namespace, values=values).stdout
        found = [*filter(None, yaml.safe_load_all(text))]
        names = {(x["kind"], x["metadata"].get("namespace"), x["metadata"]["name"]) for x in found}
        ends = "/hostPort", "/hostPath/path", "/local/path"
        taken.append(names | {one for path, one in leaves(by_name(found)) if path.endswith(ends)})
    assert {7184, "/mnt/second/data/paths"} < taken[1]
    assert taken[0].isdisjoint(taken[1])


def test_the_keepers_may_free_only_their_volumes_and_only_if_allowed():
    values = {"claimNamespaces": ["models"]}
    found = objects(values)
    (rule,) = found["ClusterRole/p2p-volumes.fleet"]["rules"]
    (volume,) = rule["resourceNames"]
    assert f"PersistentVolume/{volume}" in found
    assert f"--volume={volume}" in json.dumps(found["StatefulSet/p2p-tracker"])
    assert "ValidatingAdmissionPolicyBinding/p2p-agent.fleet" in found
    found = objects({**values, "clusterWide": {"freeVolumes": False, "holdHostPath": False}})
    assert not [name for name in found if name.startswith(("Cluster", "Validating"))]
    assert "--volume" not in json.dumps(found)


def test_a_switch_command_arrives_as_it_was_written():
    settings = tomllib.loads(objects(EVERYTHING)["ConfigMap/p2p-agent"]["data"]["p2p.toml"])
    assert settings == {
        "on_switch": COMMAND,
        "switch_timeout": "5m",
        "switch": {"team/a@stable": {"command": False}},
    }


def agent_of(values):
    (agent,) = objects(values)["DaemonSet/p2p-agent"]["spec"]["template"]["spec"]["containers"]
    return agent


def test_the_agents_join_the_group_of_the_servers():
    values = {
        "agents": {"serverGroup": 1_000_002, "podSecurityContext": {"supplementalGroups": [7]}}
    }
    pod = objects(values)["DaemonSet/p2p-agent"]["spec"]["template"]["spec"]
    assert pod["securityContext"]["supplementalGroups"] == [7, 1_000_002]
    assert "--server-group=1000002" in agent_of(values)["args"]
    assert not any("--server-group" in one for one in agent_of({})["args"])


def test_the_mirror_of_images_is_only_for_its_node():
    """Broken: other machines reach the port, or a Service or a policy leads pods to it."""
    values = {"gateways": {"oci": {"enabled": True}, "namespaces": ["models"]}}
    agent = agent_of(values)
    (port,) = (one for one in agent["ports"] if "hostPort" in one)
    assert (port["hostIP"], port["hostPort"]) == ("127.0.0.1", 7183)
    assert {"--oci-from=$(NODE_IP)", "--oci-from=gateway"} < set(agent["args"])
    assert "NODE_IP" in [one["name"] for one in agent["env"]]
    naming = [name for name, one in objects(values).items() if "7183" in json.dumps(one)]
    assert naming == ["DaemonSet/p2p-agent"]


def test_listed_registries_join_the_other_origins():
    """Broken: one of two variables with the same name hides the other."""
    own = {"name": "P2P_ORIGINS", "value": "s3://models/"}
    agent = agent_of({"gateways": {"oci": IMAGES}, "agents": {"env": [own]}})
    (origins,) = (one["value"] for one in agent["env"] if one["name"] == "P2P_ORIGINS")
    assert origins.split() == [*IMAGES["registries"], "s3://models/"]
    assert "--oci-share=registry.corp/team" in agent["args"]


@pytest.mark.parametrize("oci", [None, {**IMAGES, "enabled": False}])
def test_the_values_of_a_mirror_that_is_off_change_nothing(oci):
    assert objects({"gateways": {"oci": oci}}) == objects({})


def test_a_long_numeric_tag_keeps_its_digits():
    """Broken: Helm reads the number as a float, and the pods pull the tag 2.0261227e+07."""
    assert agent_of({"image": {"tag": 20261227}})["image"].endswith(":20261227")


def test_optional_values_may_be_null():
    """Broken: the chart does not render, or every agent refuses its empty --limit."""
    unset = {"podAnnotations": None}
    agent = agent_of({"trackers": unset, "agents": {**unset, "limit": None, "reserve": None}})
    assert not [one for one in agent["args"] if one.startswith(("--limit", "--reserve"))]


def test_agents_leave_more_of_the_disk_free_than_a_kubelet_wants():
    """Broken: the store fills a node's disk, and the kubelet evicts pods."""
    assert "--reserve=20%" in agent_of({})["args"]


def test_values_that_the_pods_need_may_not_be_null():
    """Broken: the chart renders the image "%!s(<nil>)", or backups that never start."""
    needed = {
        "image": ["repository"],
        "trackers": ["storage"],
        "agents": ["hostPath"],
        "backup": ["every", "keep", "storage"],
    }
    values = {section: dict.fromkeys(keys) for section, keys in needed.items()}
    done = helm("template", "p2p", values={**values, "trust": None})
    assert done.returncode != 0
    for name in ("trust", *needed, *(key for keys in needed.values() for key in keys)):
        assert name in done.stderr
