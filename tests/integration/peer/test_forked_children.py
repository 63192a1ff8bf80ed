"""A forked child keeps no lock or port of its parent alive."""

import fcntl
import os
import socket
from contextlib import contextmanager

import pytest
from forked import FORK, in_child

from tracker_raft.support.system import forks

pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


@contextmanager
def idle_child():
    begun, end = FORK.Event(), FORK.Event()
    child = FORK.Process(target=lambda: (begun.set(), end.wait()))
    child.start()
    try:
        assert begun.wait(60)
        yield
    finally:
        end.set()
        child.join()


@pytest.fixture
def model(tmp_path):
    (tmp_path / "model").write_bytes(b"weights")
    return tmp_path / "model"


def test_a_child_keeps_no_lock_even_if_it_is_forked_during_the_opening(model):
    child, opened = idle_child(), []

    def opening():
        opened.append(os.open(model, os.O_RDONLY))
        if len(opened) == 1:
            child.__enter__()
        return opened[-1]

    fd = forks.uninherited(opening)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        with idle_child(), model.open() as other:
            os.close(fd)
            fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)
        assert len(opened) == 2
    finally:
        child.__exit__(None, None, None)


def test_a_child_reads_a_file_that_has_the_number_of_a_former_lock(model):
    os.close(forks.uninherited(lambda: os.open(model, os.O_RDONLY)))
    with model.open("rb", buffering=0) as file:
        in_child(file.read)
        assert file.tell() == len(b"weights")


def test_a_child_keeps_no_port():
    with forks.new_socket(socket.AF_INET) as listener, socket.socket() as other:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        place = listener.getsockname()
        with idle_child():
            listener.close()
            other.bind(place)
        assert other.getsockname() == place
