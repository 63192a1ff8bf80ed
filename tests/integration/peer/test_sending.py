"""``send`` and ``receive`` in one process, on loopback."""

import os
import random
import socket
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, chdir, nullcontext
from pathlib import Path

import pytest
from ports import free_pair
from waiting import LIMIT_S, wait_until

import peer
import tracker_raft
from peer.api.sending import entering, offer, receipts
from tracker_raft.errors import (
    BadRequest,
    Forbidden,
    LocalError,
    NoTracker,
    OutcomeUnknown,
    Refused,
)
from tracker_raft.support.system.native import files, processes

pytestmark = pytest.mark.full
LARGE = random.Random(0).randbytes(6 << 20)
FILES = {"a@2x.png": b"picture", "sub/large": LARGE, "empty": b""}


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    """Settings that would break any other call, and directories that must stay empty."""
    for name in ("home", "here", "tmp"):
        (tmp_path / name).mkdir()
    for variable in ("P2P_STATE_DIR", "P2P_HASH_CACHE", "XDG_CACHE_HOME", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(variable, str(tmp_path / "home" / variable))
    monkeypatch.setenv("P2P_TRACKERS", "no address")
    monkeypatch.setenv("P2P_OFFLINE", "1")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "tmp"))
    monkeypatch.setattr(entering, "FREED_S", LIMIT_S)
    monkeypatch.chdir(tmp_path / "here")
    yield
    left = {one.name for one in (tmp_path / "home").rglob("*") if one.is_file()}
    assert left <= (set() if processes.HAS_UNIX_PATHS else {"partials.key"})
    assert not [*(tmp_path / "tmp").iterdir()]


@pytest.fixture
def photos(tmp_path):
    for path, data in FILES.items():
        (tmp_path / "photos" / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "photos" / path).write_bytes(data)
    return tmp_path / "photos"


def send(path, **options):
    return peer.send(path, **{"listen": f"127.0.0.1:{free_pair()}", **options})


def files_in(top):
    return {x.relative_to(top).as_posix(): x.read_bytes() for x in top.rglob("*") if x.is_file()}


def interrupted(token, dest=None):
    stop = threading.Event()

    def progress(now):
        if now.bytes_done > 1 << 20:
            stop.set()

    with pytest.raises(peer.Cancelled):
        peer.receive(token, dest, down_bytes_s="1M", progress=progress, cancel=stop)


def assert_used_up(token, dest, monkeypatch):
    monkeypatch.setattr(entering, "FREED_S", 0)
    with pytest.raises(Forbidden, match="used up"):
        peer.receive(token, dest)


def test_a_folder_arrives_once_and_both_ends_name_what_is_left_out(photos, caplog, monkeypatch):
    (photos / ".git").mkdir()
    (photos / ".git/HEAD").write_text("main")
    events = []
    with send(photos, on_event=events.append) as sending:
        assert not sending.wait(0)
        got = peer.receive(sending.token)
        assert sending.wait(LIMIT_S)
        assert_used_up(sending.token, "again", monkeypatch)
    assert (got.path.name, files_in(got.path), got.is_confirmed) == ("photos", FILES, True)
    assert got.left_out == sending.left_out == (".git",)
    assert "the sender has left out '.git'" in caplog.text
    assert [one.partition(" ")[2] for one in events] == ["has connected", "has received everything"]
    assert os.listdir() == ["photos"]  # noqa: PTH208


@pytest.mark.parametrize("name", ["a@2x.png", "empty"])
def test_a_file_keeps_its_name_inside_a_folder(photos, tmp_path, name):
    (tmp_path / "here/own").write_text("mine")
    with send(photos / name) as sending:
        peer.receive(sending.token, ".")
        assert sending.wait(LIMIT_S)
    assert files_in(tmp_path / "here") == {"own": b"mine", name: FILES[name]}


def test_the_advice_after_a_refused_working_directory_puts_the_folder_inside(photos, tmp_path):
    (tmp_path / "here/own").write_text("mine")
    with send(photos) as sending:
        with pytest.raises(peer.Occupied) as refusal:
            peer.receive(sending.token, ".")
        peer.receive(sending.token, str(refusal.value).rpartition("-o ")[2])
        assert sending.wait(LIMIT_S)
    inside = {f"photos/{path}": data for path, data in FILES.items()}
    assert files_in(tmp_path / "here") == {"own": b"mine", **inside}


@pytest.mark.parametrize("dest", [None, "photos", "."])
def test_a_refused_destination_stays_and_does_not_use_the_token_up(photos, tmp_path, dest):
    (tmp_path / "here/photos").mkdir()
    (tmp_path / "here/photos/own").write_text("mine")
    with send(photos) as sending:
        with pytest.raises(peer.Occupied, match="-o PATH") as refusal:
            peer.receive(sending.token, dest)
        assert "update" not in str(refusal.value)
        assert str(refusal.value).endswith("-o ./" if dest == "." else "-o FOLDER/")
        assert files_in(tmp_path / "here") == {"photos/own": b"mine"}
        assert files_in(peer.receive(sending.token, tmp_path / "far/away").path) == FILES
        assert sending.wait(LIMIT_S)


