"""Agents with a mirror of images, a registry on loopback, and trackers in memory."""

import json
from contextlib import ExitStack

from machine_client import MachineClient
from origins.registries import Registry
from peer_limits import be_patient

from gateways.mirror_world import Host, World
from peer.gateways.oci import catalog
from peer.gateways.oci.options import OciOptions
from peer.origins import files, lingering, work
from tracker_raft.config import Address, MachineLimits


def code_of(reply):
    return reply.status, json.loads(reply.data)["errors"][0]["code"]


class ImageHost(Host):
    def __init__(self, directory, trackers, registry, shared=(), **options):
        oci = OciOptions(Address("127.0.0.1", 0), shared)
        super().__init__(directory, trackers, oci=oci, **options)
        self._registry = registry

    def get(self, path, repository="team/app", **options):
        """Ask as containerd does."""
        return self.ask(f"/v2/{repository}/{path}?ns={self._registry.host}", **options)


class ImageWorld(ExitStack):
    read_lost_parts_soon = World.read_lost_parts_soon

    def __init__(self, directory, patch):
        super().__init__()
        self.directory, self.registry = directory, self.enter_context(Registry())
        self.trackers = MachineClient(MachineLimits(origin_claim_ms=60_000))
        self._patch = patch
        be_patient(patch.setattr)
        patch.setenv("P2P_ORIGINS", f"oci+http://{self.registry.host}/")
        patch.setattr(catalog, "FRESH_S", 0)  # a push shows at once
        patch.setattr(catalog, "ANSWER_S", 600)
        patch.setattr(files, "PAUSE_MIN_S", 0.001)
        patch.setattr(work, "POLL_S", 0.02)
        patch.setattr(lingering, "OFFER_S", 0.05)

    def host(self, name="a", **options):
        host = ImageHost(self.directory / name, self.trackers, self.registry, **options)
        self.callback(host.close)
        return host
