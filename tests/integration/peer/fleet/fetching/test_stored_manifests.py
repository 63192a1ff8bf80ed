"""Agents and programs that load versions get a manifest as its difference from their last one."""

from __future__ import annotations

from pathlib import Path
from queue import SimpleQueue

import pytest
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient
from manifest_edits import received_manifests
from peer_world import QUICK
from waiting import LIMIT_S

from peer import Peer
from peer.files.source.scan import scan
from peer.fleet.store.local.location import advertised
from peer.fleet.store.store import ContentStore

pytestmark = pytest.mark.full


def version(top: Path, text: str) -> Path:
    (folder := top / text).mkdir()
    for number in range(40):
        (folder / f"file{number}").write_text(str(number))
    (folder / "notes").write_text(text)
    return folder


def test_an_agent_gets_the_difference_from_a_new_process_with_the_base_in_its_store(
    tmp_path, monkeypatch
):
    trackers, answers = MachineClient(), received_manifests(monkeypatch)
    store = ContentStore(tmp_path / "trainer", reserve="0")
    with (
        socket_directory() as sockets,
        advertised(store.directory, sockets / "trainer"),
        running_agent(tmp_path / "store", trackers, sockets / "agent"),
        Peer(client=trackers, limits=QUICK, agent=str(sockets / "agent")) as job,
    ):
        for text in "one", "two":
            with Peer(client=trackers, limits=QUICK, agent=str(sockets / "trainer")) as trainer:
                trainer.share(version(tmp_path, text), "m", replace=True)
                assert (job.path("m") / "notes").read_text() == text
            assert store.bases.add(scan(tmp_path / text), "m")
    assert [(bases, size < 70) for bases, size in answers] == [(0, False), (1, True)]


def test_a_program_gets_the_difference_from_the_version_that_it_has_loaded(
    tracker_cluster, tmp_path, monkeypatch
):
    answers, loaded = received_manifests(monkeypatch), SimpleQueue()
    with Peer(limits=QUICK, agent=False) as giver, Peer(limits=QUICK, agent=False) as program:
        giver.share(version(tmp_path, "one"), "m")
        with program.follow("m", load=lambda one: loaded.put((one.path / "notes").read_text())):
            assert loaded.get(timeout=LIMIT_S) == "one"
            giver.share(version(tmp_path, "two"), "m", replace=True)
            assert loaded.get(timeout=LIMIT_S) == "two"
    assert [(bases, size < 70) for bases, size in answers] == [(0, False), (1, True)]