def test_a_full_disk_is_named_also_in_an_empty_working_directory(photos, monkeypatch):
    with send(photos) as sending:
        with monkeypatch.context() as full, pytest.raises(peer.NoSpace):
            full.setattr("peer.transfer.download.downloader.free_bytes", lambda _: 0)
            peer.receive(sending.token, ".")
        assert files_in(peer.receive(sending.token, ".").path) == FILES


def test_a_hidden_name_needs_the_word_of_the_receiver(tmp_path):
    (tmp_path / ".zshenv").write_text("echo")
    with send(tmp_path / ".zshenv") as sending:
        for dest in None, ".", "./":
            with pytest.raises(LocalError, match="hidden or unusual name"):
                peer.receive(sending.token, dest)
        assert files_in(tmp_path / "here") == {}
        assert peer.receive(sending.token, ".zshenv").path.read_text() == "echo"


def test_an_interrupted_receiver_keeps_its_place_and_resumes(photos, tmp_path, monkeypatch):
    monkeypatch.setattr(offer, "RENEW_S", 0)  # a renewal of the token takes no place away
    with send(photos) as sending:
        interrupted(sending.token, tmp_path / "one/copy")
        [key] = (tmp_path / "one").glob(".copy.key.*")
        assert key.read_bytes().startswith(b"-----BEGIN ENCRYPTED")
        assert_used_up(sending.token, tmp_path / "two/copy", monkeypatch)
        assert not sending.wait(0)
        got = peer.receive(sending.token, tmp_path / "one/copy")
        assert sending.wait(LIMIT_S)
    assert got.bytes_resumed >= 1 << 20
    assert files_in(tmp_path / "one") == {f"copy/{path}": data for path, data in FILES.items()}


@pytest.mark.parametrize("step", ["join_with_key", "lookup", "give"])
def test_a_lost_answer_costs_no_place(photos, monkeypatch, step):
    owner = {"join_with_key": entering, "lookup": tracker_raft.TrackerClient, "give": receipts}[
        step
    ]
    real = getattr(owner, step)

    def lost(*given):
        if step != "give":
            real(*given)
        raise OutcomeUnknown("lost")

    with send(photos) as sending:
        with monkeypatch.context() as patch:
            patch.setattr(owner, step, lost)
            with nullcontext() if step == "give" else pytest.raises(NoTracker):
                assert not peer.receive(sending.token).is_confirmed
        assert not sending.wait(0)
        assert peer.receive(sending.token).is_confirmed
        assert sending.wait(LIMIT_S)
    assert os.listdir() == ["photos"]  # noqa: PTH208


def test_an_interrupt_before_the_first_piece_costs_no_place(photos):
    stop = threading.Event()
    with send(photos) as sending:
        with pytest.raises(peer.Cancelled):
            stops = {"cancel": stop, "progress": lambda now: sending.bytes_sent and stop.set()}
            peer.receive(sending.token, down_bytes_s="20k", **stops)
        assert peer.receive(sending.token).is_confirmed
        assert sending.wait(LIMIT_S)


def test_another_destination_takes_the_place_of_an_interrupted_one(photos):
    with send(photos) as sending:
        interrupted(sending.token, "first")
        peer.receive(sending.token, "second")
        assert sending.wait(LIMIT_S)
    assert os.listdir() == ["second"]  # noqa: PTH208


def test_the_advice_to_move_the_key_lets_a_receiver_use_another_folder(photos, tmp_path):
    with send(photos) as sending:
        interrupted(sending.token)
        Path("photos").write_text("in the way")
        with pytest.raises(LocalError, match=r"first move (.+) there$") as error:
            peer.receive(sending.token)
        key = Path(str(error.value).rpartition("first move ")[2].removesuffix(" there"))
        (other := tmp_path / "other").mkdir()
        key.move_into(other)
        with chdir(other):
            peer.receive(sending.token)
        assert sending.wait(LIMIT_S)
    assert files_in(other) == {f"photos/{path}": data for path, data in FILES.items()}


def test_the_source_itself_is_no_delivery(photos):
    with send(photos) as sending:
        with pytest.raises(peer.Occupied, match="the very one"):
            peer.receive(sending.token, photos)
        assert files_in(photos) == FILES
        peer.receive(sending.token)
        assert sending.wait(LIMIT_S)


def test_a_receiver_learns_that_its_sender_has_ended(photos, caplog):
    with ExitStack() as ends, pytest.raises(peer.NoSource, match=r"^'send' has ended"):
        token = ends.enter_context(send(photos, up_bytes_s="1M")).token
        peer.receive(token, progress=lambda now: now.bytes_done > 1 << 20 and ends.close())
    (photos / "new").touch()
    with send(photos) as sending:
        peer.receive(sending.token)
    assert "left by an interrupted fetch" in caplog.text


