"""The kernel's counts of written bytes."""

import mmap
import os

from peer.fleet.store import disk_traffic


def test_the_device_counts_or_else_the_machine_or_else_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_traffic, "DEVICES", tmp_path)
    monkeypatch.setattr(disk_traffic, "MEMORY", tmp_path / "vmstat")
    device = os.makedev(259, 3)
    assert disk_traffic.bytes_written(device) == 0
    (tmp_path / "vmstat").write_text("nr_dirtied 9\nnr_written 7\nnr_throttled_written 5\n")
    assert disk_traffic.bytes_written(device) == 7 * mmap.PAGESIZE
    (tmp_path / "259:3").mkdir()
    (tmp_path / "259:3" / "stat").write_text("   1   2   3   4   5   6  70   8   9  10  11\n")
    assert disk_traffic.bytes_written(device) == 70 * 512
