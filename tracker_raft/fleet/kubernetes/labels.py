"""Copies labels of a Node into the file that its agent follows."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from tracker_raft.errors import LocalError
from tracker_raft.fleet.kubernetes.api import KubernetesApi
from tracker_raft.support.system.own_files import write_whole


def read_labels(api: KubernetesApi, node: str, wanted: Iterable[tuple[str, str]]) -> list[str]:
    """Return ``KEY=VALUE`` for each pair of a key and a label that the node has."""
    found = api.node_labels(node)
    return [f"{key}={found[name]}" for key, name in wanted if found.get(name)]


def copy_labels(api: KubernetesApi, node: str, wanted: Mapping[str, str], file: Path) -> None:
    """Write the node's label ``wanted[key]`` as ``key``. The file stays as it is if this raises
    :class:`~tracker_raft.errors.Unavailable` or :class:`LocalError`."""
    content = "".join(f"{label}\n" for label in read_labels(api, node, wanted.items())).encode()
    with suppress(OSError):
        if file.read_bytes() == content:
            return
    try:
        write_whole(file, content)
    except OSError as error:
        raise LocalError(f"cannot write {file}: {error.strerror}") from error
