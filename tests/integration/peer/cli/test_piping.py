"""If a test here fails, 'get -o -' writes something else than one file's verified bytes."""

import os
import random
import shlex
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient

from peer import Peer
from peer.assembly import fetching_peer
from peer.cli import group, piping
from peer.files.partials.partial import allocated_bytes
from peer.reading import window
from peer.transfer.download.arriving import ArrivingFile

PIECE = 512 * 1024
DATA = random.Random(1).randbytes(4 * PIECE + 1)


@pytest.fixture
def ann(tmp_path, monkeypatch):
    trackers = MachineClient()
    monkeypatch.setattr(fetching_peer, "_client_for", lambda *_: trackers)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "tmp"))
    for name in ("tmp", "tree", "here"):
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "here")
    (tmp_path / "tree/a [1]").write_bytes(DATA)
    (tmp_path / "tree/empty").touch()
    with Peer(client=trackers) as peer:
        peer.share(tmp_path / "tree/a [1]", "film")
        peer.share(tmp_path / "tree")
        yield peer
    assert not [*(tmp_path / "tmp").iterdir()]


@pytest.fixture
def run(ann, capfdbinary):
    """Run a command with real descriptors. Return its status, its output and its errors."""

    def invoke(*words):
        with pytest.raises(SystemExit) as ended:
            group.main([*words, "--trackers", "127.0.0.1:1"])
        out, errors = capfdbinary.readouterr()
        return ended.value.code, out, errors.decode()

    return invoke


def test_only_the_bytes_are_written_and_little_space_is_used(run, tmp_path, monkeypatch):
    monkeypatch.setattr(window, "WINDOW_BYTES_MAX", PIECE)
    used, write = [], piping._write

    def measured(*given):
        used.append(allocated_bytes(tmp_path / "tmp"))
        write(*given)

    monkeypatch.setattr(piping, "_write", measured)
    assert run("get", "film", "-o", "-")[:2] == (0, DATA)
    assert max(used) <= 2 * PIECE and not [*Path().iterdir()]


def test_a_directory_is_refused_with_advice_that_works(run):
    status, out, errors = run("get", "tree", "-o", "-")
    assert (status, out) == (1, b"")
    advice = shlex.split(errors.rpartition(": ")[2])
    assert run("get", "tree", "-o", "-", *advice)[:2] == (0, DATA)
    assert run("get", "tree", "-o", "-", "--include", "empty")[:2] == (0, b"")
    assert run("get", "tree", "-o", "-", "--include", "*")[:2] == (1, b"")


def test_a_piece_that_changes_on_disk_is_not_written(run, monkeypatch):
    fill = ArrivingFile.fill

    def damaged(file, view, position):
        fill(file, view, position)
        view[0] ^= position == 2 * PIECE

    monkeypatch.setattr(ArrivingFile, "fill", damaged)
    assert run("get", "film", "-o", "-")[:2] == (1, DATA[: 2 * PIECE])


@pytest.mark.full
@pytest.mark.parametrize(
    ("is_closed", "words", "said"), [(True, (), ""), (False, ("--deadline", "0.3s"), "deadline")]
)
def test_a_reader_that_leaves_or_hangs_ends_it(run, monkeypatch, is_closed, words, said):
    reading, writing = os.pipe()
    with (
        open(reading, "rb") as reader,
        open(writing, "w") as output,
        monkeypatch.context() as patch,
    ):
        patch.setattr(sys, "stdout", output)
        if is_closed:
            reader.close()
        status, _, errors = run("get", "film", "-o", "-", *words)
        reader.close()
    assert status == 1 and said in errors and bool(errors) == bool(said)


@pytest.mark.full
def test_the_agent_fetches_it_and_its_store_serves_it_offline(run, ann, tmp_path, monkeypatch):
    with ExitStack() as ends:
        socket = ends.enter_context(socket_directory()) / "s"
        agent = ends.enter_context(running_agent(tmp_path / "store", ann.client, socket))
        monkeypatch.setenv("P2P_AGENT", str(socket))
        assert run("get", "film", "-o", "-")[:2] == (0, DATA)
        assert run("get", "film", "-o", "copy")[0] == 0
        assert agent.store.find(ann.client.lookup("film").content)
        assert run("get", "film", "-o", "-", "--offline")[:2] == (0, DATA)


def test_a_terminal_gets_no_control_character(run, ann, tmp_path, monkeypatch):
    (tmp_path / "note").write_bytes("é\x1b[2J\n".encode() + b"\xc3")
    ann.share(tmp_path / "note")
    monkeypatch.setattr(os, "isatty", lambda fd: fd == sys.stdout.fileno())
    assert run("get", "note", "-o", "-")[:2] == (0, "é\\x1b[2J\n\\xc3".encode())


def test_a_dash_is_no_file_unless_it_is_a_path(run, ann):
    for option in ("--json", "--update", "--link", "--seed", "--durable"):
        status, out, errors = run("get", "film", "-o", "-", option)
        assert (status, out) == (2, b"") and f"Omit {option}" in errors
    assert run("follow", "film", "-o", "-")[0] == 2 and not [*Path().iterdir()]
    assert run("get", "film", "-o", "./-")[0] == 0 and Path("-").read_bytes() == DATA
    assert ann.fetch("film", "-").already_there
