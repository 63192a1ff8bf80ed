"""Forked children that need no model."""

import os
import subprocess
import sys
from contextlib import closing

import pytest
from waiting import LIMIT_S, wait_until

import peer
from peer.fleet.following.family import Family
from peer.tasks import Cancel

PROGRAM = """
import os, sys, threading, peer
parent, children = os.getpid(), sys.argv[1] == "True"
def load(fetched):
    assert os.getpid() == parent, "No GPU in a forked child. " * 40
    if fetched.version == 3:
        os._exit(1)
with peer.follow("m@stable", load=load, children=children) as versions:
    next(versions)
    if not os.fork():
        sys.exit()
    os.wait()
    if not os.fork():
        print(children or (threading.active_count(), [*versions]), flush=True)
    sys.stdin.read()
"""


@pytest.mark.full
@pytest.mark.tracker_cluster(nodes=1, fresh=True, agents=1)
@pytest.mark.parametrize("children", [True, False])
def test_declared_helpers_neither_fail_a_release_nor_hide_a_death(
    publisher, tracker_cluster, monkeypatch, children
):
    monkeypatch.setenv("P2P_AGENT", tracker_cluster.agents.socket("a1"))
    client = publisher.host.client
    client.place("m@stable", at_once=1, ahead=True)
    publisher.release("one")
    words = [sys.executable, "-c", PROGRAM, str(children)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        assert program.stdout.readline() == (b"True\n" if children else b"(1, [])\n")
        wait_until(lambda: client.rollout("m@stable").release.proven, "the server has v1")
        if not children:
            assert not publisher.release("two").warning
        # A second server lets the host return at once.
        with peer.follow("m@stable", load=lambda fetched: None) as versions:
            next(versions)
            with pytest.raises(peer.NotRolledOut, match="children=False" if children else "died"):
                publisher.host.push(publisher.files("last"), "m", tag="stable", copies=1, wait=True)
        program.communicate(timeout=LIMIT_S)


@pytest.mark.parametrize(("serves", "cure"), [(False, "children=False"), (True, "--preload")])
def test_a_child_whose_follower_does_not_run_gets_the_cure_of_its_kind(serves, cure):
    (late := Cancel()).set()
    with closing(Family()) as family, os.fdopen(family.before_fork(serves=serves), "w"):
        assert cure in family.missing(late)
