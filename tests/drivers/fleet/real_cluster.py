"""Drives cluster.sh: a real Kubernetes in namespaces of its own, with this project's images."""

import ctypes
import io
import json
import os
import re
import shlex
import shutil
import subprocess
import tarfile
import tempfile
import tomllib
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from waiting import succeeding

ROOT = Path(__file__).resolve().parents[3]
SCRIPT = ROOT / "tests/system/fleet/kubernetes/cluster.sh"
REPOSITORY = "registry.example.com/p2p-cluster"
NODES = ("node1", "node2", "node3")
CONTROL = "10.99.0.1"
LIMIT_S = 600


def why_unavailable():
    if os.geteuid() != 0:
        return "a real Kubernetes needs root"
    if not Path("/sys/fs/cgroup/memory").is_dir():
        return "a real Kubernetes needs cgroup v1, and this machine has no /sys/fs/cgroup/memory"
    for program in ("apt-get", "micromamba"):
        if not shutil.which(program):
            return f"a real Kubernetes needs {program} for its downloads"
    return None


def settings_of(source):
    return tomllib.loads((source / "pyproject.toml").read_text())


def image_of(source):
    return f"{REPOSITORY}:{settings_of(source)['project']['version']}"


def requirements_of(source):
    """What the image of ``source`` installs, and what pip needs to build it."""
    settings = settings_of(source)
    found = ["setuptools", *settings["build-system"]["requires"]]
    recipe = (source / "deploy/container/Containerfile").read_text().replace("\\\n", " ")
    for arguments in re.findall(r"^RUN .*?pip install ([^&\n]*)", recipe, re.MULTILINE):
        for word in shlex.split(arguments):
            if word.startswith("/"):
                found += settings["project"]["dependencies"]
                for extra in re.findall(r"[\w-]+", word.partition("[")[2]):
                    found += settings["project"]["optional-dependencies"][extra]
            elif not word.startswith("-"):
                found.append(word)
    return found


def is_ready(thing):
    """Whether a pod or a node is ready, and is not being deleted."""
    states = {one["type"]: one["status"] for one in thing["status"].get("conditions", [])}
    return states.get("Ready") == "True" and "deletionTimestamp" not in thing["metadata"]


class RealCluster:
    def __init__(self, directory):
        self.state = directory / "state"
        self.clone = self.state / "clone"
        """A copy of the work tree. Commands run there, and may write files."""
        # Proxies and settings of the product must reach neither the cluster nor its images.
        self.outside = {**os.environ, "KUBE_TEST_DIR": str(directory)}
        self.inside = {
            name: value
            for name, value in self.outside.items()
            if not name.startswith(("P2P_", "HELM_")) and not name.lower().endswith("_proxy")
        }

    def script(self, *arguments, text="", check=True, cwd=ROOT):
        done = subprocess.run(
            [SCRIPT, *map(str, arguments)],
            env=self.outside if arguments[0] in ("download", "wheels") else self.inside,
            cwd=cwd,
            input=text,
            capture_output=True,
            text=True,
            timeout=2 * LIMIT_S,
        )
        assert done.returncode == 0 or not check, f"{arguments}:\n{done.stdout}{done.stderr}"
        return done

    def shell(self, commands, *, text="", check=True, cwd=None):
        """Run commands as an administrator who has kubectl and helm."""
        bash = ("bash", "-euo", "pipefail", "-c", commands)
        return self.script("run", *bash, text=text, check=check, cwd=cwd or self.clone)

    def get(self, what):
        return json.loads(self.shell(f"kubectl get {what} -o json").stdout)

    def apply(self, *objects):
        listed = {"apiVersion": "v1", "kind": "List", "items": objects}
        self.shell("kubectl apply -f -", text=json.dumps(listed))

    def nodes(self):
        return sorted(node["metadata"]["name"] for node in self.get("nodes")["items"])

    def on(self, node, commands):
        return self.script("on", node.removeprefix("node"), "sh", "-ec", commands).stdout

    def beside_the_control_plane(self, make):
        """Call ``make`` in the cluster's network. Its sockets and threads stay there."""

        def inside():
            pid = (self.state / "control.pid").read_text().strip()
            with Path(f"/proc/{pid}/ns/net").open("rb") as network:
                assert ctypes.CDLL(None).setns(network.fileno(), 0) == 0
            return make()

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(inside).result()

    def copy_work_tree(self):
        shutil.rmtree(self.clone, ignore_errors=True)
        listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
            if (ROOT / name).is_file():
                (self.clone / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self.clone / name)

    def checkout(self, commit):
        archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
        with tarfile.open(fileobj=io.BytesIO(archive)) as files:
            files.extractall(self.state / commit, filter="data")
        return self.state / commit

    def build(self, source):
        wheels = self.script("wheels", *requirements_of(source)).stdout.strip()
        self.script("build", image_of(source), source, wheels)

    def start(self, *nodes):
        def are_ready():
            assert all(is_ready(self.get(f"node {node}")) for node in nodes)

        for node in nodes:
            self.script("start", node.removeprefix("node"))
        succeeding(are_ready, LIMIT_S)

    def crash(self, node):
        self.script("crash", node.removeprefix("node"))

    def provide_volumes(self):
        """Give each of the first three nodes an empty volume, as a provisioner would."""
        free = [one for one in self.get("pv")["items"] if "claimRef" not in one["spec"]]
        for node in set(NODES) - {one["metadata"].get("labels", {}).get("node") for one in free}:
            name = f"{node}-{uuid.uuid4().hex[:8]}"
            self.on(node, f"mkdir /var/lib/{name}")
            there = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
            spec = {
                "capacity": {"storage": "100Gi"},
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": "local",
                "local": {"path": f"/var/lib/{name}"},
                "nodeAffinity": {
                    "required": {"nodeSelectorTerms": [{"matchExpressions": [there]}]}
                },
            }
            metadata = {"name": name, "labels": {"node": node}}
            self.apply(
                {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}
            )

    def describe(self):
        """What a developer needs after a failure, since the cluster will be gone."""
        commands = """
            kubectl get nodes,pods,pvc -A -o wide
            kubectl get events -A --field-selector type=Warning | tail -20
            kubectl get pods -A --no-headers | while read -r namespace pod _; do
                kubectl logs -n $namespace $pod --all-containers --prefix --tail 15 || true
            done
        """
        return self.shell(commands, check=False).stdout


@contextmanager
def running():
    """A cluster with three nodes and the image of the work tree.

    If KUBE_TEST_DIR names a directory, the cluster there is used, and it stays. Otherwise a process
    in another session removes the cluster when its input ends, even if this process is killed.
    """
    kept = os.environ.get("KUBE_TEST_DIR")
    cluster = RealCluster(Path(kept or tempfile.mkdtemp(prefix="kubernetes-")).resolve())
    with _kept(cluster) if kept else _held(cluster):
        cluster.copy_work_tree()
        cluster.build(cluster.clone)
        cluster.start(*NODES)
        yield cluster


@contextmanager
def _kept(cluster):
    cluster.script("download")
    if not cluster.state.exists():
        cluster.script("up")
    yield


@contextmanager
def _held(cluster):
    cluster.state.parent.rmdir()  # Nothing may stay if the download fails.
    cluster.script("download")
    cluster.state.parent.mkdir(mode=0o700)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    holder = subprocess.Popen([SCRIPT, "hold"], env=cluster.inside, start_new_session=True, **pipes)
    try:
        assert holder.stdout.readline() == b"ready\n", "the control plane did not start"
        yield
    finally:
        holder.communicate()
    assert not cluster.state.exists(), f"the cluster in {cluster.state} was not removed"
