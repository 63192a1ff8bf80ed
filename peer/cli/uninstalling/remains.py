"""What ``uninstall`` leaves, and the command that removes each."""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from shlex import quote
from typing import Final

import psutil

from peer.cli.uninstalling.items import entries
from tracker_raft.settings import CONFIG_ENV, NO_IDENTITY, joined_identity
from tracker_raft.structs import dataclass
from tracker_raft.system.user_dirs import user_config

DISTRIBUTION: Final = "tracker-raft"
UNITS: Final = Path("/etc/systemd/system")
SERVICE_DATA: Final = ("/var/lib/p2p-tracker", "/var/lib/p2p-peer", "/var/backups/p2p-cluster")
"""The directories of the units in ``deploy/systemd``."""


@dataclass(frozen=True, slots=True)
class Remain:
    what: str
    command: str


def of_machine(clusters: Collection[Path]) -> Iterator[Remain]:
    """``clusters``: the data directories of ``up``, whose trackers do not remain."""
    yield from _nodes(clusters)
    config = user_config()
    places = {UNITS: ("sudo ", "")}
    if config is not None:
        places[config.parent / "systemd" / "user"] = ("", "--user ")
    for directory, (sudo, scope) in places.items():
        for one in entries(directory):
            if one.name.startswith("p2p-") and one.name.endswith(".service"):
                unit, systemctl = quote(one.name), f"{sudo}systemctl {scope}"
                every = quote(one.name.replace("@.", "@*."))
                steps = f"{systemctl}stop {every}; {systemctl}disable {unit}"
                yield Remain(f"the systemd unit {one.name}", f"{steps}; {sudo}rm {quote(one.path)}")
    for place in filter(os.path.lexists, SERVICE_DATA):
        yield Remain(f"{place}, the data of a system service", f"sudo rm -r {place}")
    yield _program()


def _nodes(clusters: Collection[Path]) -> Iterator[Remain]:
    """This user's trackers of ``node``. They are members of a cluster, which must remove them."""
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            words = process.cmdline()
            is_node = any(
                word == "node" and Path(before).name in ("p2p-cluster", "tracker_raft", "peer")
                for before, word in pairwise(words)
            )
            if not is_node or process.uids().effective != os.geteuid():
                continue
            options = dict(pairwise(part for word in words for part in word.split("=", 1)))
            variables = process.environ()
            if not (named := options.get("--data-dir") or variables.get("P2P_NODE_DATA_DIR")):
                continue
            directory = Path(process.cwd(), named).resolve()
            if (
                directory.parent not in clusters
                and not (directory.parent / "cluster.json").exists()
            ):
                node = options.get("--id") or variables.get("P2P_NODE_ID") or "ID"
                yield Remain(
                    f"the running tracker (pid {process.pid}) and its data in {directory}",
                    f"p2p-cluster remove-node {quote(node)}, then rm -r {quote(str(directory))}",
                )


def named_by_user(identity: str | None) -> Iterator[Remain]:
    """Files that the user keeps in places of their own. ``identity``: the setting."""
    if identity and identity != NO_IDENTITY:
        place = Path(identity).expanduser().absolute()
        if place != joined_identity() and place.exists():
            yield Remain(f"the identity in {place}", f"rm -r {quote(str(place))}")
    if (config := os.environ.get(CONFIG_ENV)) and os.path.lexists(config):
        yield Remain(f"the settings file {config}", f"rm {quote(config)}")


def _program() -> Remain:
    prefix = Path(sys.prefix)
    if (prefix / "uv-receipt.toml").exists():
        command = f"uv tool uninstall {DISTRIBUTION}"
    elif (prefix / "pipx_metadata.json").exists():
        command = f"pipx uninstall {DISTRIBUTION}"
    else:
        sudo = "" if os.access(prefix, os.W_OK) else "sudo "
        command = f"{sudo}{quote(sys.executable)} -m pip uninstall {DISTRIBUTION}"
    return Remain(f"the program, in {prefix}", command)
