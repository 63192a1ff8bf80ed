"""A push leaves one base of its name, whatever becomes of it, and says when it lacked one."""

from __future__ import annotations

import os
import threading
from types import SimpleNamespace

import pytest
from fleet.content_store_driver import random_file
from store_driver import PIECE
from waiting import LIMIT_S, wait_until

from peer.content.manifest import content_id
from peer.fleet.pushing import left_base
from peer.fleet.pushing.left_base import LeftBase
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.store import ContentStore


class Trainer:
    def __init__(self, directory):
        self.store, self.directory = ContentStore(directory / "store"), directory
        self.agent, self.previous, self.steps = {"store": str(self.store.directory)}, None, 0

    def begin(self, agent_fetches=False):
        self.steps += 1
        scanned = random_file(self.directory / f"step{self.steps}")
        self.content = content_id(scanned.manifest.encode())
        base = LeftBase(scanned, self.content, "m", self.previous, self.agent, lambda: False)
        base.begin(agent_fetches=agent_fetches)
        return base

    def push(self, sent=10**6, **how):
        base = self.begin(**how)
        base.committed()
        self.during_rollout = StoreLayout(self.store.directory).ids()[1]
        base.close(published=True)
        self.previous = SimpleNamespace(content=self.content, versioned=f"m@v{self.steps}")
        return base.advice(sent)

    def bases(self):
        return self.store.snapshot().bases


@pytest.fixture
def trainer(tmp_path, monkeypatch):
    monkeypatch.setattr(left_base, "STALL_S", LIMIT_S)
    monkeypatch.setattr(left_base, "ENDING_S", LIMIT_S)
    made = Trainer(tmp_path)
    made.agent["store_reserve_bytes"] = 0
    return made


@pytest.mark.parametrize(("limit", "at_once"), [(None, 2), (PIECE, 1)])
def test_each_push_replaces_the_base_of_the_one_before(trainer, limit, at_once):
    trainer.agent["store_limit_bytes"] = limit
    assert [trainer.push() for _ in range(3)] == [""] * 3
    assert (len(trainer.during_rollout), trainer.bases()) == (at_once, {trainer.content})


def test_failed_and_killed_pushes_leave_the_base_of_the_published_version(trainer):
    trainer.push()
    for _ in range(3):
        trainer.begin().committed()  # and killed
    assert trainer.bases() == {trainer.previous.content, trainer.content}
    trainer.begin().close(published=False)
    assert trainer.bases() == {trainer.previous.content}


def test_an_agent_that_fetches_the_version_needs_no_base(trainer):
    trainer.push()
    trainer.push(agent_fetches=True)
    assert not trainer.bases()


@pytest.mark.parametrize(
    ("case", "cure"),
    [
        ("no agent", "run 'p2p-cluster agent'"),
        ("small", "raise its --limit"),
        ("invisible", "is not visible here"),
        ("foreign", "push as the user"),
        ("many files", "'place' the name"),
        ("collected", "the base of the next push"),
    ],
)
def test_a_push_without_a_base_names_the_cure(trainer, tmp_path, monkeypatch, case, cure):
    with monkeypatch.context() as patch:
        if case == "no agent":
            trainer.agent = {}
        elif case == "small":
            trainer.agent["store_limit_bytes"] = PIECE - 1
        elif case == "invisible":
            trainer.agent["store"] = str(tmp_path / "outside")
        elif case == "foreign":
            if os.geteuid() == 0:
                os.chown(trainer.store.directory, 4242, -1)
            else:
                patch.setattr(os, "geteuid", lambda: 4242)
        elif case == "many files":
            patch.setattr(left_base.pushed_files, "FILES_MAX", 0)
        assert trainer.push() == "", "a first push"
        if case == "collected":
            trainer.store.gc()
        advice = trainer.push()
        assert advice.startswith("this machine lacked m@v1 ") and cure in advice
        assert "\n" not in advice and trainer.push(sent=100) == ""
    assert not (tmp_path / "outside").exists()
    assert case != "foreign" or not [*trainer.store.directory.glob("incoming/*")]


def test_a_locked_store_does_not_hold_up_the_push(trainer, monkeypatch):
    trainer.previous = SimpleNamespace(content=bytes(32), versioned="m@v1")
    monkeypatch.setattr(left_base, "STALL_S", 0)
    monkeypatch.setattr(left_base, "ENDING_S", 0)
    with StoreLayout(trainer.store.directory).locked():
        assert "did not finish in time" in trainer.push()
    wait_until(lambda: not any("push-base" in one.name for one in threading.enumerate()), "its end")
    assert not trainer.bases()
