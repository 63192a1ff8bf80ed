"""Signed names, and releases that know no signatures: 0.1.0, whose wheel is in ``releases``, and
later ones, which may have more in a record than this one knows."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import msgpack
import pytest
from machine_driver import Driver, content, publish
from releases import FIRST, unpacked
from signer import Signer

from tracker_raft.errors import BadRequest
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.records import FileRecord
from tracker_raft.versions import NEWEST, OLDEST, SIGNED_SINCE

TIME_MS = 1_700_000_000_000
OLD = """
import sys
import msgpack
from tracker_raft.errors import P2PError
from tracker_raft.machine.tracker_machine import TrackerMachine

kind, data = msgpack.unpackb(sys.stdin.buffer.read(), use_list=False)
if kind == "entry":
    machine = TrackerMachine()
    before = machine.state_hash
    print(machine.apply(2, data).stop, machine.state_hash == before)
elif kind == "snapshot":
    try:
        TrackerMachine.restore([data])
    except P2PError as error:
        print(type(error).__name__, error)
else:
    machine = TrackerMachine()
    for index, entry in enumerate(data, 2):
        assert "ok" in machine.apply(index, entry).replies[0]
    print(b"".join(machine.snapshot()).hex())
"""


def release_before(kind: str, data: object) -> str:
    """What release 0.1.0 makes of ``data``."""
    with TemporaryDirectory() as place:
        done = subprocess.run(
            [sys.executable, "-P", "-c", OLD],
            input=msgpack.packb((kind, data)),
            env={"PYTHONPATH": str(unpacked(FIRST, Path(place)))},
            capture_output=True,
            timeout=60,
            check=False,
        )
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.decode().strip()


def signed_once() -> Driver:
    """``a`` with one version, which is signed."""
    driver = Driver()
    driver.entry((0, 0, 0, {"op": "raise_version", "version": NEWEST}))
    signature = Signer(1).publication("a", 1, content("x"), TIME_MS)
    driver.ok(publish("a", "x", signature=signature))
    return driver


@pytest.mark.full
def test_a_tracker_of_the_release_before_refuses_signed_names() -> None:
    """Broken: it drops the signatures from its state and diverges, instead of stopping. In the log,
    an entry that raises the cluster version comes before the first signature."""
    raised = pack_operation(0, 0, 0, {"op": "raise_version", "version": SIGNED_SINCE})
    assert SIGNED_SINCE > OLDEST
    said = release_before("entry", pack_entry(5, [raised]))
    assert "'raise_version' is not known to this version" in said and said.endswith(" True")
    snapshot = b"".join(signed_once().machine.snapshot())
    assert "Unsupported snapshot of format 3" in release_before("snapshot", snapshot)


def test_names_of_the_release_before_are_read_and_signed_from_then_on() -> None:
    """Broken: a name from before an upgrade is lost, or its publisher can never sign it."""
    opened = pack_operation(0, 0, 0, {"op": "open_session"})
    plain = pack_operation(1, 1, 1, publish("a", "x"))
    entries = [pack_entry(TIME_MS, [one]) for one in (opened, plain)]
    snapshot = bytes.fromhex(release_before("log", entries))
    driver = Driver()
    driver.machine, driver.index, driver.seq = TrackerMachine.restore([snapshot]), 3, 1
    driver.entry((0, 0, 0, {"op": "raise_version", "version": NEWEST}))
    signature = Signer(1).publication("a", 2, content("y"), TIME_MS)
    driver.ok(publish("a", "y", replace=True, signature=signature))
    found = [driver.query(Lookup(name))["files"][0] for name in ("a@v1", "a")]
    assert [FileRecord.from_wire(one).signature for one in found] == [b"", signature]


def test_what_a_later_release_adds_to_a_record_is_ignored() -> None:
    """Broken: this client can fetch nothing any more once the trackers are upgraded; or it takes a
    signature that it cannot verify for none."""
    (record,) = signed_once().query(Lookup("a"))["files"]
    assert FileRecord.from_wire({**record, "witnesses": [1]}) == FileRecord.from_wire(record)
    with pytest.raises(BadRequest, match="signature is"):
        FileRecord.from_wire({**record, "signature": b"of another kind"})
