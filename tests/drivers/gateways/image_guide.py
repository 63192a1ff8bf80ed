"""The settings that docs/fleet/images.md prints for Docker Hub, turned to a registry of a test."""

from __future__ import annotations

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs/fleet/images.md"


def _first_block(heading: str) -> str:
    section = PAGE.read_text(encoding="utf-8").partition(f"# {heading}\n")[2]
    return str(re.findall(r"```toml\n(.*?)```", section, re.DOTALL)[0])


def hosts_toml(url: str) -> str:
    """For containerd."""
    return _first_block("containerd").replace("https://registry-1.docker.io", url)


def registries_conf(registry: str) -> str:
    """For podman and skopeo."""
    in_path = registry.replace(":", "_")
    block = _first_block("podman and skopeo")
    return block.replace("/docker.io", f"/{in_path}").replace("docker.io", registry)
