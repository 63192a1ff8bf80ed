"""deploy/kubernetes: the manifests are valid, and they make a fleet."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml
from containers import ROOT, Container, status_of, voters
from fleet.pods import MANIFESTS, NODE, Kubelet, pod_in, rendered, template
from machines import Machine, network, why_no_machines
from waiting import succeeding, wait_until

from tracker_raft.config import Address

pytestmark = pytest.mark.skipif(shutil.which("kubectl") is None, reason="kubectl is missing")
needs_machines = pytest.mark.skipif(why_no_machines() is not None, reason=str(why_no_machines()))
GET = """\
import ssl, sys, urllib.request
anyone = ssl._create_unverified_context()
print(urllib.request.urlopen(sys.argv[1], timeout=60, context=anyone).read().decode())
"""
"""What the kubelet does: no certificate, and none is checked."""
TRACKERS = [f"p2p-tracker-{at}.p2p-tracker.default.svc" for at in range(3)]
AGENT = "p2p-hf"
"""Its pod has the name of the Service, which leads to it."""
EXAMPLES = ("placed-model", "hf-endpoint", "secret-identity")
WEIGHTS = "not many weights"


@pytest.mark.extended
def test_kubernetes_takes_the_manifests() -> None:
    """Broken: ``kubectl apply`` refuses a file, ignores a misspelt field, or lacks an image."""
    schemas = pytest.importorskip("kubernetes_validate", reason="pip install -e '.[deploy]'")
    others = [MANIFESTS / "peers.yaml", *(MANIFESTS / "examples").iterdir()]
    others.remove(MANIFESTS / "examples" / "values.yaml")  # the chart's
    loaded = [document for one in others for document in yaml.safe_load_all(one.read_bytes())]
    for document in (*rendered(), *loaded):
        schemas.validate(document, "1.31", strict=True)
    images = set(re.findall(r"image: (\S*p2p-cluster\S*)", yaml.safe_dump([*rendered(), *loaded])))
    assert images == {template("StatefulSet", "p2p-tracker")["containers"][0]["image"]}


def invite_all(kubelet: Kubelet, operator: Machine) -> None:
    """Make the Secrets as invite.sh does, and as the comment in secret-identity.yaml says."""
    first = kubelet.running[TRACKERS[0]]
    script = (MANIFESTS / "invite.sh").read_text(encoding="utf-8")
    (command,) = re.findall(r'-- (p2p-cluster invite .+) "\$@"', script)
    for secret, options in re.findall(r"^invite (\S+) (.+)$", script, re.MULTILINE):
        line = first.execute(*shlex.split(f"{command} {options}")).strip()
        kubelet.create_secret(secret, {"line": line.encode()})
    example = (MANIFESTS / "examples" / "secret-identity.yaml").read_text(encoding="utf-8")
    (join,) = re.findall(r"^#   (XDG_CONFIG_HOME=.+)$", example, re.MULTILINE)
    (created,) = re.finditer(r"create secret generic (\S+) --from-file=(\S+)", example)
    wait_until(lambda: voters(status_of(first)) == 3, "all have joined", 60)
    operator.run(f"cd && echo '{line}' > line && {join}")
    place = operator.files / "root" / created[2]
    kubelet.create_secret(created[1], {one.name: one.read_bytes() for one in place.iterdir()})


def require_scraped(machine: Machine, line: str) -> None:
    """Run Prometheus with the settings of docs/metrics.md, and DNS names as its targets."""
    text = (ROOT / "docs" / "metrics.md").read_text(encoding="utf-8")
    config = yaml.safe_load("".join(re.findall(r"```yaml\n(.+?)```", text, re.DOTALL)))
    trackers, agents = config["scrape_configs"]
    trackers["static_configs"] = [{"targets": [f"{name}:7080" for name in TRACKERS]}]
    agents["static_configs"] = [{"targets": [f"{AGENT}:7180"]}]
    by_name = {**trackers, "job_name": "by-name", "tls_config": dict(trackers["tls_config"])}
    del by_name["tls_config"]["server_name"]
    config = {"global": {"scrape_interval": "1s"}, "scrape_configs": [trackers, agents, by_name]}
    machine.run(f"XDG_CONFIG_HOME=/etc/prometheus p2p-cluster join '{line}'")
    machine.run(f"echo '{json.dumps(config)}' > /run/scrape.yml")
    command = "prometheus", "--config.file=/run/scrape.yml", "--storage.tsdb.path=/run/tsdb"
    log = machine.files.with_name("prometheus.log")
    server = Container(machine, [*command, "--web.listen-address=127.0.0.1:9090"], {}, log, user=0)

    def all_are_up() -> None:
        reply = machine.run(f"python3 -c '{GET}' http://127.0.0.1:9090/api/v1/targets")
        targets = json.loads(reply)["data"]["activeTargets"]
        assert [(one["health"], one["lastError"]) for one in targets] == [("up", "")] * 7

    try:
        succeeding(all_are_up, 60)
    finally:
        server.stop()


def output_of(job: Container) -> str:
    assert job.process.wait(60) == 0, job.said()
    return job.said()


@pytest.mark.seconds(90)
@needs_machines
@pytest.mark.skipif(shutil.which("prometheus") is None, reason="prometheus is missing")
@pytest.mark.parametrize(
    "net",
    [
        pytest.param("fd00::", marks=pytest.mark.extended),
        pytest.param("10.0.0.", marks=pytest.mark.slow),
    ],
)
def test_the_manifests_make_a_fleet(installed: Path, tmp_path: Path, net: str) -> None:
    """Broken: a pod begins a cluster of its own, never gets ready, or takes the leadership with it
    when it is replaced; a job cannot read its model, or can read the node's key."""
    hub = pytest.importorskip("huggingface_hub")
    names = [*TRACKERS, AGENT, "peer", "user", *EXAMPLES]
    addresses = {name: f"{net}{at}" for at, name in enumerate(names, 1)}
    with ExitStack() as ends:
        machines = ends.enter_context(network(addresses, tmp_path / "machines", installed))
        kubelet, user = Kubelet(machines, addresses, tmp_path / "volumes"), machines["user"]
        ends.callback(lambda: [one.stop() for one in kubelet.running.values()])
        tracker = template("StatefulSet", "p2p-tracker")
        first, _, last = (kubelet.start(name, tracker) for name in TRACKERS)
        invite_all(kubelet, user)
        said = first.execute("p2p-cluster", "doctor", "--data-dir=/data/node")
        assert "p2p-tracker-2 are running" in said
        said = first.execute("p2p-cluster", "page", "--data-dir=/data/node")
        assert f"https://{TRACKERS[0]}:7080/link/" in said

        (container,) = tracker["containers"]
        for kind in ("startupProbe", "livenessProbe", "readinessProbe"):
            probe = container[kind]["httpGet"]
            (port,) = (one for one in container["ports"] if one["name"] == probe["port"])
            where = Address(addresses[TRACKERS[2]], port["containerPort"])
            url = f"{probe['scheme'].lower()}://{where}{probe['path']}"
            assert "failed" not in user.run(f"python3 -c '{GET}' '{url}'")

        agent = kubelet.start(AGENT, template("DaemonSet", "p2p-agent"))
        peer = kubelet.start("peer", pod_in("peers.yaml"))
        line = first.execute(
            "p2p-cluster", "invite", "--as=publisher", "--uses=2", "--data-dir=/data/node"
        )
        user.run(f"p2p-cluster join '{line}' && mkdir /run/a && echo {WEIGHTS} > /run/a/weights")
        wait_until(lambda: "serving" in agent.said() or agent.process.poll(), "the agent")
        # It serves before it registers.
        assert NODE in user.run("p2p-cluster agents --wait 1 --timeout 60s"), agent.said()
        user.run("p2p-cluster share /run/a --name team/a --copies 1")
        assert WEIGHTS in peer.execute("cat", "/data/files/a/weights")
        user.run(f"p2p-cluster place team/a --on host={NODE}")

        placed = kubelet.start("placed-model", pod_in("examples/placed-model.yaml"))
        assert "/p2p/team/a/weights" in output_of(placed)
        for shown in ("/var/lib/p2p-cluster/data", "/var/lib/p2p-peer/files"):
            assert not list(kubelet.host_path(shown).rglob("key.pem"))
        machines["hf-endpoint"].mount(Path(hub.__file__).parents[1], "/opt/site")
        loads = kubelet.start(
            "hf-endpoint", pod_in("examples/hf-endpoint.yaml"), PYTHONPATH="/opt/site"
        )
        snapshot = re.findall(r"^/cache/\S+$", output_of(loads), re.MULTILINE)[-1]
        assert WEIGHTS in loads.execute("cat", f"{snapshot}/weights")
        fetches = kubelet.start("secret-identity", pod_in("examples/secret-identity.yaml"))
        output_of(fetches)
        assert WEIGHTS in fetches.execute("cat", "/data/a/weights")

        assert agent.stop() == 0
        agent = kubelet.start(AGENT, template("DaemonSet", "p2p-agent"))
        assert "already joined" in agent.said()
        require_scraped(user, line)

        leader = status_of(last)["leader"]
        (leading,) = (name for name in TRACKERS if name.startswith(leader))
        (other, _) = (name for name in TRACKERS if name != leading)
        assert kubelet.running[leading].stop() == 0
        # While a tracker is down, 'status' ends with 3.
        command = "p2p-cluster status --json --data-dir /data/node || test $? = 3"

        def election():
            """None while one of the two that run is slow to give its status."""
            after = json.loads(kubelet.running[other].execute("sh", "-c", command))
            assert after["election"] is not None, after
            return after["election"]

        assert succeeding(election)["reason"] == f"leadership transferred by {leader}"
