"""Bytes of a snapshot as format 2 has them. They never change: another format gets a number."""

from __future__ import annotations

import hashlib
from pathlib import Path

from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.raft.log.directory import Directory
from tracker_raft.raft.snapshot import file
from tracker_raft.raft.snapshot.file import Snapshot

GOLDEN = bytes.fromhex(
    "0000002584a6666f726d617401a7636c7573746572a6676f6c64656ea5696e64657803a47465726d07000000"
    "7883a46b696e64a468656164a4626f6479c44f86a6666f726d617402a76170706c69656403a774696d655f6d"
    "73cd03e9af73657373696f6e735f6f70656e656401ad686f72697a6f6e5f696e64657800b0686f72697a6f6e"
    "5f706f736974696f6e00a47365616cc4102c34c3fe0924b6138a06259b0e98aa1c000000ec83a46b696e64a7"
    "6368616e676573a4626f6479c4c093940300a161c4399aa97075626c6973686564010001c420010101010101"
    "01010101010101010101010101010101010101010101010101010a64ce00080000a0a0940301a162c4399aa9"
    "7075626c6973686564010001c420020202020202020202020202020202020202020202020202020202020202"
    "02020a64ce00080000a0a0940302a161c4389aa87265706c61636564020002c4200303030303030303030303"
    "0303030303030303030303030303030303030303030a64ce00080000a0a0a47365616cc410da23a2017bb29e"
    "b4a72df753f03b1b5b000000c283a46b696e64a566696c6573a4626f6479c4989292a161c45d9202929701c4"
    "2001010101010101010101010101010101010101010101010101010101010101010a64ce00080000a0a09702"
    "c42003030303030303030303030303030303030303030303030303030303030303030a64ce00080000a0a092"
    "a162c4309201919701c42002020202020202020202020202020202020202020202020202020202020202020a"
    "64ce00080000a0a0a47365616cc410061f1290c421123a3ba67cf3564029b30000004483a46b696e64a66c65"
    "61736573a4626f6479c4199195a170ad31302e302e302e313a37303030a0cd03e8cd07d1a47365616cc410c8"
    "a1a77cffcf44c04ae05bf35f0867130000005383a46b696e64a76d656d62657273a4626f6479c4279193a170"
    "c4200101010101010101010101010101010101010101010101010101010101010101c2a47365616cc4109b35"
    "91630e9051ad22d39d4c9d2740f00000003483a46b696e64a873657373696f6e73a4626f6479c40791930104"
    "cd03e9a47365616cc410766fc43ab2ec09856da0525b421ded200000003f83a46b696e64a77265706c696573"
    "a4626f6479c41391930104c40d81a86c656173655f6d73cd03e8a47365616cc410f2cdaf02700feeea00d45d"
    "4a4982dd5b0000007683a46b696e64a3656e64a4626f6479c44e81aa73746174655f68617368d94030323839"
    "3463643639303533363062363237613339353832383538303835386534666232343239333035396165626364"
    "39623136383638376330653136646666a47365616cc4102e394d5be05581032ccaede11d00d52c49a50720e1"
    "a4a723299d496d6c7b8006a8f7a9ee88a4a712a209e0dc83e8c670"
)
"""Two files, one of them in two versions, and one peer, at entry 3 of term 7."""
STATE_HASH = "02894cd6905360b627a395828580858e4fb24293059aebcd9b168687c0e16dff"
COUNTS = {"files": 2, "versions": 3, "contents": 1, "leases": 1, "memberships": 1, "sessions": 1}


def machine() -> TrackerMachine:
    machine = TrackerMachine()
    machine.skip(1)
    opened = machine.apply(2, pack_entry(1000, [pack_operation(0, 0, 0, {"op": "open_session"})]))
    session = opened.replies[0]["ok"]["session"]

    def publish(number: int, name: str, **more: object) -> bytes:
        body = {"content": bytes([number]) * 32, "size": 10, "manifest_bytes": 100, **more}
        rest = {"op": "publish", "name": name, "piece_bytes": 524288}
        return pack_operation(session, number, number, {**rest, **body})

    join = {"op": "join", "peer": "p", "address": "10.0.0.1:7000", "lease_ms": 1000}
    rows = [
        publish(1, "a"),
        publish(2, "b"),
        publish(3, "a", replace=True),
        pack_operation(session, 4, 4, {**join, "content": bytes([1]) * 32}),
    ]
    assert all("ok" in reply for reply in machine.apply(3, pack_entry(1001, rows)).replies)
    return machine


def test_a_snapshot_written_today_has_the_golden_bytes() -> None:
    """Broken: the format on disk changed; nodes cannot go back to the version before this one,
    and a laggard cannot take the snapshot of a leader of another version."""
    data = file.head("golden", 3, 7) + b"".join(machine().snapshot())
    assert data + hashlib.sha256(data).digest() == GOLDEN


def test_the_golden_snapshot_is_read(tmp_path: Path) -> None:
    """Broken: an upgraded node cannot start from the directory of the version before."""
    (tmp_path / "snapshot").write_bytes(GOLDEN)
    storage = Directory(tmp_path)
    try:
        found = file.load(storage, "golden")
    finally:
        storage.close()
    assert found is not None
    assert found[0] == Snapshot(3, 7, len(GOLDEN), GOLDEN[-32:])
    assert found[1].state_hash == STATE_HASH
    assert found[1].counts() == COUNTS