def test_who_repeats_the_command_counts_once(photos):
    events = []
    with send(photos, to=2, on_event=events.append) as sending:
        peer.receive(sending.token)
        wait_until(lambda: sending.received, "the first receipt")
        peer.receive(sending.token)
        wait_until(lambda: "does not count again" in events[-1], "the second receipt")
        assert not sending.wait(0)
        peer.receive(sending.token, "other")
        assert sending.wait(LIMIT_S)
    assert events[-1].endswith("(2 of 2, in a further copy under that name)")


def test_a_new_token_continues_and_clears_the_old_key(photos, tmp_path, monkeypatch):
    listen = f"127.0.0.1:{free_pair()}"
    with send(photos, listen=listen) as first:
        interrupted(first.token)
    with pytest.raises(peer.Cancelled):
        first.wait()
    with monkeypatch.context() as patch, pytest.raises(NoTracker, match="no relay"):
        patch.setattr(entering, "REACH_S", 0.3)
        peer.receive(first.token)
    with send(photos, listen=listen) as second:
        with pytest.raises(Forbidden, match="new token"):
            peer.receive(first.token)
        assert peer.receive(second.token).bytes_resumed >= 1 << 20
    assert os.listdir() == ["photos"]  # noqa: PTH208


def test_a_class_serves_itself_and_each_member_counts(photos):
    with send(photos, to=4, up_bytes_s="2M") as sending, ThreadPoolExecutor(3) as pool:
        got = [*pool.map(lambda dest: peer.receive(sending.token, dest), "abc")]
        wait_until(lambda: len(sending.received) == 3, "three receipts")
        assert not sending.wait(0)
        got.append(peer.receive(sending.token, "d"))
        assert sending.wait(LIMIT_S)
    assert all(files_in(one.path) == FILES for one in got)
    assert max(one.peers for one in got) > 1


@pytest.mark.parametrize("is_there", [False, True])
def test_the_receipt_comes_after_the_syncs(photos, tmp_path, monkeypatch, is_there):
    if is_there:
        (tmp_path / "here/large").write_bytes(LARGE)
    synced, give, sync = set(), receipts.give, files.sync

    def checked(client, outcome, deadline_s):
        assert {os.stat(one).st_ino for one in ("large", ".")} <= synced  # noqa: PTH116
        give(client, outcome, deadline_s)

    with send(photos / "sub/large") as sending:
        monkeypatch.setattr(receipts, "give", checked)
        monkeypatch.setattr(files, "sync", lambda fd: (synced.add(os.fstat(fd).st_ino), sync(fd)))
        peer.receive(sending.token)
        assert sending.wait(LIMIT_S)


@pytest.mark.parametrize(("pattern", "is_whole"), [("*.png", False), ("*.none", True)])
def test_a_receiver_that_excludes_files_fails_the_sender(photos, pattern, is_whole):
    with send(photos) as sending:
        got = peer.receive(sending.token, exclude=pattern)
        assert (files_in(got.path) == FILES) == is_whole
        if is_whole:
            assert sending.wait(LIMIT_S)
        else:
            with pytest.raises(Refused, match="did not take all files"):
                sending.wait(LIMIT_S)


def test_an_edit_ends_the_sender(photos):
    with send(photos) as sending, pytest.raises(LocalError, match="no longer served"):
        (photos / "a@2x.png").write_bytes(b"another picture")
        sending.wait(LIMIT_S)


def test_credentials_are_refused_as_by_a_share(photos):
    (photos / ".env").write_text("KEY=1")
    with pytest.raises(BadRequest, match=r"--exclude /\.env"), send(photos):
        pass


@pytest.mark.parametrize("offset", [0, 1])
def test_a_port_in_use_is_passed_over_unless_it_was_chosen(photos, monkeypatch, offset):
    taken, free = free_pair(), free_pair()
    monkeypatch.setattr("peer.api.sending.station.PORTS", [taken, free])
    with socket.create_server(("127.0.0.1", taken + offset)):
        with send(photos, listen="127.0.0.1") as sending:
            assert sending.address.port == free
        with (
            pytest.raises(LocalError, match="--listen PORT"),
            send(photos, listen=f"127.0.0.1:{taken}"),
        ):
            pass


def test_other_calls_name_the_right_one_and_not_the_secret():
    token = f"p2p+send://127.0.0.1:9/{'A' * 43}/{'S' * 27}"
    for call in (
        tracker_raft.join,
        lambda text: peer.fetch(text, settings=peer.Settings(trackers=("127.0.0.1:9",))),
    ):
        with pytest.raises(BadRequest, match=r"peer\.receive") as refusal:
            call(token)
        assert "SSS" not in str(refusal.value)
