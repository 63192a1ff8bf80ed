"""Syncthing 2 on two hosts that share one folder.

It uses its default settings, but contacts only the other host.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from copy import deepcopy
from xml.etree import ElementTree

from bench.harness.hosts import Host
from bench.harness.waiting import LIMIT_S

PORT = 22000
HOME = "--home=syncthing"
MARKER = ".stfolder"
"""The directory that Syncthing adds to each folder."""
OUTSIDE = {
    "globalAnnounceEnabled": "false",
    "localAnnounceEnabled": "false",
    "relaysEnabled": "false",
    "natEnabled": "false",
    "stunKeepaliveStartS": "0",
    "urAccepted": "-1",
    "crashReportingEnabled": "false",
    "autoUpgradeIntervalH": "0",
}
"""The options that turn off discovery, relays, port mapping, reports and upgrades."""


def release() -> str:
    """Return the installed release, such as "2.0.15". Raises RuntimeError if none can be used."""
    words = []
    if shutil.which("syncthing"):
        words = subprocess.check_output(["syncthing", "--version"], text=True).split()
    if len(words) < 2 or not words[1].startswith("v2."):
        raise RuntimeError(
            "Syncthing 2 is not in PATH; run 'micromamba create -p DIR -c conda-forge syncthing', "
            "and add DIR/bin"
        )
    return words[1].removeprefix("v")


def _part(parent: ElementTree.Element, path: str) -> ElementTree.Element:
    if (found := parent.find(path)) is None:
        raise RuntimeError(f"the configuration of this Syncthing has no {path}")
    return found


def _configure(
    config: ElementTree.Element, host: Host, other: Host, other_id: str, folder: str
) -> None:
    for option, value in {**OUTSIDE, "listenAddress": f"tcp://{host.address}:{PORT}"}.items():
        _part(config, f"options/{option}").text = value
    device, shared = (deepcopy(_part(config, f"defaults/{one}")) for one in ("device", "folder"))
    device.set("id", other_id)
    _part(device, "address").text = f"tcp://{other.address}:{PORT}"
    shared.attrib |= {"id": folder, "path": str(host.home / folder)}
    ElementTree.SubElement(shared, "device", id=other_id)
    config.extend((device, shared))


@contextmanager
def syncing(first: Host, second: Host, folder: str) -> Iterator[None]:
    """Keep the directory ``folder`` equal in the homes of both hosts."""
    files = {host: host.home / "syncthing" / "config.xml" for host in (first, second)}
    for host in files:
        host.run("syncthing", "generate", HOME, "--no-port-probing")
    configs = {host: ElementTree.parse(file) for host, file in files.items()}
    with ExitStack() as ends:
        for host, other in (first, second), (second, first):
            other_id = _part(configs[other].getroot(), "device").attrib["id"]
            _configure(configs[host].getroot(), host, other, other_id, folder)
            configs[host].write(files[host])
            process = host.start("syncthing", "serve", HOME, "--no-browser", "--no-restart")
            ends.callback(process.wait, LIMIT_S)
            ends.callback(process.terminate)  # a kill would leave its child running
            host.wait_listening(PORT)
        yield
