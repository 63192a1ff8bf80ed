"""Runs a part of a test in a forked child."""

import multiprocessing

FORK = multiprocessing.get_context("fork")


def in_child(work):
    child = FORK.Process(target=work)
    child.start()
    child.join()
    assert child.exitcode == 0
