"""Does what a kubelet does with a pod, on a machine of :mod:`machines`.

It follows commands, variables, users, capabilities, volumes and a read-only root. All containers of
a pod see all its mounts, and all pods are on one node. No scheduler, proxy or network policy runs.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from containers import LIMIT_S, USER, Container, substituted, volume
from machines import ROOT, Machine

MANIFESTS = ROOT / "deploy" / "kubernetes"
NODE = "gpu-node-1"


@cache
def rendered() -> list[dict[str, Any]]:
    """What ``kubectl apply -k`` would send."""
    command = ["kubectl", "kustomize", MANIFESTS]
    return [*yaml.safe_load_all(subprocess.run(command, capture_output=True, check=True).stdout)]


def template(kind: str, name: str) -> dict[str, Any]:
    """The pod of a workload of the kustomization."""
    (found,) = (one for one in rendered() if (one["kind"], one["metadata"]["name"]) == (kind, name))
    return found["spec"]["template"]["spec"]


def pod_in(file: str) -> dict[str, Any]:
    spec = yaml.safe_load((MANIFESTS / file).read_text(encoding="utf-8"))["spec"]
    return spec["template"]["spec"] if "template" in spec else spec


class Kubelet:
    """``place``: a new directory for volumes and logs."""

    def __init__(self, machines: Mapping[str, Machine], addresses: Mapping[str, str], place: Path):
        self._machines = machines
        self._addresses = addresses
        self._place = place
        self._secrets: dict[str, dict[str, bytes]] = {}
        self._projections: list[tuple[str, Path, int, int]] = []
        self._mounted: set[str] = set()
        self.running: dict[str, Container] = {}

    def host_path(self, path: str) -> Path:
        """Where ``path`` of the node is."""
        return self._place / "node" / path.lstrip("/")

    def create_secret(self, name: str, files: Mapping[str, bytes]) -> None:
        self._secrets[name] = dict(files)
        for secret, *where in self._projections:
            if secret == name:
                _project(files, *where)

    def start(self, name: str, pod: dict[str, Any], **more: str) -> Container:
        """Run the init containers, and start the main one with ``more`` variables. A pod that ran
        before keeps its volumes."""
        (main,) = pod["containers"]
        if name not in self._mounted:
            self._mounted.add(name)
            self._mount(name, pod)
        for before in pod.get("initContainers", ()):
            init = self._run(name, pod, before, {})
            assert init.process.wait(LIMIT_S) == 0, init.said()
        self.running[name] = self._run(name, pod, main, more)
        return self.running[name]

    def _mount(self, name: str, pod: dict[str, Any]) -> None:
        (main,) = pod["containers"]
        volumes = {one["name"]: one for one in pod.get("volumes", ())}
        group = pod.get("securityContext", {}).get("fsGroup", 0)
        for mount in main["volumeMounts"]:
            source = self._place / name / mount["name"]
            match volumes.get(mount["name"]):
                case {"hostPath": {"path": path, "type": kind}}:
                    source = self.host_path(path)
                    assert source.is_dir() or kind == "DirectoryOrCreate"
                    source.mkdir(0o755, parents=True, exist_ok=True)
                case {"emptyDir": _}:
                    volume(source, 0o777, 0)
                case {"secret": {"secretName": secret, **options}}:
                    where = volume(source, 0o3777, 0), options.get("defaultMode", 0o644), group
                    self._projections.append((secret, *where))
                    if not options.get("optional") or secret in self._secrets:
                        _project(self._secrets[secret], *where)
                case None:  # a claim, with fsGroup: of root, and the group may write
                    volume(source, 0o2775, 0)
                case other:
                    raise AssertionError(f"unknown volume {other}")
            self._machines[name].mount(source, mount["mountPath"])
            if mount.get("readOnly"):
                self._machines[name].make_read_only(mount["mountPath"])
        if main.get("securityContext", {}).get("readOnlyRootFilesystem"):
            self._machines[name].make_read_only("/")

    def _run(
        self, name: str, pod: dict[str, Any], container: dict[str, Any], more: Mapping[str, str]
    ) -> Container:
        fields = {
            "metadata.name": name.split(".")[0],
            "metadata.namespace": "default",
            "spec.nodeName": NODE,
            "status.podIP": self._addresses[name],
        }
        known = dict(more)
        for one in container.get("env", ()):
            match one:
                case {"value": value}:
                    known[one["name"]] = substituted(value, known)
                case {"valueFrom": {"fieldRef": {"fieldPath": field}}}:
                    known[one["name"]] = fields[field]
                case {"valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}:
                    known[one["name"]] = self._secrets[secret][key].decode()
                case other:
                    raise AssertionError(f"unknown variable {other}")
        words = [*container.get("command", ["p2p-cluster"]), *container.get("args", ())]
        # All nodes share the disk of this machine, whose free space must not decide a test.
        words = ["--reserve=0" if str(one).startswith("--reserve=") else one for one in words]
        rights = {**pod.get("securityContext", {}), **container.get("securityContext", {})}
        added = rights["capabilities"].get("add", ()) if "capabilities" in rights else None
        return Container(
            self._machines[name],
            [substituted(word, known) for word in words],
            known,
            self._place / f"{name}.log",
            user=rights.get("runAsUser", USER),
            capabilities=added,
        )


def _project(files: Mapping[str, bytes], place: Path, mode: int, group: int) -> None:
    """Write a Secret as the kubelet does: files of root, behind two links."""
    (data := place / "..2026_01_01").mkdir(0o755)
    (place / "..data").symlink_to(data.name)
    for name, content in files.items():
        (data / name).write_bytes(content)
        (data / name).chmod(mode)
        shutil.chown(data / name, 0, group)
        (place / name).symlink_to(f"..data/{name}")
