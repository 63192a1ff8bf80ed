"""The user's programs: ``job`` releases a version for each line of its input, and ``follower``
loads each one."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Final

import peer

NAME: Final = "models/a"
REFERENCE: Final = f"{NAME}@stable"
VERSION_BYTES: Final = 200_000


def job() -> None:
    (files := Path("release")).mkdir()
    for line in sys.stdin:
        (files / "label").write_text(line)
        (files / "weights").write_bytes(os.urandom(VERSION_BYTES))
        try:
            peer.push(
                files, NAME, tag="stable", keep=3, wait=True, undo_on_failure=True, deadline_s=300
            )
        except peer.NotRolledOut as error:
            print("undone" if error.is_restored else error, flush=True)
        else:
            print("complete", flush=True)


def load(fetched: peer.Fetched) -> None:
    if "broken" in (label := (fetched.path / "label").read_text()):
        raise ValueError(label)
    Path("serves").write_text(label)


def follower() -> None:
    with peer.follow(REFERENCE, load=load):
        sys.stdin.read()


if __name__ == "__main__":
    {"job": job, "follower": follower}[sys.argv[1]]()
