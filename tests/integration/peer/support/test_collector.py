"""Only what the garbage collector closes moves to another thread."""

import gc
import subprocess
import sys
import threading

from peer.support.collector import close_outside_collector


class Garbage:
    def __init__(self, finalize):
        self.finalize, self.cycle = finalize, self

    def __del__(self):
        self.finalize()


def closes_at_once():
    threads = []
    close_outside_collector(lambda: threads.append(threading.current_thread()))
    return threads == [threading.current_thread()]


def test_the_collector_does_not_wait():
    seen = []
    Garbage(lambda: seen.append(closes_at_once()))
    gc.collect()
    assert seen == [False]
    assert closes_at_once()


def test_a_collection_in_another_thread_changes_nothing():
    collecting, done = threading.Event(), threading.Event()
    gc.collect()

    def collect():
        Garbage(lambda: (collecting.set(), done.wait(60)))
        gc.collect()

    thread = threading.Thread(target=collect)
    thread.start()
    try:
        assert collecting.wait(60)
        assert closes_at_once()
    finally:
        done.set()
        thread.join()


def test_the_program_waits_for_it_at_its_end():
    program = """
import atexit, gc, threading
from peer.support.collector import close_outside_collector
ending = threading.Event()
atexit.register(ending.set)
class Garbage:
    def __del__(self):
        close_outside_collector(lambda: (ending.wait(), sum(range(3_000_000)), print("closed")))
cycle = [Garbage()]
cycle.append(cycle)
del cycle
gc.collect()
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=120)
    assert (ended.stdout, ended.stderr) == (b"closed\n", b"")
