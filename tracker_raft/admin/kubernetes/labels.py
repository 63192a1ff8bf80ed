"""Copies labels of a Node into the file that its agent follows."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from tracker_raft.admin.kubernetes.api import KubernetesApi
from tracker_raft.errors import LocalError
from tracker_raft.support.system.own_files import write_whole


def copy_labels(api: KubernetesApi, node: str, wanted: Mapping[str, str], file: Path) -> None:
    """Write the node's label ``wanted[key]`` as ``key``. The file stays as it is if this raises
    :class:`~tracker_raft.errors.Unavailable` or :class:`LocalError`."""
    found = api.node_labels(node)
    lines = (f"{key}={found[name]}\n" for key, name in wanted.items() if found.get(name))
    content = "".join(lines).encode()
    with suppress(OSError):
        if file.read_bytes() == content:
            return
    try:
        write_whole(file, content)
    except OSError as error:
        raise LocalError(f"cannot write {file}: {error.strerror}") from error
