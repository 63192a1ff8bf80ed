"""Keeps the cluster's authorities in a Secret, from which the backup pod saves them."""

from __future__ import annotations

import logging
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from tracker_raft.admin.backup.authorities import authorities_in, packed, read_authorities
from tracker_raft.admin.backup.beside import is_same
from tracker_raft.errors import P2PError
from tracker_raft.fleet.kubernetes.api import KubernetesApi

log = logging.getLogger(__name__)

KEY: Final = "cluster.authorities"


def keep(api: KubernetesApi, name: str, data_dir: Path) -> None:
    """Write the certificate authorities of the tracker in ``data_dir`` into the Secret ``name``,
    unless they are there. Raises :class:`P2PError` and ``OSError``."""
    secret, own = api.secret(name), authorities_in(data_dir)
    with tempfile.TemporaryDirectory() as scratch, suppress(P2PError):
        (path := Path(scratch) / KEY).write_bytes(secret.data.get(KEY, b""))
        if is_same(read_authorities(path), own):
            return
    api.change(secret, {KEY: packed(own)})
    log.info("wrote the authorities into the Secret %s", name)
