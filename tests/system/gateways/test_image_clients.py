"""Real containerd, skopeo and podman pull from docker-registry through the mirror.

They use the settings of docs/fleet/images.md, on hosts in network namespaces without a route out.
"""

from __future__ import annotations

import json

import pytest
from gateways.image_guide import hosts_toml, registries_conf
from needs import needs_namespaces
from waiting import wait_until

from bench.harness.certificates import make_certificate
from bench.harness.containers import DockerRegistry, containerd, missing
from bench.harness.hosts import hosts, on_each

ABSENT = missing("skopeo", "podman", "openssl")
pytestmark = [
    pytest.mark.full,
    needs_namespaces,
    pytest.mark.skipif(bool(ABSENT), reason=f"not installed: {ABSENT}"),
]
LAYERS = (6_000_000, 100, 300_000)
LOGIN, HTPASSWD = "ann:secret", "ann:$2b$04$BGTWAvfqYqQCkii.9V7p4ucXC/RkZFBkS/OLMMf8z3zYcwKnuCLxm"
OWN_CACHES = 'for d in /run /var/lib /dev/shm; do mount -t tmpfs tmpfs $d; done; exec "$@"'
"""As root, skopeo and podman write there whatever their options say."""


class Site:
    """A public and a private registry on the tracker's host, and two hosts with a mirror."""

    def __init__(self, server, pullers):
        certificate = make_certificate(server.home, server.address)
        self.public = DockerRegistry(server, certificate)
        self.private = DockerRegistry(server, certificate, 5001, (LOGIN, HTPASSWD))
        self.pullers = pullers
        for host in pullers:
            host.environment["SSL_CERT_FILE"] = certificate[0]
            host.environment["P2P_ORIGINS"] = (
                f"oci://{self.public.name}/ oci://{self.private.name}/"
            )
        self.agents = on_each(pullers, lambda host: host.serve("agent", "--oci"))
        for host in pullers:
            host.wait_listening(7183)


@pytest.fixture
def site(tmp_path):
    with hosts(3, tmp_path) as (server, *pullers):
        yield Site(server, pullers)


def pull(host, registry, tag, *options):
    """Pull with a new containerd that may fall back to the registry. Return the image's digest."""
    image = f"{registry.name}/team/app:{tag}"
    with containerd(host, "native") as runtime:
        runtime.configure(registry.name, hosts_toml(f"https://{registry.name}"))
        runtime.pull(image, *options)
        return runtime.digest_of(image)


def readers_of(registry):
    """The programs that have asked docker-registry for a blob, by its access log."""
    logs = (path.read_text() for path in registry.host.home.glob("*.log"))
    lines = (line for log in logs for line in log.splitlines() if '"GET /v2/team/app/blobs' in line)
    return {line.split('"')[-2].partition("/")[0] for line in lines}


def stop(process):
    process.kill()
    process.wait()


def test_containerd_shares_an_image_and_survives_the_loss_of_registry_or_agent(site):
    registry, (first, second) = site.public, site.pullers
    digest, before = registry.push("team/app", "v1", LAYERS), registry.host.sent_bytes()
    assert pull(first, registry, "v1") == pull(second, registry, "v1") == digest
    assert registry.host.sent_bytes() - before < 1.5 * sum(LAYERS)
    assert len(readers_of(registry)) == 1 and "containerd" not in readers_of(registry)

    stop(site.agents[1])
    assert pull(second, registry, "v1") == digest
    wait_until(lambda: "containerd" in readers_of(registry), "the registry logs the direct pull")

    stop(registry.process)
    assert pull(first, registry, "v1") == digest


def test_containerd_gets_a_private_image_only_with_its_password(site):
    registry, host = site.private, site.pullers[0]
    digest = registry.push("team/app", "v1", LAYERS)
    assert pull(host, registry, "v1", "--user", LOGIN) == digest
    assert len(readers_of(registry)) == 1 and "containerd" not in readers_of(registry)
    for options in ((), ("--user", "ann:wrong")):
        with pytest.raises(RuntimeError, match=r"(?i)unauthorized|authorization failed"):
            pull(host, registry, "v1", *options)


def test_skopeo_and_podman_pull_through_the_mirror_and_private_images_directly(site):
    host = site.pullers[0]
    settings = host.home / ".config" / "containers" / "registries.conf"
    settings.parent.mkdir(parents=True, exist_ok=True)
    settings.write_text(registries_conf(site.public.name) + registries_conf(site.private.name))

    def run(*command):
        confined = "unshare", "--mount", "sh", "-ec", OWN_CACHES, "sh"
        return host.run(*confined, *command, more={"CONTAINERS_REGISTRIES_CONF": str(settings)})

    def copied(registry, *options):
        source = f"docker://{registry.name}/team/app:v1"
        run("skopeo", "copy", "--digestfile", "digest", *options, source, "dir:copy")
        return (host.home / "digest").read_text()

    assert site.public.push("team/app", "v1", LAYERS) == copied(site.public)
    digest = site.public.push("team/app", "v2", LAYERS)
    podman = "podman", "--root", host.home / "podman", "--storage-driver", "vfs"
    podman += "--cgroup-manager", "cgroupfs", "--events-backend", "none"
    run(*podman, "pull", f"{site.public.name}/team/app:v2")
    assert [one["Digest"] for one in json.loads(run(*podman, "images", "--format=json"))] == [
        digest
    ]
    assert len(readers_of(site.public)) == 1
    assert not readers_of(site.public) & {"skopeo", "containers", "libpod"}

    private = site.private.push("team/app", "v1", LAYERS)
    assert copied(site.private, "--src-creds", LOGIN) == private
