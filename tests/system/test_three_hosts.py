"""The commands of docs/operations.md, "Three hosts in ten minutes", as written there."""

from __future__ import annotations

import os
import random
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from cables import bridge, plug_in
from needs import needs_namespaces

from tracker_raft.testing.namespaces import Namespace

PAGE = Path(__file__).parents[2] / "docs" / "operations.md"
HOSTS = ("host1", "host2", "host3")
LIMIT_S = 60.0


def commands() -> list[tuple[str, str]]:
    """The lines of the section: host and what is typed there."""
    section = PAGE.read_text(encoding="utf-8").split("## Three hosts", 1)[1].split("\n## ", 1)[0]
    return re.findall(r"^    (host\d)\$ (.+)$", section, re.MULTILINE)


@pytest.fixture
def hosts() -> Iterator[dict[str, tuple[str, ...]]]:
    """What to put before a command on each host; 10.0.0.1 to 10.0.0.3 on one bridge of their own,
    which this machine is no part of."""
    with ExitStack() as ends:
        hub, found = ends.enter_context(bridge()), {}
        for number, name in enumerate(HOSTS, 1):
            space = Namespace()
            ends.callback(space.close)
            plug_in(space, f"10.0.0.{number}", hub)
            found[name] = space.enter
        yield found


class People:
    """Somebody at each host who types the lines, and pastes what 'invite' printed for ``LINE``."""

    def __init__(self, hosts: dict[str, tuple[str, ...]], directory: Path) -> None:
        self._hosts = hosts
        self.directory = directory
        self.lines: list[str] = []
        """What 'invite' printed."""
        self.background: list[subprocess.Popen[bytes]] = []

    def type(self, host: str, line: str) -> None:
        pasted = line.replace("LINE", self.lines[-1] if self.lines else "LINE")
        argv = [*self._hosts[host], *shlex.split(pasted.removesuffix(" &"))]
        folder = self.directory / host
        environment = {key: value for key, value in os.environ.items() if key[:4] != "P2P_"}
        environment |= {"HOME": str(folder / "home"), "XDG_CONFIG_HOME": "", "XDG_STATE_HOME": ""}
        environment |= {"P2P_WIRE_DEBUG": "1", "P2P_NODE_LOG_LEVEL": "debug"}  # say everything
        environment["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        with (folder / "out").open("ab") as out, (folder / "log").open("ab") as log:
            if line.endswith(" &"):
                self.background.append(
                    subprocess.Popen(argv, cwd=folder, env=environment, stdout=out, stderr=log)
                )
                return
            until_s = time.monotonic() + LIMIT_S
            while True:  # what was started before comes up meanwhile, as it does beside a person
                done = subprocess.run(
                    argv, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=log
                )
                if done.returncode == 0 or time.monotonic() > until_s:
                    break
        assert done.returncode == 0, f"{line}: {self.said('log')}"
        if " invite " in line:
            self.lines.append(done.stdout.decode().strip())
        else:
            (folder / "out").write_bytes((folder / "out").read_bytes() + done.stdout)

    def said(self, name: str) -> str:
        return "\n".join((self.directory / host / name).read_text() for host in self._hosts)

    def leave(self) -> None:
        for process in reversed(self.background):
            process.send_signal(signal.SIGTERM)
        for process in self.background:
            process.wait(LIMIT_S)


def secrets_of(people: People) -> set[bytes]:
    """Everything that may be in a file of an identity alone: the secrets of the join lines, and
    each line of the private keys."""
    found = {line.rpartition("/")[2].encode() for line in people.lines}
    for path in people.directory.rglob("*key.pem"):
        found |= {line for line in path.read_bytes().splitlines() if b"-----" not in line}
    return found


@pytest.mark.full
@pytest.mark.seconds(30)
@needs_namespaces
def test_three_hosts_as_written(hosts: dict[str, tuple[str, ...]], tmp_path: Path) -> None:
    """Broken if a newcomer who types what the page says has no file on the other hosts, or if a
    secret is in a log."""
    for host in hosts:
        (tmp_path / host / "home").mkdir(parents=True)
    content = random.Random(1).randbytes(3_000_000)
    (tmp_path / "host1" / "model.bin").write_bytes(content)
    people, written = People(hosts, tmp_path), commands()
    assert len(written) == 11
    try:
        for host, line in written:
            people.type(host, line)
    finally:
        people.leave()
    assert (tmp_path / "host2" / "copy2.bin").read_bytes() == content
    assert (tmp_path / "host3" / "copy3.bin").read_bytes() == content
    secrets = secrets_of(people)
    assert len(secrets) == 2 + 3 + 3 + 2  # lines, trackers, clients, authorities
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    telling = [
        path.relative_to(tmp_path)
        for path in files
        if not path.name.endswith("key.pem") and any(one in path.read_bytes() for one in secrets)
    ]
    assert telling == []
