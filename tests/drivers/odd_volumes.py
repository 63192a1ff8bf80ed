"""Real mounts that behave as network volumes do. They need root, FUSE, and bindfs or rclone."""

import os
import shutil
import subprocess
from contextlib import contextmanager

import pytest
from waiting import wait_until

BINDFS = {
    "share": "--force-user=54323 --force-group=54323 --perms=0777 --chmod-deny --chown-deny "
    "--chgrp-deny --xattr-none",
    "quiet share": "--force-user=0 --perms=0644,a+D --chmod-ignore --chown-ignore --chgrp-ignore",
    "squashed": "--create-for-user=65534 --create-for-group=65534 --chown-deny --chgrp-deny",
    "no chmod": "--chmod-deny",
    "plain": "",
    "no chgrp": "--chgrp-ignore",
}
RCLONE = {
    "rclone": "--vfs-cache-mode=writes",
    "rclone without a cache": "--vfs-cache-mode=off",
    "ignores case": "--vfs-cache-mode=off --vfs-case-insensitive",
}


@contextmanager
def mounted(kind, top):
    """Mount ``top/disk`` at ``top/volume`` as a volume of this ``kind``, and yield the latter."""
    disk, volume = top / "disk", top / "volume"
    if kind in BINDFS:
        command = ["bindfs", "-f", "-oattr_timeout=0", *BINDFS[kind].split()]
    else:
        command = [
            "rclone",
            "mount",
            *RCLONE[kind].split(),
            f"--cache-dir={top}/cache",
            "--config=",
        ]
    if os.geteuid() != 0 or not shutil.which(command[0]) or not os.access("/dev/fuse", os.W_OK):
        pytest.skip(f"needs root, FUSE and {command[0]}")
    disk.mkdir(exist_ok=True)
    disk.chmod(0o777)
    volume.mkdir(exist_ok=True)
    with subprocess.Popen([*command, disk, volume], stderr=subprocess.DEVNULL) as server:
        try:
            wait_until(lambda: volume.is_mount() or server.poll() is not None, "the mount")
            if not volume.is_mount():
                pytest.skip(f"{command[0]} cannot mount here")
            yield volume
        finally:
            subprocess.run(["umount", "--lazy", volume], capture_output=True, check=False)
            server.kill()
