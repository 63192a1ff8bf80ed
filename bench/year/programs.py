"""The user's programs: ``job`` releases a version for each line of its input, and ``follower``
loads each one. ``owner`` and ``reader`` fill a store with other versions."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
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


def owner(count: int) -> None:
    with peer.Peer() as own:
        for number in range(count):
            (file := Path(f"other-{number}")).write_text(str(number))
            own.share(file, f"others/{number}")
        Path("serves").touch()
        sys.stdin.read()


def reader(count: int) -> None:
    with peer.Peer() as own, ThreadPoolExecutor(8) as pool:
        list(pool.map(own.path, (f"others/{number}" for number in range(count))))


if __name__ == "__main__":
    programs: list[Callable[..., None]] = [job, follower, owner, reader]
    {one.__name__: one for one in programs}[sys.argv[1]](*map(int, sys.argv[2:]))
