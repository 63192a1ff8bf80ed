"""Real disks are known again after another mount, and are told from others."""

import os
import shutil
import subprocess
from contextlib import contextmanager

import pytest

from peer.files.source.disks import Disk, Mounted

pytestmark = [pytest.mark.full, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]


@contextmanager
def mounted(point, *source):
    point.mkdir(exist_ok=True)
    if (done := subprocess.run(["mount", *source, point], capture_output=True)).returncode:
        pytest.skip(f"cannot mount here: {done.stderr.decode()}")
    try:
        yield Mounted().disk_at(str(point))
    finally:
        subprocess.run(["umount", "--lazy", point], check=True)


@pytest.mark.parametrize("kind", ["ext4", "xfs", "btrfs"])
def test_a_disk_is_known_by_its_uuid_and_not_by_its_device(tmp_path, kind):
    if not (mkfs := shutil.which(f"mkfs.{kind}", path="/usr/sbin:/sbin")):
        pytest.skip(f"needs mkfs.{kind}")
    one, other, point = tmp_path / "one.img", tmp_path / "other.img", tmp_path / "a disk"
    for image in (one, other):
        image.touch()
        os.truncate(image, 300 * 2**20)
        subprocess.run([mkfs, "-q", image], check=True, capture_output=True)
    with mounted(point, "-oloop", one) as known:
        pass
    assert not known.is_same(Mounted().disk_at(str(point)))
    with mounted(point, "-oloop", other) as found:
        assert not known.is_same(found._replace(source=known.source))
    with mounted(tmp_path / "first", "-oloop", other), mounted(point, "-oloop", one) as found:
        assert known.is_same(found._replace(source="/dev/another"))


def test_a_bind_mount_is_known_by_its_root(tmp_path):
    for name in ("a", "b"):
        (tmp_path / name).mkdir()
    disks = []
    for name in "aab":
        with mounted(tmp_path / "volume", "--bind", tmp_path / name) as disk:
            disks.append(disk)
    assert [disks[0].is_same(one) for one in disks] == [True, True, False]


def test_a_tmpfs_that_is_mounted_again_is_the_same(tmp_path):
    with mounted(tmp_path / "run", "-ttmpfs", "none") as known:
        pass
    with mounted(tmp_path / "run", "-ttmpfs", "none") as found:
        assert known.is_same(found)


def test_the_root_of_a_restarted_container_is_the_same():
    known = Disk("/data", "/", "/subvolumes/1/data", "btrfs", "/dev/sda", "1")
    assert known.is_same(known._replace(inside="/subvolumes/2/data"))
