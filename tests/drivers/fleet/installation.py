"""The installation of docs/fleet/kubernetes.md on a real cluster, as its operator sees it."""

import json
import re
import subprocess
import textwrap
import uuid
from contextlib import contextmanager
from pathlib import Path

from waiting import succeeding

from fleet.real_cluster import SCRIPT, image_of, is_ready

TRACKERS = ("p2p-tracker-0", "p2p-tracker-1", "p2p-tracker-2")
WRITER = Path(__file__).parents[2] / "system/fleet/kubernetes/tag_writer.py"
WAIT_S = 240
ASK = "from urllib.request import urlopen; print(urlopen('http://127.0.0.1:8000').read().decode())"


def blocks_of(page, heading):
    """The blocks of commands in one section of a page."""
    section = re.search(rf"^#+ {heading}\n(.*?)(?=^#|\Z)", page.read_text(), re.M | re.S)
    assert section, f"{page} has no section {heading!r}"
    return [textwrap.dedent(block) for block in re.findall(r"(?:^    .*\n)+", section[1], re.M)]


class Installation:
    def __init__(self, cluster):
        self.cluster = cluster

    def guide(self, heading):
        return blocks_of(self.cluster.clone / "docs/fleet/kubernetes.md", heading)

    def paste(self, heading):
        return self.cluster.shell("".join(self.guide(heading))).stdout

    def command(self, heading, beginning):
        """The one command of a section that begins like this."""
        lines = "".join(self.guide(heading)).splitlines()
        [found] = [line for line in lines if line.startswith(beginning)]
        return found

    def kubectl(self, arguments, **options):
        return self.cluster.shell(f"kubectl {arguments}", **options).stdout

    def has(self, thing):
        return bool(self.kubectl(f"get {thing} --ignore-not-found -o name"))

    def pods(self, app):
        found = self.cluster.get(f"pods --all-namespaces -l app={app}")["items"]
        return {pod["metadata"]["name"]: pod for pod in found}

    def wipe(self):
        """Leave nothing of an earlier stage or run, and provide empty volumes."""
        if self.has("pvc,statefulsets,daemonsets") or self.has("namespace models"):
            self.cluster.shell("""
                kubectl delete namespace models --ignore-not-found
                helm uninstall p2p --ignore-not-found
                kubectl delete -k deploy/kubernetes --ignore-not-found
                kubectl delete jobs,daemonsets,pods,secrets,pvc --all --now
            """)
        for node in self.cluster.nodes():
            self.cluster.on(node, "rm -rf /var/lib/p2p-cluster")
        self.cluster.provide_volumes()

    # -- trackers and agents ----------------------------------------------------------------------

    def operate(self, command, *, at=TRACKERS[0]):
        return self.kubectl(f"exec {at} -c tracker -- p2p-cluster {command} --data-dir /data/node")

    def status(self):
        """It fails unless there is a leader and every tracker is well."""
        return json.loads(self.operate("status --json"))

    def agents(self):
        """The id of the key of each live agent, by its node."""
        found = json.loads(self.operate("agents --json"))["agents"]
        return {agent["host"]: agent["key"] for agent in found if agent["state"] == "live"}

    def settle(self):
        """Wait until all pods are up to date and ready, and each node's agent is registered."""

        def is_healthy():
            assert sorted(node["id"] for node in self.status()["nodes"]) == [*TRACKERS]
            assert sorted(self.agents()) == self.cluster.nodes()

        for workload in ("statefulset/p2p-tracker", "daemonset/p2p-agent"):
            self.kubectl(f"rollout status {workload} --timeout {WAIT_S}s")
        succeeding(is_healthy, WAIT_S)

    def evict(self, pod):
        """Evict a tracker as soon as the disruption budget allows it, as a drain does."""
        old = self.pods("p2p-tracker")[pod]["metadata"]["uid"]
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        request = f"create --raw /api/v1/namespaces/default/pods/{pod}/eviction -f -"

        def is_replaced():
            new = self.pods("p2p-tracker").get(pod)
            assert new and new["metadata"]["uid"] != old and is_ready(new)

        succeeding(lambda: self.kubectl(request, text=json.dumps(eviction)), WAIT_S)
        succeeding(is_replaced, WAIT_S)

    # -- releases ---------------------------------------------------------------------------------

    def release(self, text):
        """Run the guide's Job with other weights. Return whether it succeeded, and its output."""
        job = (self.cluster.clone / "deploy/kubernetes/examples/publish-job.yaml").read_text()
        assert "echo one >" in job
        self.kubectl("delete job publish --ignore-not-found --cascade=foreground")
        self.kubectl("create -f -", text=job.replace("echo one >", f"echo {text} >"))

        def has_succeeded():
            status = self.cluster.get("job publish")["status"]
            assert "succeeded" in status or "failed" in status, "the Job has not ended"
            return "succeeded" in status

        return succeeding(has_succeeded, WAIT_S), self.kubectl("logs job/publish")

    def servers(self):
        """The pod of the model server on each node that is ready."""
        pods = self.pods("model").items()
        return {pod["spec"]["nodeName"]: name for name, pod in pods if is_ready(pod)}

    def answers(self):
        """What the server of each node answers."""
        return {
            node: self.kubectl(f'exec -n models {pod} -- python3 -c "{ASK}"').strip()
            for node, pod in self.servers().items()
        }

    def wait_until_all_serve(self, text):
        def all_serve():
            assert self.answers() == dict.fromkeys(self.cluster.nodes(), text)

        succeeding(all_serve, WAIT_S)

    @contextmanager
    def reloads(self):
        """Afterwards it lists the first and the last request of each server that was reloaded."""

        def requests(pod):
            log = self.kubectl(f"logs -n models {pod} --timestamps")
            return re.findall(r'^(\S+) .*"(GET|POST) / ', log, re.M)

        known = {pod: len(requests(pod)) for pod in self.servers().values()}
        spans = []
        yield spans
        for pod, count in known.items():
            new = requests(pod)[count:]
            if posts := [time for time, method in new if method == "POST"]:
                spans.append((posts[0], new[-1][0]))
        spans.sort()

    # -- a writer ---------------------------------------------------------------------------------

    def start_client(self, node, image):
        """Start the pod ``client``. It joins, and pushes two versions of the name it returns."""
        self.kubectl("delete pod client --ignore-not-found --now")
        place = json.dumps({"spec": {"nodeName": node}})
        self.kubectl(f"run client --image {image} --overrides '{place}' --command sleep infinity")
        self.kubectl(f"wait --for condition=Ready pod/client --timeout {WAIT_S}s")
        line, name = self.operate("invite --as publisher"), f"writer-{uuid.uuid4().hex[:8]}"
        self.kubectl(f"exec -i client -- p2p-cluster join --name {name} -", text=line)
        push = f"echo $n > /tmp/file; p2p-cluster push /tmp/file --name {name}"
        self.kubectl(f"exec client -- sh -ec 'for n in 1 2; do {push}; done'")
        return name

    @contextmanager
    def writing(self, figures, *, node="node1", image=None):
        """A pod moves a tag of the yielded name all the time, and no write may fail."""
        name = self.start_client(node, image or image_of(self.cluster.clone))
        command = ["kubectl", "exec", "-i", "client", "--", "python3", "-c", WRITER.read_text()]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        writer = subprocess.Popen([SCRIPT, "run", *command, name], env=self.cluster.inside, **pipes)
        try:
            assert writer.stdout.readline() == "writing\n"
            yield name
        finally:
            output, _ = writer.communicate("stop\n", timeout=WAIT_S)
        summary = json.loads(output)
        pauses = ", ".join(f"{pause_s:.2f} s at {when}" for pause_s, when in summary["longest"])
        figures(f"{summary['writes']} writes, {len(summary['failures'])} failed")
        figures(f"the longest pauses, whose goal is 2 s, were {pauses}")
        assert summary["failures"] == []
        self.kubectl("delete pod client --now --wait=false")
