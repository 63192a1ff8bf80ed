"""deploy/chart: what lets the agents learn of their nodes' servers and labels."""

import shlex
import tomllib

from fleet.chart_driver import COMMAND, helm, objects
from fleet.chart_driver import pytestmark as pytestmark


def test_each_command_runs_only_beside_the_servers_of_its_own_service():
    """Broken: quoting changes a command, or the pods of one model decide for another."""
    names = {"b": {"command": "b", "serverService": "other/b"}, "c": {"command": "c"}}
    found = objects({"agents": {"onSwitch": COMMAND, "serverService": "m/a", "switch": names}})
    settings = tomllib.loads(found["ConfigMap/p2p-agent"]["data"]["p2p.toml"])
    assert shlex.split(settings["on_switch"])[-2:] == ["m/a", COMMAND]
    assert shlex.split(settings["switch"]["b"]["command"])[-2:] == ["other/b", "b"]
    assert settings["switch"]["c"] == {"command": "c"}
    roles = (one for name, one in found.items() if name.startswith("Role/p2p-agent"))
    readable = {one["metadata"]["namespace"]: one["rules"][0]["resourceNames"] for one in roles}
    assert readable == {"m": ["a"], "other": ["b"]}


def test_a_service_without_its_namespace_is_refused():
    done = helm("template", "p2p", values={"agents": {"serverService": "model"}})
    assert done.returncode != 0
    assert "serverService" in done.stderr


def test_the_labels_are_written_before_the_agent_starts_and_while_it_runs():
    found = objects({"agents": {"nodeLabels": {"gpu": "nvidia.com/gpu.product"}}})
    pod = found["DaemonSet/p2p-agent"]["spec"]["template"]["spec"]
    (agent, beside), first = pod["containers"], pod["initContainers"][-1]
    assert first["args"] == ["--once", *beside["args"]]
    assert f"--labels-file={beside['command'][-1]}" in agent["args"]
