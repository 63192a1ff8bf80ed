"""Encodes and decodes the JSON events with which an agent reports on a fetch, or orders a
worker to load a version. Pure.

The former are those of ``get --json`` (``docs/settings.md``), and ``failed`` with the keys of an
error. Readers ignore what they do not know, so that releases can be mixed.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import asdict, fields
from typing import Any, Final, NamedTuple

import msgpack

from peer.progress import Fetched, Progress
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord

INTERFACE: Final = 1
"""The version number of the agent's socket interface. Increase it when an older program would
misunderstand an answer."""
PROGRESS, DONE, FAILED = "progress", "done", "failed"


def of_progress(moment: Progress, silent_s: float = math.inf) -> dict[str, Any]:
    """Build a progress event. ``silent_s`` is the time since the agent received a byte. It is
    needed because ``moment`` counts whole pieces, which a slow source takes long to send."""
    silence = {} if silent_s == math.inf else {"silent_s": round(silent_s, 3)}
    told = asdict(moment)
    told["rate_bytes_s"] = told.pop("travel_bytes_s", moment.rate_bytes_s)
    told.pop("trouble", None)  # it is for the trackers
    if taken := told.pop("bytes_by_peer", ()):
        told["taken"] = dict(taken)
    del told["silent_s"]  # that of the moment is older
    if not moment.reads_origin:  # a missing key means False
        del told["reads_origin"]
    return {"event": PROGRESS, **told, **silence}


def of_fetched(fetched: Fetched) -> dict[str, Any]:
    value = {field.name: getattr(fetched, field.name) for field in fields(fetched)}
    if (record := value.pop("record", None)) is not None:
        value.update(name=record.name, version=record.version)
    value["taken"] = dict(value.pop("bytes_by_peer"))  # the keys that scripts read
    value["kept"] = value.pop("bytes_resumed")
    value.update(seconds=round(fetched.seconds, 3))
    if saved := value.pop("bytes_saved"):
        value["saved"] = saved
    if repeated := value.pop("bytes_repeated"):
        value["repeated"] = repeated
    if not fetched.bytes_read:  # as for nearly all
        del value["bytes_read"]
    if fetched.verified_s is None:  # as for all but links
        del value["verified_s"]
    if fetched.binding_age_s is None:
        del value["binding_age_s"]
    if fetched.tag_version is None:
        del value["tag_version"]
    value["refused"] = dict(fetched.refused)
    for key in ("missing", "edited", "refused", "own_files", "set_aside", "deleted"):
        if not value[key]:
            del value[key]
    return {"event": DONE, **value}


def of_failure(error: P2PError) -> dict[str, Any]:
    return {"event": FAILED, **error.to_wire()}


def progress_in(event: Mapping[str, Any]) -> Progress:
    """Decode a progress event of the agent. Raises :class:`ValueError` if it is malformed."""
    known = {field.name for field in fields(Progress)}
    if not isinstance(event.get("silent_s"), float):
        known.remove("silent_s")
    if not isinstance(event.get("lacking"), str):
        known.remove("lacking")
    try:
        moment = Progress(**{name: value for name, value in event.items() if name in known})
        numbers = (moment.bytes_done, moment.bytes_total, moment.peers, moment.rate_bytes_s)
        if all(isinstance(number, int | float) for number in numbers):
            return moment
    except TypeError:
        pass
    raise ValueError(f"expected the progress of a fetch, not {str(dict(event))[:200]!a}")


class Order(NamedTuple):
    """What the agent wants of a worker (:mod:`peer.fleet.agent.workers`). The default says that the
    name is not placed on this host."""

    worker: str = ""
    number: int = 0
    record: FileRecord | None = None
    """The version to load. None means that the host has none yet."""
    is_switch: bool = False
    """Whether a rollout waits for the outcome."""
    running: FileRecord | None = None
    """The version that the host runs until that switch has succeeded."""

    @property
    def is_placed(self) -> bool:
        return bool(self.worker)

    def to_event(self) -> dict[str, Any]:
        records = {"record": _packed(self.record), "running": _packed(self.running)}
        return {"event": "order", **self._asdict(), **records}

    @classmethod
    def of(cls, event: Mapping[str, Any]) -> Order:
        """Decode an event. Raises :class:`ValueError` if it is malformed."""
        try:
            record, running = _unpacked(event["record"]), _unpacked(event.get("running", ""))
            is_switch = bool(event["is_switch"])
            return cls(str(event["worker"]), int(event["number"]), record, is_switch, running)
        except (KeyError, TypeError, P2PError) as error:
            raise ValueError(f"expected an order: {error}") from error


def _packed(record: FileRecord | None) -> str:
    return "" if record is None else str(msgpack.packb(record.to_wire()).hex())


def _unpacked(text: str) -> FileRecord | None:
    return FileRecord.from_wire(msgpack.unpackb(bytes.fromhex(text))) if text else None
