"""A new cluster from the directory of one node that is left."""

from __future__ import annotations

from pathlib import Path

import pytest
from journal_driver import opened
from machine_driver import publish

from tracker_raft.admin.backup.recover import Recovery
from tracker_raft.errors import Damaged, Unsupported
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.files import Lookup
from tracker_raft.raft.log.directory import Directory
from tracker_raft.raft.log.segments import Identity
from tracker_raft.raft.startup.load import recover


def test_a_recovered_directory_can_be_started(tmp_path: Path) -> None:
    """Broken: the last node is recovered and does not start, as something of its old log is
    left."""
    with opened(tmp_path) as journal:
        journal.add(b"\x01", 1, 0)
        for index, fields in enumerate(({"op": "open_session"}, publish("f", "x")), start=2):
            operation = pack_operation(index - 2, index - 2, index - 2, fields)
            journal.add(b"\x00" + pack_entry(0, [operation]), index, 1)
        journal.sync()
    with Recovery(tmp_path) as rescue:
        rescue.recover("new")
    storage = Directory(tmp_path)
    recovered = recover(storage, Identity("new", "n1", "another"))
    storage.close()
    assert recovered.machine.query(Lookup("f"))["files"][0]["name"] == "f"


@pytest.mark.parametrize(
    ("command", "error", "text"),
    [(b"", Damaged, "entry 2 of the log is empty"), (b"\x7f", Unsupported, "entry 2 is of kind")],
)
def test_an_entry_that_no_node_would_apply_is_named(
    tmp_path: Path, command: bytes, error: type[Exception], text: str
) -> None:
    """Broken: a damaged log ends in a traceback, or its entry is left out without a word."""
    with opened(tmp_path) as journal:
        journal.add(b"\x01", 1, 0)
        journal.add(command, 2, 1)
        journal.sync()
    with pytest.raises(error, match=text):
        Recovery(tmp_path)
