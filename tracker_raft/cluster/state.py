"""The files of a cluster on this machine.

::

    DATA_DIR/cluster.json    the name of the cluster and the addresses of its nodes
    DATA_DIR/launch.json     the options of its last start
    DATA_DIR/n1/             the data of node n1; only that process writes there
    DATA_DIR/n1.log          the log file of node n1
    DATA_DIR/n1.pid          its process: process id and start time

Rules
-----
* ``cluster.json`` has the address of every node. Only ``up --listen`` changes one, so a restarted
  cluster is reachable for its clients.
* The system reuses process ids. So a process is signalled only if its start time is the recorded
  one.
* Every file is written completely or not at all (to a temporary file, which is renamed).
"""

from __future__ import annotations

import errno
import json
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from tracker_raft.config import NODE_ID, Address
from tracker_raft.errors import BadRequest, Damaged, LocalError
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.system.own_files import (
    make_directories,
    read_own,
    require_own_directory,
    write_whole,
)
from tracker_raft.support.system.process_start import start_time, still_runs

if TYPE_CHECKING:
    import psutil

LAYOUT_FORMAT = 1
LAYOUT_NAME = "cluster.json"
LAUNCH_NAME = "launch.json"


def read_json(path: Path) -> dict[str, Any] | None:
    """Read the object in a JSON file of this user. Return None if there is no such file.

    Raises :class:`Damaged`, :class:`LocalError` for a link or a file of another user, ``OSError``.
    """
    try:
        value = json.loads(read_own(path))
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise LocalError(f"{path} is a symbolic link; nothing was done") from None
        raise
    except ValueError as error:
        raise Damaged(f"{path} is not JSON: {error}; nothing was changed") from None
    if not isinstance(value, dict):
        raise Damaged(f"{path} has {type(value).__name__}, expected an object")
    return value


@dataclass(frozen=True, slots=True)
class NodePlace(AsJson):
    """The addresses of one node: for clients, and for the other nodes.

    Attributes:
        node: The id of the tracker.
        endpoint: Its address for clients.
        raft: Its address for the other trackers.
        joined: Whether the node was added to a running cluster, instead of being a founding member.
    """

    node: str
    endpoint: Address
    raft: Address
    joined: bool = False


@dataclass(frozen=True, slots=True)
class Layout(AsJson):
    """The description of a cluster: its name and its nodes in order.

    Attributes:
        cluster: The name of the cluster.
        created: Time of creation in ISO 8601 and UTC.
        nodes: The ids and addresses of its trackers.
    """

    cluster: str
    created: str
    nodes: tuple[NodePlace, ...]

    @property
    def endpoints(self) -> list[str]:
        """Client addresses of all nodes, in order."""
        return [str(place.endpoint) for place in self.nodes]

    @property
    def ids(self) -> tuple[str, ...]:
        """The ids of the trackers, in order."""
        return tuple(place.node for place in self.nodes)

    def save(self, data_dir: Path) -> None:
        """Write the layout to ``cluster.json`` in ``data_dir``, which must exist. Raises
        :class:`OSError`."""
        value = {
            "format": LAYOUT_FORMAT,
            "cluster": self.cluster,
            "created": self.created,
            "nodes": [
                {"id": place.node, "endpoint": str(place.endpoint), "raft": str(place.raft)}
                | ({"joined": True} if place.joined else {})
                for place in self.nodes
            ],
        }
        write_whole(data_dir / LAYOUT_NAME, json.dumps(value, indent=2).encode() + b"\n")

    @classmethod
    def load(cls, data_dir: Path) -> Layout | None:
        """Read the layout from ``data_dir``, or return None if there is no cluster. Raises
        :class:`Damaged`."""
        path = data_dir / LAYOUT_NAME
        value = read_json(path)
        if value is None:
            return None
        if value.get("format") != LAYOUT_FORMAT:
            raise Damaged(
                f"{path} has format {value.get('format')!r}, this version reads {LAYOUT_FORMAT}"
            )
        try:
            nodes = tuple(
                NodePlace(
                    str(row["id"]),
                    Address.parse(row["endpoint"]),
                    Address.parse(row["raft"]),
                    row.get("joined") is True,
                )
                for row in value["nodes"]
            )
            layout = cls(str(value["cluster"]), str(value.get("created", "")), nodes)
        except (KeyError, TypeError, AttributeError, BadRequest) as error:
            raise Damaged(f"{path} is not a valid description of a cluster: {error!r}") from None
        # Ids become file names, so they are checked.
        if not nodes or not all(NODE_ID.fullmatch(node) for node in layout.ids):
            raise Damaged(f"{path} has the nodes {layout.ids}, expected at least one valid id")
        return layout


class ProcessMark(Struct, frozen=True):
    """Identifies a process by its process id and start time."""

    pid: int
    born: str
    """The start time as opaque text: the id of the boot and the ticks since. A wall-clock time
    would change with every correction of the clock."""

    @classmethod
    def of(cls, pid: int) -> ProcessMark | None:
        """Return the id and start time of a running process, or None if no process has this id."""
        born = start_time(pid)
        return None if born is None else cls(pid, born)

    def process(self) -> psutil.Process | None:
        """Return the identified process, or None if it has ended, is a zombie, or its id was
        reused."""
        import psutil  # every command reads the layout, and few need this slow import

        try:
            process = psutil.Process(self.pid)
        except psutil.NoSuchProcess:
            return None
        # The start time is checked after the handle was made. From then on psutil refuses to signal
        # another process with the same id.
        return process if still_runs(self.pid, self.born) else None

    def save(self, path: Path) -> None:
        write_whole(path, json.dumps({"pid": self.pid, "born": self.born}).encode() + b"\n")

    @classmethod
    def load(cls, path: Path) -> ProcessMark | None:
        """Read a process's id and start time from a pid file. Return None if it is missing or
        invalid."""
        try:
            value = read_json(path)
        except Damaged, LocalError:
            return None
        if value is None:
            return None
        pid, born = value.get("pid"), value.get("born")
        if type(pid) is not int or pid <= 1 or type(born) is not str:
            return None
        return cls(pid, born)


def require_directory(data_dir: Path) -> bool:
    """Make ``data_dir`` if it does not exist; returns True if it was made. Raises
    :class:`LocalError`."""
    try:
        made = not data_dir.exists()
        make_directories(data_dir)
        require_own_directory(data_dir)
        return made
    except OSError as error:
        reason = error.strerror or error
        raise LocalError(
            f"data directory {data_dir} cannot be used: {reason}; nothing was started"
        ) from error
