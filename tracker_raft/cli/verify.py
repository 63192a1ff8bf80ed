"""The command ``verify``: checks the data on disk."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from tracker_raft.cli.common import emit_json
from tracker_raft.errors import P2PError
from tracker_raft.identity.credentials import DIRECTORY
from tracker_raft.support.output.printing import echo

if TYPE_CHECKING:
    from tracker_raft.raft.startup.verify import Findings

NO_MEMBER = "unused: not a member of this cluster, or removed from it"


@click.command(
    "verify",
    short_help="Check a tracker's data or a backup.",
    help="""\
    Check the data of a node, of all nodes of a cluster, or a backup. The command changes nothing.

    Reports the first corrupt record of each node. Exit status 1: a node would not start. In a
    cluster, directories of removed nodes do not count. Stop the nodes first: the newest record of a
    running node may look incomplete.

    \b
    Examples:
      p2p-cluster verify ./trackers
      p2p-cluster verify ./trackers/n1 --json
      p2p-cluster verify trackers.backup
    """,
)
@click.argument("data_dir", type=click.Path(exists=True, path_type=Path))
@click.option("--json", "as_json", is_flag=True, help="Print JSON, for scripts.")
def verify_command(data_dir: Path, as_json: bool) -> None:
    if data_dir.is_file():
        _check_backup(data_dir, as_json)
        return
    found = {place.name: _findings(place) for place in _node_directories(data_dir)}
    unused = _no_members(data_dir, found)
    if as_json:
        nodes = {name: {**asdict(one), "member": name not in unused} for name, one in found.items()}
        emit_json({"nodes": nodes})
    else:
        for name, findings in found.items():
            echo(f"{name}: {NO_MEMBER if name in unused else _sentence(findings)}")
    if any(findings.problem for name, findings in found.items() if name not in unused):
        raise SystemExit(1)


def _check_backup(path: Path, as_json: bool) -> None:
    """Verify a backup file, and print what it holds. Raises :class:`~tracker_raft.errors.Damaged`
    or :class:`~tracker_raft.errors.Unsupported`."""
    from tracker_raft.admin.backup.restore import read_backup

    head, machine = read_backup(path)
    files = machine.counts()["files"]
    if as_json:
        emit_json({"backup": {**asdict(head), "files": files}})
    else:
        echo(
            f"good: backup of cluster {head.cluster} up to entry {head.index}, made {head.made} "
            f"by {head.node}, {files} files"
        )


def _node_directories(data_dir: Path) -> list[Path]:
    """``data_dir`` itself, or the node directories of the cluster in it."""
    from tracker_raft.raft.startup.emptiness import contents

    if not (data_dir / "cluster.json").exists():
        return [data_dir]
    entries = (data_dir / name for name in contents(data_dir) if name != DIRECTORY)
    places = [one for one in entries if one.is_dir()]
    if not places:
        raise click.UsageError(f"no node of the cluster in {data_dir} was ever started")
    return places


def _no_members(data_dir: Path, names: Collection[str]) -> set[str]:
    """Return the directories among ``names`` that the cluster does not need, such as those of
    removed nodes."""
    from tracker_raft.cluster.state import Layout
    from tracker_raft.raft.startup.data_directory import REMOVED_NAME

    try:
        layout = Layout.load(data_dir)
    except P2PError, OSError:  # damaged, or a copy of another user: every directory counts
        return set()
    if layout is None:
        return set()
    members = {node for node in layout.ids if not (data_dir / node / REMOVED_NAME).exists()}
    return set(names) - members if members.intersection(names) else set()


def _findings(place: Path) -> Findings:
    # Imported here: it loads the consensus code, which most commands do not need.
    from tracker_raft.raft.log.directory import Directory
    from tracker_raft.raft.startup.data_directory import why_removed
    from tracker_raft.raft.startup.verify import Findings, verify

    storage = Directory(place)
    try:
        findings = verify(storage)
        return replace(findings, problem=findings.problem or why_removed(place))
    except OSError as error:
        return Findings(problem=f"cannot be read: {error}")
    finally:
        storage.close()


def _sentence(findings: Findings) -> str:
    if findings.problem is not None:
        return f"BAD: {findings.problem}"
    snapshot = f", snapshot up to {findings.snapshot}" if findings.snapshot else ""
    torn = (
        f", {findings.bytes_torn} bytes of a write that was never acknowledged"
        if findings.bytes_torn
        else ""
    )
    if not findings.node:
        made = f"good: created for cluster {findings.cluster}, not started yet{snapshot}"
        return made if snapshot else f"good: no complete record yet{torn}"
    return (
        f"good: node {findings.node} of cluster {findings.cluster}, entries "
        f"{findings.first_index} to {findings.last_index} in {findings.segments} segments, "
        f"term {findings.term}{snapshot}{torn}"
        + (
            "; written by a release before 0.2.0, so a missing last segment cannot be detected"
            if findings.headless
            else ""
        )
    )
