"""Debian's docker-registry and containerd on the hosts of :mod:`bench.harness.hosts`.

Those hosts have no route out, which matters here: a client that cannot use a mirror turns to the
registry in the image's name.
"""

from __future__ import annotations

import gzip
import hashlib
import json
import os
import platform
import re
import shutil
import tarfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.harness.hosts import Host
from bench.harness.measure import MIB

PROGRAMS = ("docker-registry", "containerd", "ctr", "curl")
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
PULL_S = 900.0
"""Eight direct pulls over one limited link take about five minutes."""
OCI = "application/vnd.oci.image"
CONTAINERD = """\
version = 2
root = "{root}"
state = "{run}/state"
disabled_plugins = {unused}
grpc.address = "{run}/socket"
[[plugins."io.containerd.transfer.v1.local".unpack_config]]
platform = "linux/{architecture}"
snapshotter = "{snapshotter}"
"""
UNUSED_PLUGINS = ("grpc.v1.cri", "cri.v1.images", "cri.v1.runtime", "internal.v1.opt", "nri.v1.nri")
"""They would touch the machine's own directories."""


def missing(*more: str) -> list[str]:
    """The programs that are not installed, of :data:`PROGRAMS` and ``more``."""
    return [program for program in (*PROGRAMS, *more) if shutil.which(program) is None]


def _write_layer(path: Path, name: str, size: int) -> str:
    """Pack one file of random bytes, and return the digest of the layer without compression."""
    entry = tarfile.TarInfo(name)
    entry.size = size
    unpacked = hashlib.sha256()
    with gzip.open(path, "wb", compresslevel=0) as layer:  # random bytes do not shrink

        def write(data: bytes) -> None:
            unpacked.update(data)
            layer.write(data)

        write(entry.tobuf())
        for start in range(0, size, MIB):
            write(os.urandom(min(MIB, size - start)))
        write(bytes(-size % tarfile.BLOCKSIZE + 2 * tarfile.BLOCKSIZE))
    return f"sha256:{unpacked.hexdigest()}"


class DockerRegistry:
    """A registry with TLS on ``host``. With ``login``, only that user may use it."""

    def __init__(
        self,
        host: Host,
        certificate: tuple[str, str],
        port: int = 5000,
        login: tuple[str, str] | None = None,
    ) -> None:
        """``certificate``: with its key. ``login``: "USER:PASSWORD", and its line of htpasswd."""
        self.host, self.name = host, f"{host.address}:{port}"
        self.directory = host.home / f"registry-{port}"
        self.directory.mkdir()
        self._curl = ["curl", "-sSf", "--cacert", certificate[0]]
        tls = {"certificate": certificate[0], "key": certificate[1]}
        settings = {
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": str(self.directory)}},
            "http": {"addr": self.name, "tls": tls},
        }
        if login is not None:
            (users := self.directory / "htpasswd").write_text(login[1], encoding="ascii")
            settings["auth"] = {"htpasswd": {"realm": "registry", "path": str(users)}}
            self._curl += ["--user", login[0]]
        (self.directory / "settings.yml").write_text(json.dumps(settings), encoding="utf-8")
        command = "docker-registry", "serve", self.directory / "settings.yml"
        self.process = host.start(*command, ready="listening on")

    def requests(self) -> int:
        """Count the lines of the access logs of all registries on this host."""
        logs = (one.read_text(errors="replace") for one in self.host.home.glob("*.log"))
        return sum(len(re.findall('"(?:GET|HEAD) /v2/', one)) for one in logs)

    def push(self, repository: str, tag: str, sizes: Sequence[int]) -> str:
        """Make an image with a random layer of each size, and return its digest."""
        base, draft = f"https://{self.name}/v2/{repository}", self.directory / "draft"

        def put(url: str, media_type: str) -> None:
            self.host.run(*self._curl, "-T", draft, "-H", f"Content-Type: {media_type}", url)

        def described() -> dict[str, object]:
            with draft.open("rb") as file:
                digest = hashlib.file_digest(file, "sha256").hexdigest()
            return {"digest": f"sha256:{digest}", "size": draft.stat().st_size}

        def upload(media_type: str) -> dict[str, object]:
            blob = described()
            begin = "-X", "POST", "-w", "%header{location}", f"{base}/blobs/uploads/"
            url = self.host.run(*self._curl, *begin)
            put(f"{url}&digest={blob['digest']}", "application/octet-stream")
            return {"mediaType": media_type, **blob}

        unpacked, layers = [], []
        for number, size in enumerate(sizes):
            unpacked.append(_write_layer(draft, f"file{number}", size))
            layers.append(upload(f"{OCI}.layer.v1.tar+gzip"))
        rootfs = {"type": "layers", "diff_ids": unpacked}
        draft.write_text(
            json.dumps({"os": "linux", "architecture": ARCHITECTURE, "rootfs": rootfs})
        )
        kind, config = f"{OCI}.manifest.v1+json", upload(f"{OCI}.config.v1+json")
        manifest = {"schemaVersion": 2, "mediaType": kind, "config": config, "layers": layers}
        draft.write_text(json.dumps(manifest))
        put(f"{base}/manifests/{tag}", kind)
        return str(described()["digest"])


class Containerd:
    """A running containerd. ``hosts`` is its directory for ``REGISTRY/hosts.toml``."""

    def __init__(self, host: Host, run: Path, snapshotter: str) -> None:
        self._host, self._snapshotter = host, snapshotter
        self._ctr = "ctr", "--address", run / "socket"
        self.hosts = run / "hosts"
        self.hosts.mkdir()

    def configure(self, registry: str, text: str) -> None:
        (self.hosts / registry).mkdir(exist_ok=True)
        (self.hosts / registry / "hosts.toml").write_text(text, encoding="utf-8")

    def use_only(self, registry: str, mirror: str) -> None:
        """Pull through ``mirror``, and fail where containerd would turn to the registry."""
        self.configure(registry, f'server = "{mirror}"\n[host."{mirror}"]\n')

    def pull(self, image: str, *options: str) -> None:
        """Download and unpack. containerd checks every digest."""
        where = "--snapshotter", self._snapshotter, "--hosts-dir", self.hosts
        self._host.run(*self._ctr, "images", "pull", *where, *options, image, limit_s=PULL_S)

    def fetch(self, image: str) -> None:
        """Download without unpacking."""
        self._host.run(
            *self._ctr, "content", "fetch", "--hosts-dir", self.hosts, image, limit_s=PULL_S
        )

    def digest_of(self, image: str) -> str:
        listed = self._host.run(*self._ctr, "images", "list", f'name=="{image}"')
        return listed.splitlines()[1].split()[2]


@contextmanager
def containerd(host: Host, snapshotter: str = "overlayfs") -> Iterator[Containerd]:
    """An empty containerd on ``host``. Its images are removed at the end."""
    # A socket's path must be short, and a home's may be long.
    with TemporaryDirectory(dir=host.home) as root, TemporaryDirectory(prefix="ctr-") as run:
        settings = CONTAINERD.format(
            root=root,
            run=run,
            unused=json.dumps([f"io.containerd.{name}" for name in UNUSED_PLUGINS]),
            architecture=ARCHITECTURE,
            snapshotter=snapshotter,
        )
        Path(run, "config.toml").write_text(settings, encoding="utf-8")
        command = "containerd", "--config", Path(run, "config.toml")
        process = host.start(*command, ready="successfully booted")
        try:
            yield Containerd(host, Path(run), snapshotter)
        finally:
            process.kill()
            process.wait()
