"""The memory in which pieces are compared and rebuilt."""

import ctypes
import weakref
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.transfer.delta.buffers import Buffers


def memory_of(buffers, size=100):
    with buffers.lend(size) as view:
        assert len(view) == size
        return weakref.ref(view.obj)


def test_a_buffer_begins_far_from_the_edges_of_its_page():
    with Buffers(1).lend(2**19) as view:
        assert 1024 <= ctypes.addressof(ctypes.c_char.from_buffer(view)) % 4096 <= 3072


def test_a_buffer_is_reused_until_a_larger_one_is_needed():
    buffers = Buffers(2)
    first = memory_of(buffers)
    assert memory_of(buffers, 0)() is first() is not None
    assert memory_of(buffers, 101)() is not None and first() is None


def test_two_borrowers_get_separate_buffers_and_return_them_after_an_error():
    buffers = Buffers(2)
    for _ in range(2):
        with pytest.raises(KeyError), buffers.lend(1) as one, buffers.lend(1) as other:
            assert one.obj is not other.obj
            raise KeyError


def test_the_memory_is_freed_when_its_last_thread_ends():
    buffers = Buffers(1)
    with ThreadPoolExecutor(1) as pool:
        memory = pool.submit(memory_of, buffers).result()
        assert memory() is not None
    assert memory() is None
